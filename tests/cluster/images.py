"""Builds the images of the cluster, which reaches no registry."""

import shutil
from pathlib import Path

from programs import ROOT, run

# The manifests name this image. Here it has the busybox of this machine.
BUSYBOX = "docker.io/library/busybox:1.37"
PAUSE = "localhost/pause:1"


def build(binary: Path, directory: Path) -> list[Path]:
    """Returns the archives of the images. Podman keeps all its files in the directory."""
    storage = directory / "storage.conf"
    storage.write_text(f'[storage]\ndriver = "vfs"\ngraphroot = "{directory}/podman"\nrunroot = "{directory}/run"\n')
    variables = {"CONTAINERS_STORAGE_CONF": str(storage), "TMPDIR": str(directory)}
    made = run(
        "make", "-sC", ROOT, "image", f"BINARY={binary}", "ENGINE=podman", "IMAGE=", f"OUT={directory}", **variables
    )

    programs = directory / "busybox/bin"
    programs.mkdir(parents=True)
    shutil.copy(shutil.which("busybox") or "busybox", programs)
    for name in ["sh", "sleep", "chown"]:
        (programs / name).symlink_to("busybox")
    run("tar", "--create", "--file", directory / "busybox.tar", "--directory", programs.parent, "bin")
    pause = 'ENTRYPOINT ["/bin/sh", "-c", "trap exit TERM; /bin/sleep 1d & wait"]'
    for name, change in {BUSYBOX: "ENV PATH=/bin", PAUSE: pause}.items():
        run("podman", "import", "--change", change, directory / "busybox.tar", name, **variables)

    archives = {directory / f"{at}.image": name for at, name in enumerate([made.split()[-1], BUSYBOX, PAUSE])}
    for archive, name in archives.items():
        run("podman", "save", "--output", archive, name, **variables)
    return list(archives)
