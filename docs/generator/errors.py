"""Page of all errors, warnings and refusals, from the classes, constants and calls that make them."""

import ast
import inspect
from collections import defaultdict
from collections.abc import Iterator
from importlib import import_module
from types import ModuleType

from clusterlink_engine.api.errors import code_of
from clusterlink_engine.base import errors
from clusterlink_engine.model import states, transition_table
from clusterlink_engine.sync import task
from generator.markdown import Entry, codes, definitions, paragraph
from generator.sources import ENGINE


def page() -> tuple[str, list[str]]:
    """Return the title and the lines of the page."""
    lines = ["## Errors of a FAILED mirror topic", ""]
    lines += paragraph("The [runbook](../operations/runbooks/mirror-has-failed.md) says what to do.")
    lines += definitions(_described(states, "MirrorError"))
    lines += ["## Warnings of a mirror topic", ""]
    lines += paragraph("`clusterlink mirror clear-warnings TOPIC` removes them.")
    lines += definitions(_described(states, "MirrorWarning"))
    lines += ["## Errors of tasks", ""]
    lines += paragraph("`clusterlink link task list LINK` shows these, and errors of clusters.")
    lines += definitions(_described(task, ""))
    lines += ["## Errors of clusters and of the engine", "", "The gRPC code is in parentheses.", ""]
    lines += definitions(Entry(reason, text, code) for reason, (code, text) in sorted(_classes().items()))
    lines += ["## Reasons why the engine refuses a request", ""]
    lines += paragraph(
        """
        `google.rpc.ErrorInfo` of a response has one of these reasons, listed by gRPC code. The message of the response
        says what to do.
        """
    )
    return "Errors", lines + [f"* **{code}:** {codes(sorted(names))}" for code, names in sorted(_refusals().items())]


def every_reason() -> Iterator[tuple[str, str]]:
    """Yield each name of the page with its gRPC code, which is empty for those of mirror topics and tasks."""
    for module, name in ((states, "MirrorError"), (states, "MirrorWarning"), (task, "")):
        yield from ((entry.name, "") for entry in _described(module, name))
    yield from ((reason, code) for reason, (code, _) in _classes().items())
    yield from ((reason, code) for code, names in _refusals().items() for reason in sorted(names))


def _described(module: ModuleType, name: str) -> list[Entry]:
    """Return the texts that a class, or else a module, assigns, with the docstrings below them."""
    tree = ast.parse(inspect.getsource(getattr(module, name) if name else module))
    body = tree.body[0].body if name else tree.body  # type: ignore[attr-defined]
    entries = []
    for entry, after in zip(body, [*body[1:], None], strict=True):
        if (
            isinstance(entry, ast.Assign)
            and isinstance(entry.value, ast.Constant)
            and isinstance(entry.value.value, str)
        ):
            has_text = isinstance(after, ast.Expr) and isinstance(after.value, ast.Constant)
            entries.append(Entry(entry.value.value, str(after.value.value) if has_text else ""))
    return entries


def _leaves(kind: type[errors.ClusterlinkError]) -> Iterator[type[errors.ClusterlinkError]]:
    yield kind
    for below in kind.__subclasses__():
        if below.__module__ == errors.__name__:
            yield from _leaves(below)


def _classes() -> dict[str, tuple[str, str]]:
    """Return code and meaning of each reason that belongs to a class of errors."""
    found: dict[str, tuple[str, str]] = {}
    for kind in _leaves(errors.ClusterlinkError):
        is_root = kind is errors.ClusterlinkError
        if "reason" in vars(kind) and not is_root and not issubclass(kind, errors.RequestError):
            found[kind.reason] = (_code(kind), (kind.__doc__ or "").split("\n\n")[0])
    return found


def _code(kind: type[errors.ClusterlinkError]) -> str:
    error = kind.__new__(kind)
    error.retriable = error.is_passing = False  # type: ignore[attr-defined]
    return str(code_of(error).name)


def _refusals() -> dict[str, set[str]]:
    """Return the reasons that a request is refused with, by their code."""
    kinds = {kind.__name__: kind for kind in _leaves(errors.RequestError)}
    reasons = defaultdict[str, set[str]](set)
    for path in sorted(ENGINE.rglob("*.py")):
        for node in ast.walk(ast.parse(path.read_text(encoding="utf-8"))):
            if isinstance(node, ast.Call) and isinstance(node.func, ast.Name) and node.func.id in kinds:
                for keyword in node.keywords:
                    if keyword.arg == "reason" and isinstance(keyword.value, ast.Constant):
                        reasons[_code(kinds[node.func.id])].add(str(keyword.value.value))
                    elif keyword.arg == "reason" and isinstance(keyword.value, ast.Name) and keyword.value.id.isupper():
                        module = import_module(".".join(path.relative_to(ENGINE.parent).with_suffix("").parts))
                        reasons[_code(kinds[node.func.id])].add(getattr(module, keyword.value.id))
    for refusal in (value for value in vars(transition_table).values() if isinstance(value, transition_table.Refusal)):
        reasons[_code(errors.FailedPreconditionError)].add(refusal.reason)
    return reasons
