"""Command `make release`: build the parts of a release, describe their contents, and write their checksums."""

import argparse
import sys
import tempfile
from collections.abc import Callable, Mapping
from pathlib import Path

from release import chart, checksums, image, notes, provider, sbom, wheels
from release.project import MissingToolError, ReleaseError, copy_sources, version

# Each function gets the sources, the directory of the release and the options, and returns the files that it has made.
_PARTS: Mapping[str, Callable[[Path, Path, argparse.Namespace], list[Path]]] = {
    "wheels": lambda sources, output, _: wheels.build(sources, output),
    "compiled": lambda sources, output, _: wheels.build_compiled(sources, output, "compiled"),
    "mypyc": lambda sources, output, _: wheels.build_compiled(sources, output, "mypyc"),
    "chart": lambda sources, output, options: [chart.package(sources, output, options.image)],
    "provider": lambda _, output, options: [_provider(output, options)],
    "image": lambda sources, output, options: [image.build(sources, output, options.base)],
    "notes": lambda sources, output, options: [notes.write(sources, output, options.repository)],
    "checksums": lambda _, output, __: checksums.write(output),
}


def main() -> int:
    """Run the command and return the exit code."""
    parser = argparse.ArgumentParser(prog="make release", description="Builds what is published.")
    parser.add_argument("parts", nargs="*", metavar="PART", help=f"{', '.join(_PARTS)}; default: all")
    parser.add_argument("--output", type=Path, default=Path("dist"), help="directory of the release; default: dist")
    parser.add_argument("--base", default="", help="base of the image; default: the one in the Containerfile")
    parser.add_argument("--image", default="", help="registry and name of the published image, for the chart")
    parser.add_argument("--repository", default="", help="URL of the files of this release, for links in the notes")
    parser.add_argument("--mirror", type=Path, help="also put the provider into this filesystem mirror for Terraform")
    parser.add_argument("--tag", default="", help="git tag of the release; it must be v and the version")
    parser.add_argument("--complete", action="store_true", help="fail if a tool is missing; default: skip its part")
    options = parser.parse_args()
    unknown = set(options.parts) - set(_PARTS)
    if unknown:
        parser.error(f"unknown part {', '.join(sorted(unknown))}; choose from {', '.join(_PARTS)}")
    if options.mirror and options.parts and "provider" not in options.parts:
        parser.error(f"--mirror needs the part provider, but the parts are {', '.join(options.parts)}; add provider")
    if options.tag and options.tag != f"v{version()}":
        parser.error(f"the tag is {options.tag}, but the version is {version()}; tag it v{version()}")
    try:
        _build(options)
    except ReleaseError as error:
        print(f"make release: {error}", file=sys.stderr)
        return 1
    return 0


def _provider(output: Path, options: argparse.Namespace) -> Path:
    archive = provider.bundle(output, is_published=bool(options.tag))
    if options.mirror:
        provider.add_to_mirror(archive, options.mirror)
        major, minor = provider.required_glibc(archive)
        print(
            f"  added to the mirror {options.mirror}" + (f"; it needs glibc {major}.{minor} or newer" if major else "")
        )
    return archive


def _build(options: argparse.Namespace) -> None:
    output: Path = options.output.resolve()
    output.mkdir(parents=True, exist_ok=True)
    skipped = []
    with tempfile.TemporaryDirectory(prefix="clusterlink-release-") as directory:
        sources = copy_sources(Path(directory))
        for name in options.parts or _PARTS:
            print(name, flush=True)
            try:
                made = _PARTS[name](sources, output, options)
            except MissingToolError as error:
                if options.complete:
                    raise
                skipped.append(f"{name} was skipped: {error}")
                continue
            for path in [*made, *(sbom.write(path) for path in made if sbom.can_describe(path))]:
                print(f"  {path.stat().st_size:>12,}  {path.name}", flush=True)
    print("\n".join(skipped))


if __name__ == "__main__":
    sys.exit(main())
