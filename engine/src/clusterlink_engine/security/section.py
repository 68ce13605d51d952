"""Base class of all sections of the settings."""

from typing import Any

from pydantic import BaseModel, ConfigDict, ValidationInfo, field_validator


class Section(BaseModel):
    """Section of the settings: immutable, and unknown keys are rejected."""

    # Pydantic hides the input in the errors of a whole model only if the outermost model does. The
    # input may contain secrets.
    model_config = ConfigDict(extra="forbid", frozen=True, use_attribute_docstrings=True, hide_input_in_errors=True)

    @field_validator("*", mode="before")
    @classmethod
    def _is_no_content(cls, value: Any, info: ValidationInfo) -> Any:
        """Refuse a key in place of a path, because errors about files quote the path."""
        if str(info.field_name).endswith("_file") and isinstance(value, str) and "-----BEGIN" in value:
            raise ValueError("is the content of a file; write it to a file, and set the path")
        return value
