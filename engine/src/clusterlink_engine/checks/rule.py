"""A rule: a pure function from one kind of facts to findings."""

from collections.abc import Callable, Iterable
from dataclasses import dataclass
from typing import Generic, TypeVar

from clusterlink_engine.checks.finding import Finding

Facts = TypeVar("Facts")


@dataclass(frozen=True, slots=True)
class Rule(Generic[Facts]):
    """Rule that every command runs if it gathers its kind of facts.

    Attributes:
        kind: Type of the facts.
        codes: Codes of its findings.
        judge: The function. The first line of its docstring describes the rule in the manual.
    """

    kind: type[Facts]
    codes: tuple[str, ...]
    judge: Callable[[Facts], Iterable[Finding]]


def rule(kind: type[Facts], *codes: str) -> Callable[[Callable[[Facts], Iterable[Finding]]], Rule[Facts]]:
    """Make a function in a module of `rules/` a rule."""
    return lambda judge: Rule(kind, codes, judge)
