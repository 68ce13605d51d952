"""Page of all errors, warnings and refusals, from the classes, constants and calls that make them."""

import ast
import inspect
import re
from collections.abc import Iterator
from types import ModuleType

from clusterlink_engine import errors
from clusterlink_engine.api.errors import code_of
from clusterlink_engine.model import states, transitions
from clusterlink_engine.sync import task
from generator.markdown import paragraph, table_head, table_row
from generator.sources import ENGINE


def page() -> tuple[str, list[str]]:
    """Return the title and the lines of the page."""
    lines = paragraph(
        """
        States are in [states](../concepts/states.md). This page lists the errors and warnings that come with them, and
        the reasons that programs get from the API.
        """
    )
    lines += ["## Errors of a FAILED mirror topic", ""]
    lines += paragraph(
        """
        A failed partition is never written to again. What it had before the failure is correct and can be read. The
        other partitions of the topic are still copied. To copy the topic again, run `clusterlink mirror rebuild TOPIC`.
        To use it as it is, run `clusterlink mirror failover TOPIC`.
        """
    )
    lines += _described("error", states, "MirrorError")
    lines += ["", "## Warnings of a mirror topic", ""]
    lines += paragraph("`clusterlink mirror clear-warnings TOPIC` removes them.")
    lines += _described("warning", states, "MirrorWarning")
    lines += ["", "## Errors of tasks", ""]
    lines += paragraph(
        """
        `clusterlink link task list LINK` shows them. Errors of the connection to a cluster, from the table below, can
        be there too.
        """
    )
    lines += _described("error", task, "")
    lines += ["", "## Errors of clusters and of the engine", "", *table_head("reason", "gRPC code", "meaning")]
    lines += [table_row(f"`{reason}`", *texts) for reason, texts in sorted(_classes().items())]
    lines += ["", "## Reasons why the engine refuses a request", ""]
    lines += paragraph("`google.rpc.ErrorInfo` of a response has the reason. Values stand where the message has `…`.")
    lines += table_head("reason", "gRPC code", "message")
    return "Errors", lines + [table_row(f"`{reason}`", *texts) for reason, texts in sorted(_refusals().items())]


def _described(title: str, module: ModuleType, name: str) -> list[str]:
    """Return the table of the texts that a class, or else a module, assigns, with the docstrings below them."""
    tree = ast.parse(inspect.getsource(getattr(module, name) if name else module))
    body = tree.body[0].body if name else tree.body  # type: ignore[attr-defined]
    rows = []
    for entry, after in zip(body, [*body[1:], None], strict=True):
        if (
            isinstance(entry, ast.Assign)
            and isinstance(entry.value, ast.Constant)
            and isinstance(entry.value.value, str)
        ):
            has_text = isinstance(after, ast.Expr) and isinstance(after.value, ast.Constant)
            rows.append(table_row(f"`{entry.value.value}`", str(after.value.value) if has_text else ""))
    return [*table_head(title, "meaning"), *rows]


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
    return f"`{code_of(error).name}`"


def _refusals() -> dict[str, tuple[str, str]]:
    """Return code and messages of each reason that a request is refused with."""
    kinds = {kind.__name__: kind for kind in _leaves(errors.RequestError)}
    codes: dict[str, str] = {}
    messages: dict[str, list[str]] = {}
    for path in sorted(ENGINE.rglob("*.py")):
        for node in ast.walk(ast.parse(path.read_text(encoding="utf-8"))):
            if isinstance(node, ast.Call) and isinstance(node.func, ast.Name) and node.func.id in kinds and node.args:
                for keyword in node.keywords:
                    if keyword.arg == "reason" and isinstance(keyword.value, ast.Constant):
                        reason, message = str(keyword.value.value), _message(node.args[0])
                        codes.setdefault(reason, _code(kinds[node.func.id]))
                        if message not in messages.setdefault(reason, []):
                            messages[reason].append(message)
    for refusal in (value for value in vars(transitions).values() if isinstance(value, transitions.Refusal)):
        codes.setdefault(refusal.reason, _code(errors.FailedPreconditionError))
        messages.setdefault(refusal.reason, []).append(re.sub(r"\{[^}]*\}", "…", refusal.text))
    return {reason: (code, "<br>".join(messages[reason])) for reason, code in codes.items()}


def _message(node: ast.expr) -> str:
    """Return the text of a message, with one ellipsis for each value, or for several that follow each other."""
    if isinstance(node, ast.JoinedStr):
        text = "".join(str(part.value) if isinstance(part, ast.Constant) else "…" for part in node.values)
        return re.sub("…+", "…", text)
    return str(node.value) if isinstance(node, ast.Constant) else "…"
