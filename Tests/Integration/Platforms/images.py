"""Makes the images of the local cluster, which cannot pull any."""

import re
import shutil
import tarfile
import tempfile
from pathlib import Path

from commands import ScenarioError, Tool
from local_cluster import LocalCluster
from target import DEPLOYMENT_FILES

BUILD_TIMEOUT_SECONDS = 7_200
# Compose's health check needs bash, and a preStop hook needs sleep. Peers load openssl's libcrypto at run time.
HELPER_PROGRAMS = ["bash", "sleep", "openssl"]
USER = "65532:65532"


def build_dockerfile(cluster: LocalCluster) -> None:
    """Runs the commands at the top of the Dockerfile."""
    import_base_images = Path(__file__).resolve().with_name("import-base-images")
    Tool().run(str(import_base_images), str(cluster.folder), timeout_seconds=BUILD_TIMEOUT_SECONDS)
    build = cluster.node.shell.with_arguments("env", "--chdir", str(cluster.node.source_on_node), "docker", "build")
    build = build.with_arguments("--file", str(DEPLOYMENT_FILES / "Dockerfile"))
    build.run("--tag", "peercache-node", ".", timeout_seconds=BUILD_TIMEOUT_SECONDS)
    build.run("--tag", "shop", "--target", "shop", ".", timeout_seconds=BUILD_TIMEOUT_SECONDS)


def import_program(cluster: LocalCluster, name: str, program: Path) -> None:
    """Packs a program that was built on this machine, with the libraries that it uses here."""
    programs = {name: str(program)} | {helper: find_program(helper) for helper in HELPER_PROGRAMS}
    with tempfile.NamedTemporaryFile(dir=cluster.folder / "shared") as file:
        with tarfile.open(file.name, "w", dereference=True) as archive:
            for command, path in programs.items():
                archive.add(path, f"usr/bin/{command}")
            for library in libraries(Tool(), *programs.values()):
                archive.add(library)
        settings = ["--change", f'ENTRYPOINT ["{name}"]', "--change", f"USER {USER}"]
        cluster.node.shell.run("docker", "import", *settings, f"/shared/{Path(file.name).name}", name)


def import_client(cluster: LocalCluster) -> None:
    """Packs the node's Python."""
    shell = cluster.node.shell
    python = "/usr/bin/python3"
    standard_library = shell.run(python, "-c", "import sysconfig; print(sysconfig.get_path('stdlib'))").strip()
    pipeline = 'tar --create --dereference "$@" | docker import - client'
    shell.run("bash", "-o", "pipefail", "-c", pipeline, "bash", python, standard_library, *libraries(shell, python))


def find_program(name: str) -> str:
    path = shutil.which(name)
    if not path:
        raise ScenarioError(f"{name} is missing. Install it")
    return path


def libraries(shell: Tool, *programs: str) -> list[str]:
    return sorted(set(re.findall(r"(/\S+) \(0x", shell.run("ldd", *programs))))
