"""Runs the image's root file system without a container engine (make package-check-image).

Three nodes run with the environment of the Compose file, and then with that of the StatefulSet.
Each has its own network, mount and PID namespaces, a read-only root, and the image's user and
command. This script needs root, and must be the first process in such namespaces of its own:
its mounts, network devices and child processes then end with it.
"""

import json
import os
import re
import secrets
import shutil
import signal
import subprocess
import sys
import tarfile
import time
import urllib.error
from dataclasses import dataclass, field
from pathlib import Path

import project
import yaml
from http_cluster import OPENER, USERS, request, sql, wait_for
from project import ROOT, WORK, PackagingError, run, say

MANIFESTS = ROOT / "tools/packaging/container"
FOLDER = WORK / "image-check"
HOSTS = FOLDER / "hosts"
# Reserved for documentation (RFC 5737).
SUBNET = "192.0.2"
SECRETS = {"cluster-secret": secrets.token_hex(32), "users.json": json.dumps(USERS)}


@dataclass
class Spec:
    """What a manifest defines for one container. `files` maps paths to their content."""

    host: str
    env: dict = field(default_factory=dict)
    files: dict = field(default_factory=dict)
    probe: list | None = None


def compose_specs():
    services = yaml.safe_load((MANIFESTS / "compose.yaml").read_text())["services"]
    for host, service in services.items():
        files = {f"/run/secrets/{name}": SECRETS[name] for name in service["secrets"]}
        yield Spec(host, service["environment"], files)


def pod_environment(variables, pod):
    fields, env = {"metadata.name": pod, "metadata.namespace": "default"}, {}
    for variable in variables:
        value = variable.get("value") or fields[variable["valueFrom"]["fieldRef"]["fieldPath"]]
        env[variable["name"]] = re.sub(r"\$\((\w+)\)", lambda match: env[match[1]], value)
    return env


def kubernetes_specs():
    documents = yaml.safe_load_all((MANIFESTS / "kubernetes.yaml").read_text())
    [stateful_set] = [each for each in documents if each["kind"] == "StatefulSet"]
    spec = stateful_set["spec"]
    [container] = spec["template"]["spec"]["containers"]
    [folder] = [m["mountPath"] for m in container["volumeMounts"] if m["name"] == "secrets"]
    for ordinal in range(spec["replicas"]):
        pod = f"{stateful_set['metadata']['name']}-{ordinal}"
        yield Spec(
            f"{pod}.{spec['serviceName']}.default.svc.cluster.local",
            pod_environment(container["env"], pod),
            {f"{folder}/{name}": content for name, content in SECRETS.items()},
            container["readinessProbe"]["exec"]["command"],
        )


def unpack(archive, root):
    """Extracts the image's layers into `root`, and returns its configuration."""
    root.mkdir()
    with tarfile.open(archive) as image:
        [manifest] = json.load(image.extractfile("manifest.json"))
        for layer in manifest["Layers"]:
            content = image.extractfile(layer).read()
            subprocess.run(["tar", "-x", "--numeric-owner", "-C", root], input=content, check=True)
        return json.load(image.extractfile(manifest["Config"]))["config"]


def create_network():
    """Creates a bridge, and a hosts file that this script shares with the containers."""
    for folder in [FOLDER, Path("/run/netns")]:
        folder.mkdir(parents=True, exist_ok=True)
        run("mount", "-t", "tmpfs", "tmpfs", folder)
    HOSTS.write_text("127.0.0.1 localhost\n")
    run("mount", "--bind", HOSTS, "/etc/hosts")
    run("ip", "link", "add", "bridge0", "address", "02:00:00:00:00:01", "up", "type", "bridge")
    run("ip", "address", "add", f"{SUBNET}.254/24", "dev", "bridge0")


def connect(host):
    """Creates a network namespace named `host`, with the next address on the bridge."""
    hosts = HOSTS.read_text()
    number = hosts.count("\n")
    HOSTS.write_text(f"{hosts}{SUBNET}.{number} {host}\n")
    for command in [
        f"netns add {host}",
        f"link add veth{number} up master bridge0 type veth peer name eth0 netns {host}",
        f"-n {host} address add {SUBNET}.{number}/24 dev eth0",
        f"-n {host} link set eth0 up",
        f"-n {host} link set lo up",
    ]:
        run("ip", *command.split())


class Container:
    def __init__(self, archive, spec):
        self.host, self.address, self.root = spec.host, f"{spec.host}:4001", FOLDER / spec.host
        config = unpack(archive, self.root)
        self.env = dict(entry.split("=", 1) for entry in config["Env"]) | spec.env
        self.command = config["Entrypoint"] + config["Cmd"]
        self.probe = spec.probe or config["Healthcheck"]["Test"][1:]
        user, group = config["User"].split(":")
        assert int(user) != 0, "the image runs as root"
        self.identity = [f"--setuid={user}", f"--setgid={group}"]
        self.process = None
        self._mount(spec.files, [*config["Volumes"], "/tmp"])
        connect(self.host)

    def _path(self, path):
        return self.root / path.lstrip("/")

    def _mount(self, files, writable):
        shared = ["/etc/hosts", "/dev/null", "/dev/random", "/dev/urandom"]
        for path, content in (files | dict.fromkeys(shared, "")).items():
            self._path(path).parent.mkdir(parents=True, exist_ok=True)
            self._path(path).write_text(content)
        self._path("/proc").mkdir(exist_ok=True)
        for path in ["/", "/proc", *writable]:
            run("mount", "--bind", self._path(path), self._path(path))
        for path in shared:
            run("mount", "--bind", path, self._path(path))
        run("mount", "-o", "remount,bind,ro", self.root)

    def start(self, **options):
        network = [shutil.which("nsenter"), f"--net=/run/netns/{self.host}"]
        isolate = [shutil.which("unshare"), "--pid", "--fork", "--mount-proc", "--root", self.root]
        command = [*network, *isolate, *self.identity, *self.command]
        self.process = subprocess.Popen(command, env=self.env, **options)
        return self.process

    def _pid(self):
        """The container's first process. Raises `OSError` until it exists."""
        if self.process.poll() is not None:
            raise PackagingError(f"{self.host} exited with status {self.process.returncode}")
        command = ["pgrep", "--parent", str(self.process.pid), "--exact", self.command[0]]
        if child := subprocess.run(command, capture_output=True).stdout:
            return int(child)
        raise ProcessLookupError(f"{self.host} is starting")

    def execute(self, *command):
        """Like `docker exec`."""
        pid = wait_for(f"{self.host} to start", self._pid)
        enter = [shutil.which("nsenter"), f"--target={pid}", "--net", "--mount", "--pid", "--root"]
        command = [*enter, "--wd", *self.identity, *command]
        return subprocess.run(command, env=self.env, capture_output=True, text=True, timeout=30)

    def check_health(self, expected):
        def matches():
            probe = self.execute(*self.probe)
            if (probe.returncode == 0) != expected:
                raise OSError(f"status {probe.returncode}: {probe.stdout}{probe.stderr}")
            return True

        wait_for(f"{self.host} to be {'healthy' if expected else 'unhealthy'}", matches)

    def stop(self):
        os.kill(self._pid(), signal.SIGTERM)
        assert self.process.wait(30) == 0, f"{self.host} did not stop cleanly"


def check_defaults(archive):
    say("without users, the image refuses to start")
    node = Container(archive, Spec("single"))
    _, error = node.start(stderr=subprocess.PIPE, text=True).communicate(timeout=30)
    assert node.process.returncode == 2, error
    assert "anonymous" in error, error

    say("a single node that allows anonymous clients")
    node.env["QUORUMLITE_HTTP_ALLOW_ANONYMOUS"] = "true"
    node.start()
    node.check_health(True)
    assert anonymous_status(node, "/console/") == 200
    node.stop()


def anonymous_status(node, path):
    try:
        with OPENER.open(f"http://{node.address}{path}", timeout=30) as response:
            return response.status
    except urllib.error.HTTPError as error:
        return error.code


def check_cluster(nodes):
    def all_are_voters(node):
        members = json.loads(request(node.address, "/nodes")).values()
        urls = {member.get("api_addr") for member in members if member["voter"]}
        return urls == {f"http://{each.address}" for each in nodes}

    first, *others = nodes
    # DNS learns a container's name only after it has started.
    hosts = HOSTS.read_text()
    HOSTS.write_text("")
    for node in nodes:
        node.start()
    time.sleep(2)
    HOSTS.write_text(hosts)
    for node in nodes:
        node.check_health(True)
        wait_for("three voters with their advertised URLs", all_are_voters, node)
        assert anonymous_status(node, "/status") == 401
    sql(first.address, "CREATE TABLE hosts (name TEXT)")
    for node in nodes:
        sql(node.address, ["INSERT INTO hosts VALUES (?)", node.host])
    assert request(first.address, "/db/backup").startswith(b"SQLite format 3")

    for node in others:
        node.stop()
    first.check_health(False)
    first.stop()

    count = "SELECT count(*) FROM hosts"
    for node in nodes:
        node.start()
    for node in nodes:
        node.check_health(True)
        assert sql(node.address, count) == [[3]]
    shell = first.execute("quorumlite", "shell", "--mode=list", "/data/node", count)
    assert shell.stdout.split()[-1:] == ["3"], shell
    for node in nodes:
        node.stop()


def main():
    if os.getpid() != 1:
        raise PackagingError("this needs its own namespaces: run make package-check-image")
    archive = Path(sys.argv[1])
    os.umask(0o022)
    create_network()
    check_defaults(archive)
    for name, specs in [("Compose file", compose_specs()), ("StatefulSet", kubernetes_specs())]:
        say(f"three nodes with the environment of the {name}")
        check_cluster([Container(archive, spec) for spec in specs])
    say("the image passed; no container engine or Kubernetes cluster was used")


if __name__ == "__main__":
    project.main(main)
