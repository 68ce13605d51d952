"""Try the registries of a link that is created or changed. Nothing is written."""

import asyncio
from http import HTTPStatus

from clusterlink_engine.base.aio import all_of
from clusterlink_engine.base.errors import AuthenticationFailedError, FailedPreconditionError, Side
from clusterlink_engine.model.links import Link
from clusterlink_engine.schemas.registry import RegistryClient, RegistryError
from clusterlink_engine.sync.task import REGISTRY_UNSUITABLE

_SECONDS = 5.0


async def check_registries(link: Link, stored: Link | None) -> list[str]:
    """Raise FailedPreconditionError if a new or changed registry can never work.

    One that does not respond is accepted, because records must not wait for it. Return a warning for each of those.
    """
    sync, before = link.schema_sync, stored.schema_sync if stored is not None else None
    if sync is None:
        return []
    changed = [side for side in Side if before is None or before.registry(side) != sync.registry(side)]
    warnings = await all_of(_check(link, side) for side in changed if side is Side.LOCAL or link.has_made_contact)
    return [f"{warning} Records are copied, but schemas only when it works." for warning in warnings if warning]


async def _check(link: Link, side: Side) -> str:
    registry = RegistryClient.of(link, side)
    try:
        async with asyncio.timeout(_SECONDS):
            await (registry.check_modes() if side is Side.LOCAL else registry.subjects(""))
    except TimeoutError:
        return str(registry.error("did not respond in time"))
    except RegistryError as error:
        at = f"link.schema_sync.{side}"
        if error.status == HTTPStatus.UNAUTHORIZED:
            raise FailedPreconditionError(str(error), field=at, reason=AuthenticationFailedError.reason) from error
        if error.reason == REGISTRY_UNSUITABLE:
            raise FailedPreconditionError(str(error), field=at, reason=error.reason) from error
        return str(error)
    finally:
        await registry.close()
    return ""
