"""Starts and ends the cluster of the script `local-cluster`."""

import shutil
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from commands import ScenarioError, Tool
from target import REPOSITORY, LocalNode, Target

SCRIPT = Tool((str(Path(__file__).resolve().with_name("local-cluster")),))
IMAGES = {"peercache-node": "peercache-node", "shop": "shop", "client": "client"}


class LocalCluster:
    def __init__(self, folder: Path) -> None:
        self.folder = folder
        self._script = SCRIPT.with_arguments(str(folder))
        self.node = LocalNode(self._script.with_arguments("run"), folder / "shared/source", Path("/shared/source"))
        self.target = Target(self.node.shell.with_arguments("kubectl"), IMAGES, self.node)

    @contextmanager
    def running(self) -> Iterator[None]:
        """Runs Docker during the block."""
        SCRIPT.run("check")
        # Leaving this block closes the script's input, and waits until it has taken the node down.
        with self._script.start("up") as process:
            assert process.stdout
            if process.stdout.readline() != "up\n":
                raise ScenarioError("the local cluster did not start")
            self._copy_source()
            yield

    def start_kubernetes(self) -> None:
        self._script.run("kubernetes", *IMAGES.values())

    def _copy_source(self) -> None:
        files = Tool().run("git", "-C", str(REPOSITORY), "ls-files", "-z", "--cached", "--others", "--exclude-standard")
        for name in files.split("\0")[:-1]:
            # Git also lists files whose deletion is not staged.
            if (REPOSITORY / name).exists():
                copy = self.node.source / name
                copy.parent.mkdir(parents=True, exist_ok=True)
                shutil.copy2(REPOSITORY / name, copy, follow_symlinks=False)
