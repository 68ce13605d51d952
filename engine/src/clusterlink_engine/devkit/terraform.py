"""Runs Terraform in a scratch directory, independently of the user's home directory, plugins and settings."""

import importlib.util
import os
import re
import shutil
import subprocess
import sys
from dataclasses import dataclass
from pathlib import Path

_FRAME = re.compile(r"^[╷│╵]\s?")


@dataclass(frozen=True)
class TerraformResult:
    """Result of a Terraform command.

    Attributes:
        code: Exit code.
        output: Complete output without colours.
    """

    code: int
    output: str

    def changes(self) -> list[str]:
        """Return the lines of a plan that contain changes, and its summary."""
        telling = re.compile(r"^\s*# \S+ (will|must) be |^\s*[~+-] .* -> |^Plan:")
        return [line.rstrip() for line in self.output.splitlines() if telling.match(line)]

    def errors(self) -> list[str]:
        """Return the output from the first error on, without empty lines and without the frame."""
        lines = [_FRAME.sub("", line).rstrip() for line in self.output.splitlines()]
        first = next((i for i, line in enumerate(lines) if line.startswith("Error:")), len(lines))
        return [line for line in lines[first:] if line]


class Terraform:
    """Working directory with a configuration, separate CLI settings and the installed provider."""

    def __init__(self, program: str, directory: Path, configuration: Path) -> None:
        """Copy the configuration.

        Args:
            program: Path of the program.
            directory: Directory for all files.
            configuration: File with the configuration.
        """
        self.program = program
        self.configuration = directory / "terraform"
        self._plugins = directory / "plugins"
        self._settings = directory / "terraform.rc"
        self._home = directory / "home"
        self._home.mkdir()
        self.configuration.mkdir()
        shutil.copyfile(configuration, self.configuration / "main.tf")
        # Without a `direct` block, Terraform does not contact a registry.
        mirror = f'filesystem_mirror {{\n    path = "{self._plugins}"\n  }}'
        self._settings.write_text(f"disable_checkpoint = true\nprovider_installation {{\n  {mirror}\n}}\n")

    @property
    def settings(self) -> dict[str, str]:
        """Environment variables with which Terraform finds the provider."""
        return {"TF_CLI_CONFIG_FILE": str(self._settings)}

    def install_provider(self) -> None:
        """Install the provider of this Python environment into the scratch directory.

        Raises:
            RuntimeError: The provider is missing, or its installation failed.
        """
        command = [sys.executable, "-P", "-m", "clusterlink_provider", "install", "--dir", str(self._plugins)]
        response = subprocess.run(command, env=self._environment(), capture_output=True, text=True, check=False)
        if response.returncode != 0:
            raise RuntimeError(f"cannot install the provider:\n{response.stdout}{response.stderr}".rstrip())

    def run(self, *arguments: str) -> TerraformResult:
        """Run a command without interactive input."""
        response = subprocess.run(
            [self.program, *arguments, "-no-color"],
            cwd=self.configuration,
            env=self._environment(),
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            check=False,
        )
        return TerraformResult(response.returncode, response.stdout)

    def _environment(self) -> dict[str, str]:
        foreign = ("TF_", "TERRAFORM_", "CLUSTERLINK_")
        kept = {key: value for key, value in os.environ.items() if not key.startswith(foreign)}
        return {
            **kept,
            **self.settings,
            "HOME": str(self._home),
            "TF_IN_AUTOMATION": "1",
            "TF_INPUT": "0",
            "CHECKPOINT_DISABLE": "1",
        }


def find() -> str | None:
    """Return the path of terraform or OpenTofu, or None."""
    return shutil.which("terraform") or shutil.which("tofu")


def obstacle() -> str | None:
    """Return why Terraform cannot be used with the provider here, or None."""
    if find() is None:
        return "neither terraform nor tofu is on the PATH"
    return None if importlib.util.find_spec("clusterlink_provider") else "the Terraform provider is not installed"
