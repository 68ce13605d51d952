"""The error for a configuration that cannot be used."""

from collections.abc import Sequence

from clusterlink_proto import stray_secrets

UNKNOWN = "unknown setting"
NOT_APPLICABLE = "cannot be applied"


class ConfigError(Exception):
    """A setting or file cannot be used. No text has the value of a setting, because any of them can be a secret.

    Attributes:
        problems: Name of each setting or file, and what is wrong with it.
    """

    def __init__(self, key: str, text: str, others: Sequence[tuple[str, str]] = ()) -> None:
        """Describe a problem, and further ones that were found together with it."""
        self.problems = [(key, text), *others]
        super().__init__("; ".join(self.lines()))

    @classmethod
    def of(cls, problems: Sequence[tuple[str, str]]) -> "ConfigError":
        """Return the error for one or more problems."""
        return cls(*problems[0], problems[1:])

    def lines(self) -> list[str]:
        """Return one line for each problem."""
        return [f"{key}: {text}" for key, text in self.problems]


def refuse_stray_secrets(settings: object) -> None:
    """Raise ConfigError if a secret has run into the name or the value of another setting."""
    for name, _ in stray_secrets.find(settings):
        raise ConfigError(name, stray_secrets.PROBLEM)
