"""Sources of settings: a TOML file, environment variables and flags. The values are not validated here."""

import json
import tomllib
from collections.abc import Mapping
from pathlib import Path
from typing import Any, cast

from pydantic import BaseModel
from pydantic.fields import FieldInfo
from pydantic_settings import BaseSettings, EnvSettingsSource, InitSettingsSource

from clusterlink_engine.configs import text
from clusterlink_engine.configs.errors import ConfigError, refuse_stray_secrets
from clusterlink_engine.settings.messages import not_toml
from clusterlink_engine.settings.variables import DELIMITER, PREFIX, place_of


def gather(path: Path | None, *overrides: dict[str, Any]) -> dict[str, Any]:
    """Return the values of a file, and over them those of other sources.

    Raises:
        ConfigError: The file cannot be read, or a secret has run into another setting.
    """
    try:
        in_file = tomllib.loads(text.read(path)) if path is not None else {}
    except (ValueError, RecursionError) as error:  # Also for too many digits, or too deep nesting.
        raise ConfigError(str(path), not_toml(error)) from error
    try:
        values = merged(in_file, *overrides)
        refuse_stray_secrets(values)
    except RecursionError:
        raise ConfigError("settings", "they are nested too deeply; remove the unknown sections") from None
    return values


def merged(*layers: dict[str, Any]) -> dict[str, Any]:
    """Merge values section by section. The last layer wins."""

    class Merged(BaseSettings, extra="allow"):
        @classmethod
        def settings_customise_sources(cls, *_: Any, **__: Any) -> tuple[InitSettingsSource, ...]:
            return tuple(InitSettingsSource(cls, layer) for layer in reversed(layers))

    return Merged().model_extra or {}


def from_variables(model: type[BaseModel], variables: Mapping[str, str]) -> dict[str, Any]:
    """Return the values of the variables that `variables.of_engine` has selected, nested like the fields of a model."""
    source = _Variables(cast("type[BaseSettings]", model), env_prefix=PREFIX, env_nested_delimiter=DELIMITER)
    source.env_vars = {name.lower(): value for name, value in variables.items()}
    # The library skips sections that the model lacks, but the validation must refuse them.
    return {place_of(name)[0]: {} for name in variables} | source()


class _Variables(EnvSettingsSource):
    def decode_complex_value(self, field_name: str, field: FieldInfo, value: Any) -> Any:  # noqa: ARG002
        """Take a list as JSON, and leave anything else to the validation: `a:1,b:2` and `[::1]:9092` are addresses."""
        try:
            return json.loads(value) if value.startswith("[") else value
        except (ValueError, RecursionError):
            return value
