"""Starts and ends the cluster of the script `local-cluster`."""

import fcntl
import shutil
import signal
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from commands import STOP_SIGNALS, ScenarioError, Tool
from target import REPOSITORY, LocalNode, Target

SCRIPT = Tool((str(Path(__file__).resolve().with_name("local-cluster")),))
INSTALL_TIMEOUT_SECONDS = 1_200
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
        self.folder.mkdir(parents=True, exist_ok=True)
        with (self.folder / "lock").open("w") as lock:
            try:
                fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
            except BlockingIOError:
                raise ScenarioError(f"another run uses {self.folder}. Wait for it, or pass another --folder") from None
            # A run that was killed has left its cluster behind.
            self._remove()
            try:
                self._script.run("up", timeout_seconds=INSTALL_TIMEOUT_SECONDS)
                self.copy_source()
                yield
            finally:
                # A signal must not interrupt the cleanup. The program ends afterwards anyway.
                signal.pthread_sigmask(signal.SIG_BLOCK, STOP_SIGNALS)
                self._remove()

    def start_kubernetes(self) -> None:
        self._script.run("kubernetes", *IMAGES.values())

    def copy_source(self) -> None:
        files = Tool().run("git", "-C", str(REPOSITORY), "ls-files", "-z", "--cached", "--others", "--exclude-standard")
        for name in files.split("\0")[:-1]:
            # Git also lists files whose deletion is not staged.
            if (REPOSITORY / name).exists():
                copy = self.node.source / name
                copy.parent.mkdir(parents=True, exist_ok=True)
                shutil.copy2(REPOSITORY / name, copy, follow_symlinks=False)

    def _remove(self) -> None:
        self._script.run("down")
        if self.node.source.exists():
            shutil.rmtree(self.node.source)
