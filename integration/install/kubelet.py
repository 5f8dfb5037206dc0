"""Stands in for the scheduler, the kubelet and DNS, so that real controllers can run the chart's pods as processes.

Each pod gets a network namespace and a new IP. Each container gets a read-only root with this machine's programs, and with
the directory images/<image> as /usr/local/bin. A container whose image has no such directory is skipped.
Each pod sees the cluster's names as they were at its last refresh, every `dns-cache` seconds.

    kubelet.py                      run, in the test's directory
    kubelet.py exec POD COMMAND...  like kubectl exec
"""

import base64
import contextlib
import functools
import json
import os
import re
import signal
import ssl
import subprocess
import sys
import threading
import time
import urllib.error
import urllib.request
from pathlib import Path
from typing import Any

Json = dict[str, Any]
DOMAIN = "default.svc.cluster.local"
HTTP = urllib.request.build_opener(
    urllib.request.ProxyHandler({}), urllib.request.HTTPSHandler(context=ssl._create_unverified_context())
)


def api(path: str, method: str = "GET", body: Json | None = None) -> Json:
    """Asks `kubectl proxy`. An object that does not exist is empty."""
    kind = "application/strategic-merge-patch+json" if method == "PATCH" else "application/json"
    data = None if body is None else json.dumps(body).encode()
    url = f"http://127.0.0.1:8001/api/v1/namespaces/default/{path}"
    try:
        with HTTP.open(urllib.request.Request(url, data, {"Content-Type": kind}, method=method)) as reply:
            return dict(json.load(reply))
    except urllib.error.HTTPError as error:
        if error.code == 404:
            return {}
        raise


def shell(script: str) -> None:
    subprocess.run(["bash", "-ec", script], check=True)


def overwrite(path: Path, text: str) -> None:
    """Keeps the inode, which is mounted elsewhere, and never leaves the file empty."""
    path.touch()
    with path.open("r+") as file:
        file.write(text.ljust(path.stat().st_size, "\n"))


def timestamp() -> str:
    return time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime())


class Container:
    def __init__(self, pod: "Pod", spec: Json) -> None:
        self.pod, self.spec = pod, spec
        self.root = root = pod.folder / spec["name"]
        shell(f"""mkdir {root}; mount -t tmpfs -o mode=755 tmpfs {root}
            for path in /bin /lib* /usr /etc /dev /proc $REDIS_PREFIX; do mkdir -p {root}$path; mount --rbind $path {root}$path; done
            mount --bind images/{spec["image"]} {root}/usr/local/bin; mount --bind {pod.folder}/hosts {root}/etc/hosts""")
        for mount in spec.get("volumeMounts", []):
            shell(f"mkdir -p {root}{mount['mountPath']}; mount --bind {pod.volumes[mount['name']]} {root}{mount['mountPath']}")
        self.prefix: list[str] = []

    def value(self, variable: Json) -> str | None:
        source = variable.get("valueFrom", {})
        if "fieldRef" in source:
            return self.pod.ip
        if not (reference := source.get("secretKeyRef")):
            return str(variable["value"])
        data = api(f"secrets/{reference['name']}")["data"]
        if reference.get("optional") and reference["key"] not in data:
            return None
        return base64.b64decode(data[reference["key"]]).decode()

    def start(self) -> "subprocess.Popen[bytes]":
        values = {variable["name"]: self.value(variable) for variable in self.spec.get("env", [])}
        env = {name: value for name, value in values.items() if value is not None}
        self.prefix = ["nsenter", f"--net=/run/netns/{self.pod.netns}", "chroot", "--userspec=999:999", str(self.root.resolve())]
        self.prefix += ["env", "-i", "PATH=/usr/local/bin:/usr/bin", f"HOSTNAME={self.pod.name}"]
        self.prefix += [f"{name}={value}" for name, value in env.items()]

        def expand(match: re.Match[str]) -> str:
            return "$" if match[0] == "$$" else env.get(match[1], match[0])

        return self.spawn([re.sub(r"\$\$|\$\(([^)]*)\)", expand, word) for word in self.spec["command"]])

    def spawn(self, command: list[str]) -> "subprocess.Popen[bytes]":
        with open(f"{self.pod.name}.log", "ab") as log:
            return subprocess.Popen(self.prefix + command, stdout=log, stderr=log, start_new_session=True)

    def passes(self, probe: Json) -> bool:
        limit = probe["timeoutSeconds"]
        try:
            if get := probe.get("httpGet"):
                HTTP.open(f"{get['scheme'].lower()}://{self.pod.ip}:{get['port']}{get['path']}", timeout=limit).close()
                return True
            return subprocess.run(self.prefix + probe["exec"]["command"], capture_output=True, timeout=limit).returncode == 0
        except (OSError, subprocess.TimeoutExpired):
            return False


class Pod(threading.Thread):
    def __init__(self, manifest: Json, number: int) -> None:
        super().__init__(daemon=True, name=manifest["metadata"]["name"])
        self.manifest, self.spec = manifest, manifest["spec"]
        self.ip, self.netns, self.folder = f"10.9.0.{number}", f"pod{number}", Path(f"pods/{number}")
        self.volumes: dict[str, Path] = {}
        self.is_ready, self.has_network = False, False
        self.deleted, self.has_names = threading.Event(), threading.Event()
        self.resolved_at = 0.0

    def names(self) -> str:
        service = self.spec.get("subdomain")
        short = [f"{self.name}.{service}", service] if service else []
        return " ".join([self.ip, self.name, *(f"{name}.{DOMAIN}" for name in short), *short]) + "\n"

    def sync_volumes(self) -> None:
        for volume in self.spec.get("volumes", []):
            claim = volume.get("persistentVolumeClaim", {}).get("claimName")
            path = Path("volumes", claim) if claim else self.folder / "volumes" / volume["name"]
            if volume["name"] not in self.volumes:
                if claim and "sentinel" in claim and Path("discard-sentinel-volumes").exists():
                    shell(f"rm -rf {path}")
                shell(f"install -d -o 999 -g 999 {path}")
                self.volumes[volume["name"]] = path
            files: dict[str, bytes] = {}
            if source := volume.get("configMap"):
                files = {key: text.encode() for key, text in api(f"configmaps/{source['name']}")["data"].items()}
            elif source := volume.get("secret"):
                files = {key: base64.b64decode(text) for key, text in api(f"secrets/{source['secretName']}")["data"].items()}
            for key, content in files.items():
                if not (path / key).exists() or (path / key).read_bytes() != content:
                    (path / ".new").write_bytes(content)
                    (path / ".new").rename(path / key)

    def report(self, phase: str, is_ready: bool) -> None:
        self.is_ready = is_ready
        condition = {"type": "Ready", "status": str(is_ready), "lastTransitionTime": timestamp()}
        status = {"phase": phase, "podIP": self.ip, "conditions": [condition]}
        api(f"pods/{self.name}/status", "PATCH", {"status": status})

    def run(self) -> None:
        api(f"pods/{self.name}/binding", "POST", {"metadata": {"name": self.name}, "target": {"name": "node"}})
        shell(f"""mkdir -p {self.folder}; touch {self.folder}/hosts; ip netns add {self.netns}
            ip link add {self.netns} master switch up type veth peer name eth0 netns {self.netns}
            ip -n {self.netns} address add {self.ip}/23 dev eth0; ip -n {self.netns} link set eth0 up; ip -n {self.netns} link set lo up""")
        self.has_network = True
        self.has_names.wait()
        self.sync_volumes()
        for spec in self.spec.get("initContainers", []):
            Container(self, spec).start().wait()
        (container,) = [Container(self, spec) for spec in self.spec["containers"] if Path("images", spec["image"]).exists()]
        while not self.deleted.is_set():
            status = self.supervise(container)
            if self.spec["restartPolicy"] == "Never":
                self.report("Failed" if status else "Succeeded", False)
                self.deleted.wait()
            self.deleted.wait(1)
        self.has_network = False
        shell(f"ip link delete {self.netns}; ip netns delete {self.netns}; umount --lazy {container.root}")
        api(f"pods/{self.name}", "DELETE", {"gracePeriodSeconds": 0})

    def supervise(self, container: Container) -> int:
        """Runs the container once, and returns its exit status."""
        process, started, failures = container.start(), time.monotonic(), 0
        Path(f"pods/{self.name}.json").write_text(json.dumps(container.prefix))
        Path(f"pods/{self.name}.pid").write_text(str(process.pid))
        self.report("Running", False)
        probe = container.spec.get("readinessProbe", {})
        while not self.deleted.wait(probe.get("periodSeconds", 1)) and process.poll() is None:
            self.sync_volumes()
            if probe and time.monotonic() - started >= probe.get("initialDelaySeconds", 0):
                failures = 0 if container.passes(probe) else failures + 1
                if failures == (probe["failureThreshold"] if self.is_ready else 0):
                    self.report("Running", not self.is_ready)
        with contextlib.suppress(subprocess.TimeoutExpired):
            deadline = time.monotonic() + self.spec["terminationGracePeriodSeconds"]
            if process.poll() is None and (hook := container.spec.get("lifecycle", {}).get("preStop")):
                container.spawn(hook["exec"]["command"]).wait(deadline - time.monotonic())
            process.terminate()
            process.wait(deadline - time.monotonic())
        with contextlib.suppress(ProcessLookupError):
            os.killpg(process.pid, signal.SIGKILL)
        return process.wait()


@functools.cache
def forward(pod: Pod, port: int, target: int) -> str:
    """Returns an address of the pod at which a Service's port leads to its target port."""
    if port == target:
        return pod.ip
    ip = pod.ip.replace("10.9.0.", "10.9.1.")
    rules = "add table ip service; add chain ip service in { type nat hook prerouting priority -100; };"
    rules += f"add rule ip service in ip daddr {ip} tcp dport {port} redirect to :{target}"
    shell(f"ip -n {pod.netns} address add {ip}/23 dev eth0; nsenter --net=/run/netns/{pod.netns} nft '{rules}'")
    return ip


def service_names(pods: list[Pod]) -> str:
    """A Service with a cluster IP resolves to its ready pods instead."""
    lines = ""
    for service in api("services")["items"]:
        name, spec = service["metadata"]["name"], service["spec"]
        if spec["clusterIP"] == "None" or "selector" not in spec:
            continue
        (port,) = spec["ports"]
        for pod in pods:
            if pod.is_ready and not pod.deleted.is_set() and spec["selector"].items() <= pod.manifest["metadata"]["labels"].items():
                lines += f"{forward(pod, port['port'], port['targetPort'])} {name} {name}.{DOMAIN}\n"
    return lines


def publish_names(pods: list[Pod]) -> None:
    table = "127.0.0.1 localhost\n" + "".join(pod.names() for pod in pods) + service_names(pods)
    for pod in pods:
        if time.monotonic() - pod.resolved_at >= float(Path("dns-cache").read_text()):
            pod.resolved_at = time.monotonic()
            overwrite(pod.folder / "hosts", table)
            pod.has_names.set()
    overwrite(Path("hosts"), table)


def main() -> None:
    if sys.argv[1:2] == ["exec"]:
        os.execvp("nsenter", json.loads(Path(f"pods/{sys.argv[2]}.json").read_text()) + sys.argv[3:])
    pods: dict[str, Pod] = {}
    while True:
        for manifest in api("pods")["items"]:
            uid = manifest["metadata"]["uid"]
            if uid not in pods:
                pods[uid] = Pod(manifest, len(pods) + 2)
                pods[uid].start()
            if "deletionTimestamp" in manifest["metadata"]:
                pods[uid].deleted.set()
        publish_names([pod for pod in pods.values() if pod.has_network])
        time.sleep(0.5)


if __name__ == "__main__":
    main()
