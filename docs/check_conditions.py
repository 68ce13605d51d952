"""Find conditions that hide in other expressions: `text * condition`, and the call of a conditional expression.

`make check` runs this. Write the `if` instead.
"""

import ast
import re
import sys
from collections.abc import Iterator

from generator.sources import ROOT

_FOLDERS = ("engine", "provider", "proto", "benchmarks", "docs", "release")
_QUESTION = re.compile(r"bool|any|all|isinstance|startswith|endswith|_?(is|has|may|can|are|was)_\w+")


def is_condition(node: ast.expr) -> bool:
    """Return whether an expression is true or false, by its form or its name."""
    match node:
        case ast.Compare() | ast.UnaryOp(op=ast.Not()):
            return True
        case ast.BoolOp(values=values):
            return any(map(is_condition, values))
        case ast.Call(func=named):
            return is_condition(named)
        case ast.Name(id=name) | ast.Attribute(attr=name):
            return _QUESTION.fullmatch(name) is not None
    return False


def findings(source: str) -> Iterator[str]:
    """Yield the line number and the advice for each finding in a module."""
    for node in ast.walk(ast.parse(source)):
        match node:
            case ast.BinOp(left=left, op=ast.Mult(), right=right) if is_condition(left) or is_condition(right):
                yield f"{node.lineno}: instead of multiplying by a condition, write an `if`"
            case ast.Call(func=ast.IfExp()):
                yield f"{node.lineno}: instead of calling a conditional expression, write an `if`"


def main() -> int:
    """Print the findings, and return 1 if there are any."""
    paths = sorted(path for folder in _FOLDERS for path in (ROOT / folder).rglob("*.py"))
    found = [f"{path.relative_to(ROOT)}:{finding}" for path in paths for finding in findings(path.read_text())]
    sys.stdout.writelines(f"{line}\n" for line in found)
    return 1 if found else 0


if __name__ == "__main__":
    sys.exit(main())
