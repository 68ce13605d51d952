"""Image of the engine as an OCI archive, built with buildah from `engine/deploy/Containerfile`."""

import json
import platform
import re
from pathlib import Path

from release.project import EPOCH, run, version

_BASE = "org.opencontainers.image.base"


def build(sources: Path, output: Path, base: str = "") -> Path:
    """Build the image and return the archive. The image records the digest of its base.

    Args:
        sources: Copy of the repository.
        output: Directory of the archive.
        base: Image with Python. Default: the one in the Containerfile.

    Raises:
        MissingToolError: buildah is not installed.
        ReleaseError: The build failed, for example because the engine cannot be compiled.
    """
    containerfile = sources / "engine/deploy/Containerfile"
    base = base or re.findall(r"^ARG PYTHON=(\S+)", containerfile.read_text(), re.MULTILINE)[0]
    run("buildah", "pull", "--policy", "missing", base)
    digest = json.loads(run("buildah", "inspect", "--type", "image", base))["FromImageDigest"]
    labels = {
        "org.opencontainers.image.title": "clusterlink",
        "org.opencontainers.image.description": "Engine that keeps mirror topics on Apache Kafka offset-exact",
        "org.opencontainers.image.licenses": "Apache-2.0",
        "org.opencontainers.image.version": version(),
        f"{_BASE}.name": base,
        f"{_BASE}.digest": digest,
    }
    name = f"localhost/clusterlink:{version()}"
    run(
        *("buildah", "build", "--isolation", "chroot", "--format", "oci", "--timestamp", str(EPOCH), "--tag", name),
        *(f"--{kind}={key}={value}" for kind in ("label", "annotation") for key, value in labels.items()),
        *("--build-arg", f"PYTHON={base}", "--file", containerfile, sources),
    )
    machine = {"x86_64": "amd64", "aarch64": "arm64"}.get(platform.machine(), platform.machine())
    archive = output / f"clusterlink-{version()}-linux_{machine}.oci.tar"
    archive.unlink(missing_ok=True)
    run("buildah", "push", name, f"oci-archive:{archive}:clusterlink:{version()}")
    run("buildah", "rmi", name)
    return archive
