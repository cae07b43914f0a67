"""A Compose project on the local cluster's Docker, with its client."""

import json
import subprocess
import threading
from pathlib import Path
from typing import Any, Self

import client
from client import Client
from commands import end
from report import Report
from target import REPOSITORY, LocalNode, make_secrets

# Projects have fixed names and published ports, so only one can run at a time.
PROJECT_LOCK = threading.Lock()


class ComposeProject:
    def __init__(self, node: LocalNode, report: Report, folder: Path) -> None:
        """`folder` has the compose.yaml, and is relative to the repository."""
        self.shell = node.shell.with_arguments("env", "--chdir", str(node.source_on_node / folder))
        self.docker = self.shell.with_arguments("docker")
        self.compose = self.docker.with_arguments("compose", "--ansi=never", "--progress=quiet")
        self.secrets = make_secrets()
        self._node = node
        self._report = report
        self._folder = folder
        self._client_process: subprocess.Popen[str] | None = None

    def __enter__(self) -> Self:
        PROJECT_LOCK.acquire()
        return self

    def __exit__(self, *exception: object) -> None:
        try:
            if self._client_process:
                self.docker.run("rm", "--force", "client")
                end(self._client_process)
            with (self._report.logs / "compose.log").open("a") as log:
                log.write(self.compose.run("logs"))
            self.compose.run("down", "--timeout=0")
        finally:
            PROJECT_LOCK.release()

    def up(self, *arguments: str) -> None:
        """Starts or updates services, and waits until they are healthy. The images exist already."""
        for name, value in self.secrets.items():
            file = self._node.source / self._folder / name
            file.write_text(value + "\n")
            file.chmod(0o644)
        self.compose.run("up", "--no-build", "--wait", "--wait-timeout=180", *arguments)

    def containers(self) -> list[dict[str, Any]]:
        return list(json.loads(self.docker.run("inspect", *self.compose.run("ps", "--all", "--quiet").split())))

    def addresses(self) -> list[str]:
        networks = [container["NetworkSettings"]["Networks"] for container in self.containers()]
        return [network["IPAddress"] for by_name in networks for network in by_name.values()]

    def start_client(self, *arguments: str, network: str | None = None) -> Client:
        """By default, the client is in the project's network."""
        if not network:
            (network,) = self.containers()[0]["NetworkSettings"]["Networks"]
        sources = self._node.source_on_node / client.SOURCES.relative_to(REPOSITORY)
        options = ["--name=client", "--interactive", f"--network={network}", f"--volume={sources}:{client.MOUNT_PATH}:ro"]
        self._client_process = self.docker.start("run", *options, "client", *client.COMMAND, *arguments)
        return Client(self._client_process, self._report)

    def check_no_restarts(self) -> None:
        restarts = sum(container["RestartCount"] for container in self.containers())
        self._report.check(restarts == 0, f"the containers restarted {restarts} times")

    def check_clean_stop(self) -> None:
        self.check_no_restarts()
        self.compose.run("stop")
        codes = [container["State"]["ExitCode"] for container in self.containers()]
        self._report.check(set(codes) == {0}, f"`docker compose stop` ended the containers with the codes {codes}")
