"""Find the words of `contributing/words.txt` in all files of the project. `make check` runs this."""

import re
import sys
from collections.abc import Iterator, Mapping
from pathlib import Path

from generator.sources import DOCS, ROOT

_WORDS = DOCS / "contributing/words.txt"

# Files that quote the words, that others have written, or that programs produce.
_SKIPPED = re.compile(
    r"^(build|dist|requirements|test-logs|LICENSE)$|(^|/)(\.(?!ci$|github$)[^/]+|__pycache__|generated)$"
    r"|words\.txt$|how-we-write\.md$|\.(jsonl?|so|svg|tfstate|webp|whl)$"
)

# A line with this comment has a stored or public name, which cannot change.
_ALLOWED = "words: stored name"

_SPACE = r"(?:[ _]|\n *(?:# |// )?)"


def rules(text: str) -> dict[re.Pattern[str], str]:
    """Return the advice for each pattern of a word list."""
    lines = [line.split(" -> ") for line in text.splitlines() if line and not line.startswith("#")]
    return {
        re.compile(rf"(?<![a-z])(?:{words.replace(' ', _SPACE)})(?![a-z])", re.IGNORECASE): advice
        for words, advice in lines
    }


def findings(text: str, known: Mapping[re.Pattern[str], str]) -> Iterator[str]:
    """Yield line number, words and advice for each finding in a text."""
    for pattern, advice in known.items():
        for found in pattern.finditer(text):
            number = text.count("\n", 0, found.start()) + 1
            if _ALLOWED not in text.split("\n")[number - 1]:
                yield f'{number}: instead of "{found[0]}", write: {advice}'


def _files(folder: Path) -> Iterator[Path]:
    for path in sorted(folder.iterdir()):
        name = path.relative_to(ROOT)
        if not _SKIPPED.search(name.as_posix()):
            yield from _files(path) if path.is_dir() else [name]


def main() -> int:
    """Print all findings, and return the exit code."""
    known = rules(_WORDS.read_text(encoding="utf-8"))
    lines = [
        f"{path}:{finding}"
        for path in _files(ROOT)
        for finding in findings((ROOT / path).read_text(encoding="utf-8", errors="replace"), known)
    ]
    sys.stdout.writelines(f"{line}\n" for line in lines)
    return int(bool(lines))


if __name__ == "__main__":
    sys.exit(main())
