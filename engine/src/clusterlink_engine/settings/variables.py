"""Which environment variables are settings of the engine. Pure."""

from collections.abc import Iterator, Mapping

from clusterlink_engine.configs.errors import ConfigError

PREFIX = "CLUSTERLINK_"
DELIMITER = "__"

# Other programs of the project read these, so they are not settings of the engine.
_FOREIGN = (
    *("CLUSTERLINK_CA_FILE", "CLUSTERLINK_PROXY", "CLUSTERLINK_SERVER_NAME"),
    *("CLUSTERLINK_ENDPOINT", "CLUSTERLINK_TOKEN", "CLUSTERLINK_REMOTE_PASSWORD"),
    *("CLUSTERLINK_BUILD", "CLUSTERLINK_TERRAFORM_", "CLUSTERLINK_TEST_"),
)


def of_engine(environment: Mapping[str, str]) -> dict[str, str]:
    """Return the variables that are settings, or misspelled ones.

    Raises:
        ConfigError: One variable sets a section to a value, and another one sets a key in it.
    """
    foreign = (*_FOREIGN, *_of_services(environment))
    variables = {
        name: value
        for name, value in sorted(environment.items())
        if name.startswith(PREFIX) and not name.startswith(foreign)
    }
    for section in variables:
        for name in variables:
            if name.startswith(section + DELIMITER):
                problem = f"{place_of(section)[-1]} is a section, but another variable sets it to a value"
                raise ConfigError(name, f"{problem}; remove one of them")
    return variables


def place_of(name: str) -> tuple[str, ...]:
    """Return the sections and the key that a variable sets."""
    return tuple(name.removeprefix(PREFIX).lower().split(DELIMITER))


def _of_services(environment: Mapping[str, str]) -> Iterator[str]:
    """Yield how the variables begin that Kubernetes adds for each Service.

    Those of a Service with the name "clusterlink" look like settings: CLUSTERLINK_SERVICE_HOST,
    CLUSTERLINK_PORT_7171_TCP and others.
    """
    for name in environment:
        if name.endswith("_SERVICE_HOST"):
            service = name.removesuffix("SERVICE_HOST")
            yield from (f"{service}SERVICE_", f"{service}PORT")
