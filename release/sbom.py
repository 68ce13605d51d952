"""Software bills of materials in the format CycloneDX: what each file of a release contains, or needs at run time."""

import hashlib
import json
import re
import tarfile
import uuid
import zipfile
from collections.abc import Callable, Iterable, Iterator, Mapping
from email.message import Message
from email.parser import HeaderParser
from importlib.metadata import metadata
from pathlib import Path
from platform import python_version
from typing import Any
from urllib.parse import quote

from release.project import ROOT, ReleaseError, version

Component = dict[str, Any]
_FORMAT = "1.6"
_PINNED = re.compile(r"^([A-Za-z0-9._-]+)==([^\s;]+)", re.MULTILINE)
_SHARED_LIBRARY = re.compile(r"(?:^|/)(lib[^/]+\.so[.\d]*)$")


def can_describe(path: Path) -> bool:
    """Return whether a file of a release has contents to describe."""
    return path.suffix in _KINDS


def contents(path: Path) -> Iterator[Component]:
    """Yield the components of a file of a release."""
    return _KINDS[path.suffix](path)


def write(path: Path) -> Path:
    """Describe a file in a file beside it.

    Raises:
        ReleaseError: The description does not follow the schema of CycloneDX.
    """
    text = json.dumps(document(path, contents(path)), indent=1, sort_keys=True) + "\n"
    _validate(text)
    target = path.with_name(f"{path.name}.cdx.json")
    target.write_text(text)
    return target


def document(path: Path, components: Iterable[Component]) -> dict[str, Any]:
    """Return the description of a file with these components. The same file always gets the same one."""
    digest = hashlib.sha256(path.read_bytes()).hexdigest()
    itself = {"type": "file", "bom-ref": path.name, "name": path.name, "version": version()}
    unique = {component["bom-ref"]: component for component in components}
    return {
        "bomFormat": "CycloneDX",
        "specVersion": _FORMAT,
        "serialNumber": f"urn:uuid:{uuid.uuid5(uuid.NAMESPACE_OID, digest)}",
        "version": 1,
        "metadata": {"component": {**itself, "hashes": [{"alg": "SHA-256", "content": digest}]}},
        "components": [unique[reference] for reference in sorted(unique)],
        "dependencies": [{"ref": path.name, "dependsOn": sorted(unique)}],
    }


def _package(kind: str, name: str, number: str, extra: str = "", licence: str = "") -> Component:
    """Return a package of a package manager. `kind` and `extra` are those of a package URL."""
    url = f"pkg:{kind}/{quote(name)}@{quote(number)}{extra}"
    found: Component = {"type": "library", "bom-ref": url, "name": name, "version": number, "purl": url}
    return {**found, "licenses": [{"license": {"name": licence}}]} if licence else found


def _python_package(about: Message) -> Component:
    classifiers = [entry.rpartition(" :: ")[2] for entry in about.get_all("Classifier", []) if "License ::" in entry]
    licence = about["License-Expression"] or ", ".join(classifiers)
    return _package("pypi", about["Name"].lower().replace("_", "-"), about["Version"], licence=licence)


def _locked(lock: str) -> dict[str, str]:
    """Return the versions in a lock by package."""
    return dict(_PINNED.findall((ROOT / "requirements" / lock).read_text()))


def _of_wheel(path: Path) -> Iterator[Component]:
    """Yield what the package needs, in the versions of its lock, which are those that it is tested with."""
    with zipfile.ZipFile(path) as wheel:
        (name,) = (name for name in wheel.namelist() if name.endswith(".dist-info/METADATA"))
        about = HeaderParser().parsestr(wheel.read(name).decode())
    if about["Name"] == "clusterlink-proto":
        direct = [re.split(r"[^\w.-]", needed)[0] for needed in about.get_all("Requires-Dist", [])]
        locked = {name: number for name, number in _locked("engine.txt").items() if name in direct}
    elif about["Name"] == "clusterlink":
        locked = _locked("provider.txt") | _locked("engine.txt")
    else:
        yield _package("pypi", "clusterlink-proto", version())
        locked = _locked(f"{about['Name'].removeprefix('clusterlink-')}.txt")
    for name, number in locked.items():
        yield _package("pypi", name, number)


def _of_bundle(path: Path) -> Iterator[Component]:
    """Yield the Python packages, the interpreter and the shared libraries in the zip of the provider."""
    yield _package("generic", "python", python_version(), licence="PSF-2.0")
    for name in ["clusterlink-proto", *_locked("provider.txt")]:
        yield _python_package(metadata(name))  # type: ignore[arg-type] # a Message, as the documentation says
    with zipfile.ZipFile(path) as bundle:
        for name in bundle.namelist():
            library = _SHARED_LIBRARY.search(name)
            if library:
                content = hashlib.sha256(bundle.read(name)).hexdigest()
                hashes = [{"alg": "SHA-256", "content": content}]
                yield {"type": "file", "bom-ref": name, "name": library[1], "hashes": hashes}


def _of_image(path: Path) -> Iterator[Component]:
    """Yield the Debian packages and the Python packages in an OCI archive."""
    for name, text in _descriptions_in(path):
        about = HeaderParser().parsestr(text)
        if name.endswith("METADATA"):
            yield _python_package(about)
        else:
            yield _package("deb", f"debian/{about['Package']}", about["Version"], f"?arch={about['Architecture']}")


def _descriptions_in(path: Path) -> Iterator[tuple[str, str]]:
    """Yield name and text of the files that describe packages, from all layers of an image."""
    with tarfile.open(path) as archive:

        def blob(about: Mapping[str, Any]) -> Any:
            return archive.extractfile(f"blobs/{about['digest'].replace(':', '/')}")

        index = archive.extractfile("index.json")
        assert index is not None  # noqa: S101 - the format of the archive
        manifest = json.load(blob(json.load(index)["manifests"][0]))
        for about in manifest["layers"]:
            with tarfile.open(fileobj=blob(about)) as layer:
                for entry in layer:
                    if entry.isfile() and re.search(r"\.dist-info/METADATA$|var/lib/dpkg/status\.d/", entry.name):
                        file = layer.extractfile(entry)
                        assert file is not None  # noqa: S101 - a regular file
                        yield entry.name, file.read().decode()


def _of_chart(_: Path) -> Iterator[Component]:
    """Yield the image that the chart starts."""
    yield {"type": "container", "bom-ref": "clusterlink", "name": "clusterlink", "version": version()}


_KINDS: Mapping[str, Callable[[Path], Iterator[Component]]] = {
    ".whl": _of_wheel,
    ".zip": _of_bundle,
    ".tar": _of_image,
    ".tgz": _of_chart,
}


def _validate(text: str) -> None:
    # Only the environment of the release has this package.
    from cyclonedx.schema import SchemaVersion
    from cyclonedx.validation.json import JsonStrictValidator

    error = JsonStrictValidator(SchemaVersion.from_version(_FORMAT)).validate_str(text)
    if error is not None:
        raise ReleaseError(f"a software bill of materials is invalid: {error}")
