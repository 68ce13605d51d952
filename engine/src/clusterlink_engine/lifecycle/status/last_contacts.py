"""Store what is known of the sources of each link: when an outage begins, and regularly, because it may hit the engine too."""

import asyncio
from contextlib import suppress
from time import monotonic

from clusterlink_engine.base.aio import Turns
from clusterlink_engine.base.errors import StateError
from clusterlink_engine.lifecycle.context import LeaderContext
from clusterlink_engine.lifecycle.status.lags import Lags
from clusterlink_engine.model.contacts import Contact, LastContacts, contact_key
from clusterlink_engine.model.mirrors import MIRRORED
from clusterlink_engine.state.records import key_of

_LOOK_SECONDS = 1.0

# Time between two regular writes. An older contact only makes `status` more cautious.
_INTERVAL_SECONDS = 60.0

# Topics and partitions that fit into a record.
_MAX_ENTRIES = 20_000


async def keep_last_contacts(context: LeaderContext, lags: Lags) -> None:
    """Write the record of each link, again and again."""
    state, local_worker, _ = context
    were_down: set[str] = set()
    due_at = monotonic() + _INTERVAL_SECONDS
    while True:
        await asyncio.sleep(_LOOK_SECONDS)
        down = {name for name in state.links if (runtime := local_worker.find(name)) and runtime.error is not None}
        is_due = monotonic() >= due_at
        with suppress(StateError):  # The next look tries again.
            for link in list(state.links) if is_due else down - were_down:
                await _store(context, await _contacts(context, lags, link))
            were_down = down
            if is_due:
                due_at = monotonic() + _INTERVAL_SECONDS


async def _contacts(context: LeaderContext, lags: Lags, link: str) -> LastContacts:
    """Return the newest contact with each source whose partitions are all known."""
    state, _, processes = context
    stored = state.contacts.get(link, LastContacts(name=link)).topics
    topics = {}
    entries = 0
    turns = Turns()
    for mirror in [each for each in state.mirrors_of(link) if each.phase in MIRRORED]:
        await turns.share()
        known = lags.of(mirror, processes.statuses(mirror.name))
        is_complete = known.keys() >= set(range(mirror.partition_count))
        contact = Contact.of(known) if known and is_complete else stored.get(contact_key(mirror))
        entries += 1 + len(contact.ends) if contact else 0
        if contact and entries <= _MAX_ENTRIES:
            topics[contact_key(mirror)] = contact
    return LastContacts(name=link, topics=topics)


async def _store(context: LeaderContext, contacts: LastContacts) -> None:
    state, link = context.state, contacts.name
    if contacts != state.contacts.get(link, LastContacts(name=link)):
        await state.transact(lambda: {key_of("contact", link): contacts} if link in state.links else {})
