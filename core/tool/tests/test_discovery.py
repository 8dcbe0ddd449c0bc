"""Identical machines form one cluster through real DNS, Consul and etcd servers."""

import contextlib
import json
import os
import shutil
import signal
import socket
import subprocess
import sys
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import pytest
from authority import Authority
from harness import HANG, find_free_port
from machines import HTTP, TOOL, eventually
from skips import require_root, skip_without

pytestmark = [
    pytest.mark.slow,
    pytest.mark.skipif(sys.platform != "linux", reason="it needs several loopback addresses"),
]

NAME_SERVER = "127.0.77.53"
SERVICE = "_quorumlite._tcp.db.test"
APPLICATION = """
import signal, sqlite3
sqlite3.connect("app.db").execute("CREATE TABLE IF NOT EXISTS t(v)")
print("the application runs", flush=True)
signal.pause()
"""


class Site:
    """Starts processes in one folder, and kills them at the end of the test."""

    def __init__(self, folder: Path) -> None:
        self.folder = folder
        self.port = find_free_port()
        self.variables = {"QUORUMLITE_SECRET": "a secret for tests"}
        # A command that starts the nodes, for example with another name server.
        self.launcher: list[str] = []
        self.processes: dict[str, subprocess.Popen[bytes]] = {}

    def spawn(self, name: str, *command: str, **variables: str) -> None:
        (self.folder / name).mkdir(exist_ok=True)
        with open(self.folder / name / "output", "wb") as output:
            self.processes[name] = subprocess.Popen(
                command,
                cwd=self.folder / name,
                env=os.environ | self.variables | variables,
                stdout=output,
                stderr=output,
                start_new_session=True,
            )

    def kill(self, name: str) -> None:
        process = self.processes.pop(name)
        with contextlib.suppress(ProcessLookupError):
            os.killpg(process.pid, signal.SIGKILL)
        process.wait()
        print(f"--- {name}\n{self.output(name)[-3000:]}")

    def output(self, name: str) -> str:
        return (self.folder / name / "output").read_text()

    def address(self, number: int) -> str:
        return f"127.0.77.{number}:{self.port}"

    def start(self, *numbers: int, command: tuple[str, ...] = (), **options: object) -> None:
        """Start machines that differ only in their addresses."""
        variables = {f"QUORUMLITE_{name.upper()}": str(value) for name, value in options.items()}
        arguments = command or ("serve", "app.db.quorumlite")
        for number in numbers:
            variables["QUORUMLITE_LISTEN"] = self.address(number)
            self.spawn(f"n{number}", *self.launcher, *TOOL, *arguments, **variables)

    def wait_for(self, number: int, text: str) -> None:
        eventually(lambda: text in self.output(f"n{number}"))

    def wipe(self, *numbers: int) -> None:
        for number in numbers:
            self.kill(f"n{number}")
            shutil.rmtree(self.folder / f"n{number}")

    def status(self, number: int) -> Any:
        directory = self.folder / f"n{number}" / "app.db.quorumlite"
        command = [*TOOL, "status", "--json", str(directory)]
        return json.loads(subprocess.check_output(command, timeout=HANG))

    def cluster_of(self, *numbers: int) -> str:
        """Wait until these machines are ready, and return the ID that they must share."""
        for number in numbers:
            self.wait_for(number, " is ready at ")
        (cluster_id,) = {self.status(number)["cluster_id"] for number in numbers}
        return str(cluster_id)


@pytest.fixture
def site(tmp_path: Path) -> Iterator[Site]:
    site = Site(tmp_path)
    yield site
    for name in list(site.processes):
        site.kill(name)


def program(name: str) -> str:
    return shutil.which(name, path=f"{os.environ['PATH']}:/usr/sbin") or skip_without(name)


@pytest.fixture
def publish(site: Site) -> Callable[[dict[str, list[int]]], None]:
    """A function that sets the machines behind each name. `SERVICE` has those of db.test."""
    require_root()
    dnsmasq = program("dnsmasq")
    resolver = site.folder / "resolv.conf"
    resolver.write_text(f"nameserver {NAME_SERVER}\n")
    script = f'mount --bind {resolver} /etc/resolv.conf && exec "$@"'
    site.launcher = ["unshare", "--mount", "sh", "-c", script, "sh"]

    def publish(names: dict[str, list[int]]) -> None:
        if "dns" in site.processes:
            site.kill("dns")
        flags = ["--no-daemon", "--conf-file=/dev/null", "--no-resolv", "--no-hosts"]
        flags += ["--bind-interfaces", f"--listen-address={NAME_SERVER}", "--local=/test/"]
        for name, numbers in names.items():
            flags += [f"--host-record={name},127.0.77.{number}" for number in numbers]
        for number in names.get("db.test", []):
            flags.append(f"--host-record=n{number}.test,127.0.77.{number}")
            flags.append(f"--srv-host={SERVICE},n{number}.test,{site.port}")
        site.spawn("dns", dnsmasq, *flags)
        eventually(lambda: "started" in site.output("dns"))

    return publish


@pytest.mark.parametrize("record", ["A", "SRV"])
def test_the_machines_behind_a_name_form_one_cluster(site: Site, publish: Any, record: str) -> None:
    options = {"peers": SERVICE if record == "SRV" else f"db.test:{site.port}"}
    options["bootstrap_expect"] = "3"
    publish({"db.test": [1, 2]})
    site.start(1, 2, 3, **options)
    site.wait_for(1, "bootstrap_expect is 3, but peers resolves to")
    publish({"db.test": [1, 2, 3]})
    cluster_id = site.cluster_of(1, 2, 3)
    assert site.status(1)["failures_tolerated"] == 1

    publish({"db.test": [1, 2, 3, 4]})
    site.start(4, **options)
    assert site.cluster_of(4) == cluster_id

    # The one machine that still has the data is down.
    site.wipe(1, 2, 3)
    site.kill("n4")
    site.start(1, 2, 3, **options)
    site.wait_for(1, "waiting for the peers")
    assert not any(" is ready" in site.output(f"n{number}") for number in (1, 2, 3))


def test_a_cluster_of_names_fails_over_with_a_silent_name_server(site: Site, publish: Any) -> None:
    publish({"db.test": [1, 2, 3]})
    names = {number: f"n{number}.test:{site.port}" for number in (1, 2, 3)}
    with socket.socket(type=socket.SOCK_DGRAM) as silent:
        silent.bind(("127.0.77.54", 53))
        servers = f"nameserver 127.0.77.54\nnameserver {NAME_SERVER}\n"
        (site.folder / "resolv.conf").write_text(servers)
        for number, name in names.items():
            peers = ",".join(names.values())
            site.start(number, node_id=number, advertise=name, peers=peers, start_timeout=HANG)
        site.cluster_of(*names)
        old = site.status(1)["leader_id"]
        site.kill(f"n{old}")
        survivor = min(names.keys() - {int(old)})
        eventually(lambda: site.status(survivor)["leader_id"] not in (None, old))


def test_run_says_what_it_is_waiting_for(site: Site, publish: Any) -> None:
    publish({"db.test": [1, 2]})
    command = ("run", "--database", "app.db", "--", "true")
    site.start(1, command=command, peers=f"db.test:{site.port}", bootstrap_expect=3)
    site.wait_for(1, "bootstrap_expect is 3, but peers resolves to")


def test_a_machine_does_not_change_over_to_another_set(site: Site, publish: Any) -> None:
    """The others of its first set may be forming a cluster that counts on it."""

    def start(number: int, name: str) -> None:
        site.start(number, peers=f"{name}.test:{site.port}", bootstrap_expect=2)

    publish({"first.test": [1, 2], "second.test": [2, 9]})
    start(2, "second")
    start(1, "first")
    site.wait_for(1, "has not discovered the same nodes")
    publish({"first.test": [1, 3], "second.test": [2, 9]})
    start(3, "first")
    site.wait_for(3, "has not discovered the same nodes")
    assert " is ready" not in site.output("n1")


def answers(url: str, text: str) -> bool:
    with contextlib.suppress(OSError), HTTP.open(url, timeout=HANG) as response:
        return text in response.read().decode()
    return False


def start_consul(site: Site) -> str:
    port = find_free_port()
    ports = {"http": port, "server": find_free_port(), "serf_lan": find_free_port()}
    ports |= {"dns": -1, "grpc": -1, "serf_wan": -1}
    tokens = {"master": "the-token"}
    acl = {"enabled": True, "default_policy": "deny", "tokens": tokens}
    config = site.folder / "consul.json"
    config.write_text(json.dumps({"ports": ports, "acl": acl}))
    site.spawn("registry", program("consul"), "agent", "-dev", f"-config-file={config}")
    eventually(lambda: answers(f"http://127.0.0.1:{port}/v1/status/leader", "127.0.0.1"))
    site.variables["CONSUL_HTTP_TOKEN"] = "the-token"
    return f"consul://127.0.0.1:{port}/apps/shop"


def etcdctl() -> str:
    return str(Path(program("etcd")).resolve().with_name("etcdctl"))


def start_etcd(site: Site) -> str:
    port = find_free_port()
    url = f"http://127.0.0.1:{port}"
    flags = [f"--listen-client-urls={url}", f"--advertise-client-urls={url}"]
    flags.append(f"--listen-peer-urls=http://127.0.0.1:{find_free_port()}")
    site.spawn("registry", program("etcd"), *flags)
    eventually(lambda: answers(f"{url}/health", "true"))
    for arguments in "user add root:the-password", "user grant-role root root", "auth enable":
        subprocess.run(
            [etcdctl(), f"--endpoints={url}", *arguments.split()], check=True, timeout=HANG
        )
    site.variables["ETCDCTL_USER"] = "root:the-password"
    # Nothing listens at the first address.
    return f"etcd://127.0.0.1:{find_free_port()},127.0.0.1:{port}/apps/shop"


def read_key(site: Site, key: str) -> Any:
    """Read the key with the registry's own tool."""
    scheme, _, servers, name = key.split("/", 3)
    server = servers.split(",")[-1]
    if scheme == "consul:":
        command = [program("consul"), "kv", "get", f"-http-addr={server}", name]
    else:
        command = [etcdctl(), f"--endpoints={server}", "get", "--print-value-only", name]
    environment = os.environ | site.variables
    return json.loads(subprocess.check_output(command, env=environment, timeout=HANG))


@pytest.fixture(params=[start_consul, start_etcd], ids=["consul", "etcd"])
def key(site: Site, request: pytest.FixtureRequest) -> str:
    return str(request.param(site))


def test_more_machines_than_expected_form_one_cluster(site: Site, key: str) -> None:
    site.start(1, 2, 3, 4, 5, 6, discovery=key, bootstrap_expect=3)
    site.cluster_of(1, 2, 3, 4, 5, 6)


def test_the_key_follows_the_members(site: Site, key: str) -> None:
    options = {"discovery": key, "bootstrap_expect": 2}
    site.start(1, **options)
    site.wait_for(1, f"1 of 2 nodes have started: {site.address(1)}")
    site.start(2, **options)
    cluster_id = site.cluster_of(1, 2)
    site.start(3, discovery=key)
    assert site.cluster_of(3) == cluster_id

    eventually(lambda: site.address(3) in read_key(site, key)["members"])

    # The first machines lose their disks, and the third is down.
    site.wipe(1, 2)
    site.kill("n3")
    site.start(1, 2, start_timeout=2, **options)
    for number in 1, 2:
        site.wait_for(number, "delete that key to form a new cluster")


def test_members_restart_without_the_registry(site: Site, key: str) -> None:
    command = ("run", "--database", "app.db", "--", sys.executable, "-c", APPLICATION)
    names = ["n1", "n2", "n3"]

    def run_application() -> None:
        site.start(1, 2, 3, command=command, discovery=key, bootstrap_expect=3)
        eventually(lambda: any("the application runs" in site.output(name) for name in names))

    run_application()
    for name in "registry", *names:
        site.kill(name)
    run_application()
    site.wait_for(1, "new machines may not find this cluster")


def test_the_members_find_each_other_after_all_have_moved(site: Site, key: str) -> None:
    site.start(1, 2, 3, discovery=key, bootstrap_expect=3)
    cluster_id = site.cluster_of(1, 2, 3)
    for number in 1, 2, 3:
        site.kill(f"n{number}")
    site.port = find_free_port()
    site.start(1, 2, 3, discovery=key, bootstrap_expect=3)
    assert site.cluster_of(1, 2, 3) == cluster_id
    moved = {site.address(number) for number in (1, 2, 3)}
    eventually(lambda: set(read_key(site, key)["members"]) == moved)


def test_a_short_command_gets_no_vote(site: Site, key: str) -> None:
    once = ("run", "--database", "app.db", "--once", "--", "true")
    site.start(9, command=once, discovery=key, bootstrap_expect=2)
    site.wait_for(9, "it has no cluster")
    site.start(1, 2, discovery=key, bootstrap_expect=2)
    site.cluster_of(1, 2)
    assert site.processes["n9"].wait(HANG) == 0
    roles = {member["address"]: member["role"] for member in site.status(1)["members"]}
    assert roles[site.address(9)] == "learner"


def test_the_first_node_does_not_carry_on_alone_without_the_registry(site: Site, key: str) -> None:
    site.start(2, discovery=key, bootstrap_expect=2)
    site.wait_for(2, "1 of 2 nodes have started")
    site.kill("n2")
    site.start(1, discovery=key, bootstrap_expect=2, start_timeout=1)
    site.processes["n1"].wait(HANG)
    # The directory is now like one that has crashed just after creating the cluster.
    site.start(1)
    site.cluster_of(1)
    for name in "n1", "registry":
        site.kill(name)
    site.start(1, discovery=key, bootstrap_expect=2, timeout=1)
    site.wait_for(1, "a majority has not joined yet")


def make_standalone(site: Site, number: int) -> str:
    """Give a machine a database of its own, and return its cluster ID."""
    directory = site.folder / f"n{number}" / "app.db.quorumlite"
    subprocess.run([*TOOL, "shell", str(directory), "CREATE TABLE t(v)"], check=True, timeout=HANG)
    return str(site.status(number)["cluster_id"])


def test_waiting_machines_join_an_existing_database(site: Site, key: str) -> None:
    cluster_id = make_standalone(site, 1)
    site.start(2, 3, discovery=key, bootstrap_expect=3)
    site.wait_for(2, "2 of 3 nodes have started")
    site.start(1, discovery=key, bootstrap_expect=3)
    assert site.cluster_of(1, 2, 3) == cluster_id


def test_an_existing_database_does_not_start_beside_another_cluster(site: Site, key: str) -> None:
    make_standalone(site, 1)
    options = {"discovery": key, "bootstrap_expect": 2}
    site.start(2, **options)
    site.wait_for(2, "1 of 2 nodes have started")
    # The initial nodes become complete, but cannot form their cluster yet.
    site.kill("n2")
    site.start(3, **options)
    eventually(lambda: len(read_key(site, key)["initial"]) == 2)
    site.start(1, **options)
    site.wait_for(1, "are forming a cluster without this machine")
    assert site.processes["n1"].wait(HANG) == 2

    site.start(2, **options)
    site.cluster_of(2, 3)
    site.kill("n2")
    site.kill("n3")
    site.start(1, **options)
    site.wait_for(1, "belongs to another cluster")
    assert site.processes["n1"].wait(HANG) == 2


def test_a_machine_without_credentials_says_so(site: Site, key: str) -> None:
    site.variables = {}
    site.start(1, discovery=key.replace("apps", "other"), bootstrap_expect=3, start_timeout=1)
    assert site.processes["n1"].wait(HANG) == 3
    reason = "it answered 403" if key.startswith("consul") else "user name is empty"
    assert reason in site.output("n1")


def test_a_registry_on_loopback_bypasses_the_proxy(site: Site, key: str) -> None:
    with socket.create_server(("127.0.0.1", 0)) as proxy:
        url = f"http://127.0.0.1:{proxy.getsockname()[1]}"
        site.variables |= {"HTTP_PROXY": url, "ALL_PROXY": url, "NO_PROXY": "", "no_proxy": ""}
        site.start(1, 2, discovery=key, bootstrap_expect=2)
        site.cluster_of(1, 2)
        proxy.setblocking(False)
        with pytest.raises(BlockingIOError):
            proxy.accept()


def test_etcd_without_authentication_ignores_the_user(site: Site) -> None:
    key = start_etcd(site)
    disable = [etcdctl(), f"--endpoints={key.split('/')[2].split(',')[-1]}", "auth", "disable"]
    subprocess.run(disable, env=os.environ | site.variables, check=True, timeout=HANG)
    site.start(1, 2, discovery=key, bootstrap_expect=2)
    site.cluster_of(1, 2)


@pytest.mark.parametrize("user", ["", "root:"])
def test_etcd_takes_the_user_from_a_client_certificate(site: Site, user: str) -> None:
    authority = Authority(site.folder)
    server = f"127.0.0.1:{find_free_port()}"
    cert, key = authority.issue("etcd", days=90)
    flags = [f"--listen-client-urls=https://{server}", f"--advertise-client-urls=https://{server}"]
    flags += [f"--listen-peer-urls=http://127.0.0.1:{find_free_port()}", "--client-cert-auth"]
    flags += [f"--trusted-ca-file={authority.ca}", f"--cert-file={cert}", f"--key-file={key}"]
    site.spawn("registry", program("etcd"), *flags)
    cert, key = authority.issue("root", days=90)
    site.variables |= {"ETCDCTL_CACERT": authority.ca, "ETCDCTL_CERT": cert, "ETCDCTL_KEY": key}

    def succeeds(arguments: str) -> bool:
        command = [etcdctl(), f"--endpoints=https://{server}", *arguments.split()]
        environment = os.environ | site.variables
        return subprocess.run(command, env=environment, check=False, timeout=HANG).returncode == 0

    eventually(lambda: succeeds("endpoint health"))
    for arguments in "user add root:unused", "user grant-role root root", "auth enable":
        assert succeeds(arguments)
    site.variables["ETCDCTL_USER"] = user
    assert succeeds("get apps/shop")
    site.start(1, 2, discovery=f"etcd+https://{server}/apps/shop", bootstrap_expect=2)
    site.cluster_of(1, 2)
