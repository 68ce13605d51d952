"""Find out whether an id means the same schema in two registries that format it differently."""

from collections.abc import Collection

from clusterlink_engine.schemas.concurrency import for_each
from clusterlink_engine.schemas.listing import Listing
from clusterlink_engine.schemas.plan import Counterparts


class Equivalence:
    """Verdicts of the target about pairs of texts. It can parse them, and the engine cannot."""

    def __init__(self, target: Listing) -> None:
        self._target = target
        self._verdicts: dict[tuple[int, str, str], bool] = {}

    async def among(self, conflicts: Collection[Counterparts]) -> set[int]:
        """Return the ids whose schemas are the same, although their texts differ."""
        pairs = {(pair.source.id, pair.source.text, pair.target.text): pair for pair in conflicts}
        self._verdicts = {key: verdict for key, verdict in self._verdicts.items() if key in pairs}

        async def ask(key: tuple[int, str, str]) -> None:
            source, target = pairs[key]
            # With the references of the target, because those of the source may have other names and numbers.
            asked = source.model_copy(update={"references": target.references})
            self._verdicts[key] = (
                await self._target.registry.id_of(self._target.name(target.subject), asked) == source.id
            )

        await for_each(pairs.keys() - self._verdicts.keys(), ask)
        return {key[0] for key, is_same in self._verdicts.items() if is_same}
