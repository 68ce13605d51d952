"""Make a failing play short: first without topics, then without steps, then without flags and settings."""

import re
import shlex

_TOPIC = re.compile(r"^create (\S+) on ")
_NEEDED = ("--link", "--all", "--yes", "--remote-bootstrap-server", "--advertise", "--to", "--source-topic")


def shrink(lines, fails):
    """Return a part of the lines for which `fails` is still true. It may be false for anything once time is up."""
    for topic in dict.fromkeys(found[1] for line in lines if (found := _TOPIC.match(line))):
        fewer = [line for line in lines if not re.search(rf"{re.escape(topic)}(\s|$)", line)]
        lines = fewer if fails(fewer) else lines
    lines = without_some(lines, fails)
    for index in range(len(lines)):
        head, parts = _split(lines[index])

        def with_parts(kept, index=index, head=head, lines=lines):
            return [*lines[:index], " ".join([head, *kept]), *lines[index + 1 :]]

        if parts:
            lines = with_parts(without_some(parts, lambda kept, with_parts=with_parts: fails(with_parts(kept))))
    return lines


def without_some(items, fails):
    """Remove items from the end on, in ever smaller chunks."""
    size = len(items)
    while size:
        for end in range(len(items), 0, -size):
            fewer = items[: max(end - size, 0)] + items[end:]
            items = fewer if fails(fewer) else items
        size = min(size // 2, len(items))
    return items


def _split(line):
    """Return what a step cannot do without, and its other parts: flags with their values, or words of a new topic."""
    words = [word if word.startswith("$") else shlex.quote(word) for word in shlex.split(line)]
    if words[0] == "create":
        return " ".join(words[:4]), words[4:]
    head, *flags = re.split(r" (?=--)", " ".join(words))
    needed = _NEEDED + ("--retention",) * (words[1:3] == ["mirror", "update"])
    kept = [flag for flag in flags if flag.split()[0] in needed]
    return " ".join([head, *kept]), [flag for flag in flags if flag not in kept]
