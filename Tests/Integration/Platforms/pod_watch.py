"""Follows the instances' pods, because Kubernetes forgets a pod's log and exit code when it deletes the pod."""

import json
import subprocess
import threading
from dataclasses import dataclass
from pathlib import Path

from commands import ScenarioError, Tool, end
from manifest import Resource

RELEASE_ANNOTATION = "peercache-release"


@dataclass(frozen=True)
class Pod:
    name: str
    uid: str
    address: str
    container_id: str
    release: int
    is_ready: bool
    is_terminating: bool
    restart_count: int
    exit_code: int | None

    @staticmethod
    def parse(resource: Resource) -> "Pod":
        metadata = resource["metadata"]
        status = resource["status"]
        (container,) = status.get("containerStatuses", [{}])
        conditions = {condition["type"]: condition["status"] for condition in status.get("conditions", [])}
        return Pod(
            name=metadata["name"],
            uid=metadata["uid"],
            address=status.get("podIP", ""),
            container_id=container.get("containerID", "").rpartition("/")[2],
            release=int(metadata.get("annotations", {}).get(RELEASE_ANNOTATION, 0)),
            is_ready=conditions.get("Ready") == "True",
            is_terminating="deletionTimestamp" in metadata,
            restart_count=container.get("restartCount", 0),
            exit_code=container.get("state", {}).get("terminated", {}).get("exitCode"),
        )


class PodWatch:
    def __init__(self, kubectl: Tool, logs: Path) -> None:
        self._kubectl = kubectl
        self._logs = logs
        self._lock = threading.Lock()
        self._pods: dict[str, Pod] = {}
        self._deleted: list[Pod] = []
        self._log_readers: dict[str, subprocess.Popen[str]] = {}
        self._process = kubectl.start("get", "pods", "--selector=peercache=peer", "--watch", "--output-watch-events", "--output=json")
        self._thread = threading.Thread(target=self._read_events)
        self._thread.start()

    def close(self) -> None:
        end(self._process)
        self._thread.join()
        for reader in self._log_readers.values():
            end(reader)

    def pods(self) -> list[Pod]:
        if not self._thread.is_alive():
            raise ScenarioError("kubectl has stopped watching the pods")
        with self._lock:
            return sorted(self._pods.values(), key=lambda pod: pod.name)

    def deleted_pods(self) -> list[Pod]:
        with self._lock:
            return list(self._deleted)

    def _read_events(self) -> None:
        assert self._process.stdout
        for line in self._process.stdout:
            event = json.loads(line)
            pod = Pod.parse(event["object"])
            with self._lock:
                self._pods[pod.uid] = pod
                if event["type"] == "DELETED":
                    self._deleted.append(self._pods.pop(pod.uid))
            if pod.container_id and pod.container_id not in self._log_readers:
                self._save_log(pod)

    def _save_log(self, pod: Pod) -> None:
        with (self._logs / f"{pod.name}.{pod.container_id[:8]}.log").open("w") as log:
            self._log_readers[pod.container_id] = self._kubectl.start("logs", "--follow", pod.name, stdout=log, stderr=subprocess.STDOUT)
