"""The command `doctor`, which finds out why Terraform cannot find or start the provider."""

import json
import os
import re
import shutil
import subprocess
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from clusterlink_provider import COOKIE, __version__
from clusterlink_provider.install import environment, launcher

# If one of these files has a provider_installation block, Terraform no longer searches its default
# directories.
_CONFIGURATIONS: Final = (".terraformrc", ".tofurc")
_OLDEST_TERRAFORM: Final = (1, 0)
_SECONDS: Final = 60.0


@dataclass(frozen=True, slots=True)
class Diagnosis:
    """The result of one check.

    Attributes:
        kind: `ok`, `note` (works, but worth knowing) or `problem`.
        text: What was found, and what to do.
    """

    kind: str
    text: str


def examine(root: Path, *, is_usual_place: bool) -> Iterator[Diagnosis]:
    """Check everything that Terraform needs to start the provider.

    Args:
        root: Root of the filesystem mirror to which `install` wrote.
        is_usual_place: Whether Terraform searches this directory by default.
    """
    scripts = _scripts(root)
    launchers = [_check_launcher(script) for script in scripts]
    yield from launchers
    python = _python(root)
    wrong = environment.check_python(python)
    yield Diagnosis("problem", f"{wrong}: run install") if wrong else Diagnosis("ok", f"interpreter {python}")
    if wrong is None:
        yield _check_byte_code()
        yield from (
            _check_start(script) for script, found in zip(scripts[:1], launchers, strict=False) if found.kind == "ok"
        )
    yield _check_terraform()
    if is_usual_place:
        yield from check_configuration(root)
    yield from check_lock_file(Path.cwd() / ".terraform.lock.hcl", root)


def check_lock_file(path: Path, root: Path) -> Iterator[Diagnosis]:
    """Check which packages a lock file accepts. The launcher and the self-contained provider have different hashes."""
    if not path.is_file():
        return
    text = re.sub(r"(?m)^\s*(#|//).*$", "", path.read_text(encoding="utf-8", errors="replace"))
    address = "/".join(launcher.ADDRESS)
    for block in re.findall(rf'provider\s+"[^"/]+/{address}"\s*\{{([^}}]*)', text):
        version = "".join(re.findall(r'\bversion\s*=\s*"([^"]*)"', block))
        hashes = set(re.findall(r'"((?:h1|zh):[^"]*)"', block))
        if version != __version__:
            yield Diagnosis(
                "note",
                f'{path} selects version "{version}" of the provider. To use {__version__}, allow it in required_providers, '
                "and run `terraform init -upgrade`",
            )
        elif hashes == {launcher.package_hash()}:
            yield Diagnosis(
                "note",
                f"{path} has only the launcher's hash, which does not cover the provider's code. `terraform init` fails with "
                "a checksum error where it finds the self-contained provider, for example in CI. To accept both, run "
                f"`terraform providers lock -fs-mirror=MIRROR {address}` with the directory of that provider's mirror, and "
                "commit the lock file",
            )
        elif launcher.package_hash() in hashes:
            yield Diagnosis("ok", f"{path} has the hashes of the launcher and of another package")
        elif hashes:
            yield Diagnosis(
                "note",
                f"{path} lacks the launcher's hash, so `terraform init` fails with a checksum error where it finds the "
                f"launcher, or unpacks the other package into the launcher's directory. To accept it, run "
                f"`terraform providers lock -fs-mirror={root} {address}`, and commit the lock file",
            )


def check_configuration(root: Path) -> Iterator[Diagnosis]:
    """Check whether the user's CLI configuration changes where Terraform searches."""
    named = os.environ.get("TF_CLI_CONFIG_FILE")
    for path in [Path(named)] if named else [Path.home() / name for name in _CONFIGURATIONS]:
        if not path.is_file():
            continue
        text = re.sub(r"(?m)(#|//).*$", "", path.read_text(encoding="utf-8", errors="replace"))
        if re.search(rf'dev_overrides\s*\{{[^}}]*"({"|".join(launcher.HOSTS)})?/?{"/".join(launcher.ADDRESS)}"', text):
            yield Diagnosis(
                "note", f"{path} has dev_overrides for this provider, so Terraform ignores the installed one"
            )
        if "provider_installation" not in text:
            continue
        if str(root) in text or (root.is_relative_to(Path.home()) and f"~/{root.relative_to(Path.home())}" in text):
            yield Diagnosis("ok", f"the provider_installation block in {path} includes {root}")
        else:
            yield Diagnosis(
                "problem",
                f"{path} has a provider_installation block, so Terraform does not search {root}. Remove the block, or add "
                f"these lines to it (if it has a direct block already, add only the exclude to that):\n\n"
                f"{mirror_block(root)}\n",
            )


def mirror_block(root: Path) -> str:
    """Return the configuration block that makes Terraform search a directory."""
    address = "/".join(launcher.ADDRESS)
    return f"""provider_installation {{
  filesystem_mirror {{
    path    = "{root}"
    include = ["{address}"]
  }}
  direct {{
    exclude = ["{address}"]
  }}
}}"""


def _scripts(root: Path) -> list[Path]:
    platform = environment.terraform_platform()
    return [launcher.package_directory(root, host, platform) / launcher.EXECUTABLE for host in launcher.HOSTS]


def _check_launcher(script: Path) -> Diagnosis:
    if not script.is_file():
        return Diagnosis("problem", f"{script} is missing: run install")
    if script.read_bytes() != launcher.LAUNCHER.encode():
        return Diagnosis("problem", f"{script} was changed: run install")
    if not os.access(script, os.X_OK):
        return Diagnosis("problem", f"{script} is not executable: run install")
    # Terraform unpacks the self-contained provider through the link that an earlier `init` has made to this directory.
    if any(path != script for path in script.parent.iterdir()):
        return Diagnosis(
            "problem",
            f"{script.parent} has other files than the launcher, so its hash is wrong: delete that directory, "
            ".terraform/providers and this provider's directory in a plugin cache. Then run install, and add the launcher's "
            "hash to the lock file of each repository that has a provider mirror",
        )
    return Diagnosis("ok", f"launcher {script}")


def _python(root: Path) -> Path:
    chosen = os.environ.get(launcher.PYTHON_VARIABLE)
    return Path(chosen) if chosen else root / launcher.LINK / "bin/python3"


def _check_byte_code() -> Diagnosis:
    missing = environment.uncompiled_packages()
    if missing:
        return Diagnosis("note", f"{', '.join(missing)} not compiled, so each start takes longer: run install")
    return Diagnosis("ok", "the byte code is compiled")


def _check_start(script: Path) -> Diagnosis:
    """Start the plugin as Terraform does, and check the first line of its output."""
    variables = {**os.environ, COOKIE[0]: COOKIE[1], "PLUGIN_PROTOCOL_VERSIONS": "6"}
    try:
        with subprocess.Popen(
            [script], env=variables, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL, text=True
        ) as process:
            assert process.stdout is not None  # noqa: S101 - stdout is a pipe
            line = process.stdout.readline().strip()
            process.terminate()
    except OSError as error:
        return Diagnosis("problem", f"{script} cannot be started: {error.strerror}")
    if re.match(r"1\|6\|unix\|", line):
        return Diagnosis("ok", "the plugin starts and speaks protocol 6")
    return Diagnosis("problem", f"the plugin does not start: {line or 'it printed nothing'}")


def _check_terraform() -> Diagnosis:
    for name in ("terraform", "tofu"):
        program = shutil.which(name)
        if program is None:
            continue
        try:
            result = subprocess.run(
                [program, "version", "-json"],
                env={**os.environ, "CHECKPOINT_DISABLE": "1"},  # Otherwise Terraform asks HashiCorp for newer versions.
                capture_output=True,
                text=True,
                check=False,
                timeout=_SECONDS,
            )
            version = str(json.loads(result.stdout)["terraform_version"])
        except (OSError, ValueError, KeyError, subprocess.TimeoutExpired):
            return Diagnosis("note", f"{program} does not print its version; 1.0 or newer is required")
        numbers = tuple(int(part) for part in re.findall(r"\d+", version)[:2])
        if numbers < _OLDEST_TERRAFORM:
            return Diagnosis("problem", f"{program} has version {version}; 1.0 or newer is required")
        if numbers < (1, 11):
            return Diagnosis("note", f"{program} has version {version}; write-only passwords require 1.11")
        return Diagnosis("ok", f"{program} has version {version}")
    return Diagnosis("problem", "neither terraform nor tofu is on the PATH: install one of them")
