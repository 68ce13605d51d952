"""What `make release` writes about a release: notes, checksums, and the contents of each file."""

import io
import re
import tarfile
import zipfile
from pathlib import Path

import pytest
import yaml

from release import chart, checksums, notes, provider, sbom
from release.project import ROOT, ReleaseError, version

_CHANGELOG = """# Changelog

## 0.2.0

The second one has

* a [history](docs/history.md), see [Kafka](https://kafka.apache.org).

## 0.1.0

The first one.
"""


def test_notes_are_the_section_of_the_version() -> None:
    assert notes.notes_of(_CHANGELOG, "0.1.0") == "The first one.\n"
    second = notes.notes_of(_CHANGELOG, "0.2.0", "https://example.com/v0.2.0/")
    assert "[history](https://example.com/v0.2.0/docs/history.md), see [Kafka](https://kafka.apache.org)" in second
    assert "a history, see" in notes.notes_of(_CHANGELOG, "0.2.0")
    with pytest.raises(ReleaseError, match=r"no section 0\.3\.0"):
        notes.notes_of(_CHANGELOG, "0.3.0")


def test_the_changelog_describes_the_version_that_is_built() -> None:
    assert notes.notes_of((ROOT / "CHANGELOG.md").read_text(), version())


def test_checksums_cover_the_files_of_the_version(tmp_path: Path) -> None:
    for name in (f"a-{version()}.whl", f"b-{version()}.tgz", "old-0.0.1.whl"):
        (tmp_path / name).write_text(name)
    for _ in range(2):
        (sums,) = checksums.write(tmp_path)
        assert [line.split("  ")[1] for line in sums.read_text().splitlines()] == [
            f"a-{version()}.whl",
            f"b-{version()}.tgz",
        ]


def _archive(date: int, names: list[str]) -> bytes:
    packed = io.BytesIO()
    with tarfile.open(fileobj=packed, mode="w:gz") as made:
        for name in names:
            entry = tarfile.TarInfo(name)
            entry.size, entry.mtime = len(name), date
            made.addfile(entry, io.BytesIO(name.encode()))
    return packed.getvalue()


def test_a_chart_is_the_same_bytes_on_every_day() -> None:
    first, second = (
        chart.without_dates(_archive(date, names)) for date, names in ((1, ["a", "b"]), (999_999, ["b", "a"]))
    )
    assert first == second
    with tarfile.open(fileobj=io.BytesIO(first)) as made:
        assert [(entry.name, made.extractfile(entry).read()) for entry in made] == [("a", b"a"), ("b", b"b")]  # type: ignore[union-attr]


def test_a_published_chart_starts_the_published_image() -> None:
    values = (ROOT / "engine/deploy/chart/values.yaml").read_text()
    before, after = (yaml.safe_load(text) for text in (values, chart.with_image(values, "ghcr.io/Someone/clusterlink")))
    assert after.pop("image") == {**before.pop("image"), "repository": "ghcr.io/someone/clusterlink"}
    assert after == before
    workflow = yaml.safe_load((ROOT / ".github/workflows/release.yml").read_text())
    (build,) = [step for step in workflow["jobs"]["build"]["steps"] if "make release" in step.get("run", "")]
    assert "--image $IMAGE" in build["run"]
    assert build["env"]["IMAGE"] == "ghcr.io/${{ github.repository_owner }}/clusterlink"


def test_the_pushed_image_has_the_tag_that_the_chart_wants() -> None:
    page = (ROOT / "docs/getting-started/install.md").read_text()
    chart_file = yaml.safe_load((ROOT / "engine/deploy/chart/Chart.yaml").read_text())
    assert re.findall(r"push clusterlink \S+/clusterlink:(\S+)", page) == [chart_file["appVersion"]]


def _wheel(directory: Path, name: str, *needs: str) -> Path:
    path = directory / f"{name.replace('-', '_')}-1-py3-none-any.whl"
    about = "".join(
        f"{line}\n" for line in (f"Name: {name}", "Version: 1", *(f"Requires-Dist: {one}" for one in needs))
    )
    with zipfile.ZipFile(path, "w") as wheel:
        wheel.writestr("x.dist-info/METADATA", about)
    return path


def test_a_wheel_is_described_by_its_lock(tmp_path: Path) -> None:
    path = _wheel(tmp_path, "clusterlink-engine")
    described = sbom.document(path, sbom.contents(path))
    found = {component["name"]: component["purl"] for component in described["components"]}
    assert found["clusterlink-proto"] == f"pkg:pypi/clusterlink-proto@{version()}"
    assert found["grpcio"].startswith("pkg:pypi/grpcio@1.")
    assert described == sbom.document(path, sbom.contents(path))
    proto = _wheel(tmp_path, "clusterlink-proto", "protobuf<8,>=5")
    assert [component["name"] for component in sbom.contents(proto)] == ["protobuf"]


def test_a_mirror_collects_the_bundles_of_several_platforms(tmp_path: Path) -> None:
    names = [f"terraform-provider-clusterlink_1.0.0_{platform}.zip" for platform in ("darwin_arm64", "linux_amd64")]
    for name in names:
        (tmp_path / name).write_text(name)
        provider.add_to_mirror(tmp_path / name, tmp_path / "mirror")
    for host in ("registry.terraform.io", "registry.opentofu.org"):
        assert sorted(path.name for path in (tmp_path / "mirror" / host / "clusterlink/clusterlink").iterdir()) == names
    with pytest.raises(ReleaseError, match="Not a directory; choose another --mirror"):
        provider.add_to_mirror(tmp_path / names[0], tmp_path / names[1])


def test_the_newest_symbol_of_a_bundle_decides_which_glibc_it_needs(tmp_path):
    with zipfile.ZipFile(tmp_path / "bundle.zip", "w") as bundle:
        bundle.writestr("program", b"\x7fELF\0GLIBC_2.2.5\0GLIBC_2.28\0")
        bundle.writestr("library.so", b"\x7fELF\0GLIBC_2.3\0GLIBCXX_3.4.30\0")
        bundle.writestr("notes.txt", b"\0GLIBC_2.99")
    assert provider.required_glibc(tmp_path / "bundle.zip") == (2, 28)
