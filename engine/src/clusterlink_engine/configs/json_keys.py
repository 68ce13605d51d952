"""Find the keys that a JSON object has twice. Parsers silently take the last one, so half of a merged file would be lost."""

import json
from collections import Counter
from contextlib import suppress
from typing import Any

from clusterlink_engine.base.printable import quoted_name, some_of


def repeated_keys(text: str, place: str) -> str:
    """Return a warning about such keys. It is empty if there are none, or if the text is not JSON."""
    repeated: dict[str, None] = {}

    def note(pairs: list[tuple[str, Any]]) -> None:
        repeated.update((key, None) for key, count in Counter(key for key, _ in pairs).items() if count > 1)

    with suppress(ValueError, RecursionError):
        json.loads(text, object_pairs_hook=note)
        if repeated:
            keys = some_of([quoted_name(key) for key in repeated])
            noun = "key" if len(repeated) == 1 else "keys"
            return f"{place}: a JSON object has the {noun} {keys} more than once, and only the last value counts."
    return ""
