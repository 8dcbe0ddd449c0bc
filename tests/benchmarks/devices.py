"""Measures what dial-out replicas and absent learners cost, and checks the targets.

Run by `make bench-devices`, on Linux. Each part starts three voters, in a process each.
"""

import argparse
import contextlib
import ctypes
import re
import resource
import shutil
import signal
import tempfile
import time
from pathlib import Path
from statistics import median, quantiles

import quorumlite
from device_rig import SECRET, Network, Process, addresses, free_address, start_cluster

# The leader stops dialling absent members within this many seconds.
SETTLE = 15
# The last timer of a new replica, for its first copy, ends within this many seconds.
FIRST_COPY = 75


def field(path, name):
    return int(re.search(rf"^{name}:\s*(\d+)", path.read_text(), re.MULTILINE)[1])


def memory_kib(process):
    return field(Path(f"/proc/{process.child.pid}/status"), "RssAnon")


def wake_ups(process):
    """Count the voluntary context switches of each thread."""
    counts = {}
    for task in Path(f"/proc/{process.child.pid}/task").iterdir():
        with contextlib.suppress(OSError):
            counts[task.name] = field(task / "status", "voluntary_ctxt_switches")
    return counts


def idle_cpu(process, seconds):
    """Return the percentage of a core that an idle leader uses."""
    clock = ctypes.c_int()
    assert ctypes.CDLL(None).clock_getcpuclockid(process.child.pid, ctypes.byref(clock)) == 0
    process("node.transfer_leadership('a')")
    time.sleep(SETTLE)
    before = time.clock_gettime(clock.value)
    time.sleep(seconds)
    return (time.clock_gettime(clock.value) - before) / seconds * 100


def replica_options(server, name):
    token = server(f"node.issue_token({name!r}, rights='write')")
    join = addresses([server])
    return {"role": "learner", "join": join, "token": token, "max_log_bytes": 1 << 20}


def idle(home, servers, options):
    network = Network(incoming=True)
    member = {"listen": f"{network.address}:7000", "secret": SECRET, "join": addresses(servers)}
    devices = [Process(home / "learner", network, role="learner", **member)]
    for name in ("replica", "suspended"):
        devices.append(Process(home / name, Network(), **replica_options(servers[0], name)))
    devices[2]("node.suspend(), node.outbox.add('INSERT INTO t VALUES (0)')")
    time.sleep(FIRST_COPY)
    term = servers[0]("node.status().term")
    before = [(device.network.bytes, wake_ups(device)) for device in devices]
    time.sleep(options.idle_seconds)
    minutes, traffic, wakes = options.idle_seconds / 60, [], []
    for device, (sent, counts) in zip(devices, before, strict=True):
        traffic.append((device.network.bytes - sent) / minutes)
        wakes.append(sum(n - counts.get(t, 0) for t, n in wake_ups(device).items()) / minutes)
    assert devices[1]("node.status().connected")
    assert servers[0]("node.status().term") == term, "an election disturbed the measurement"
    for unit, (learner, replica, suspended), share in (
        ("bytes", traffic, 100),
        ("wake-ups", wakes, 20),
    ):
        text = f"{replica:.0f} {unit} a minute, and {learner:.0f} for a learner"
        yield replica * share <= learner, f"idle replica: {text}"
        yield suspended == 0, f"suspended replica: {suspended:.1f} {unit} a minute"
    for device in devices:
        device.kill()


def connected(home, servers, options):
    server = servers[0]
    settings = [replica_options(server, f"r{i}") for i in range(options.connected)]
    with contextlib.ExitStack() as stack:
        replicas = []

        def memory_after_writes():
            for size in (100, 10_000, 200_000):
                server(f"node.execute('INSERT INTO t VALUES (length(?))', [os.urandom({size})])")
                for replica in replicas:
                    replica.query("SELECT 1", consistency="linearizable")
            time.sleep(SETTLE)
            return memory_kib(server)

        before = memory_after_writes()
        for i, own in enumerate(settings):
            replicas.append(stack.enter_context(quorumlite.open(home / f"r{i}", timeout=60, **own)))
        each = (memory_after_writes() - before) / len(replicas)
        assert all(replica.status().connected for replica in replicas)
        yield each < 256, f"{len(replicas)} connected replicas: {each:.0f} KiB each on their server"


def stalled(home, servers, options):
    server = servers[0]
    replica = Process(home / "replica", **replica_options(server, "replica"))
    write = "node.execute('REPLACE INTO t(rowid, v) VALUES (1, ?)', [os.urandom(20_000)])"
    timed = f"-time.perf_counter() + ({write}, time.perf_counter())[1]"
    writes = f"[1000 * ({timed}) for _ in range({options.writes})]"
    with_it, without = [], []
    for _ in range(5):
        replica("node.query('SELECT 1', consistency='linearizable')")
        replica.child.send_signal(signal.SIGSTOP)
        with_it += server(writes)
        replica.kill()
        without += server(writes)
        replica.start()
    replica.kill()
    ours, base = ((median(times), quantiles(times, n=100)[98]) for times in (with_it, without))
    text = "commit p50 / p99 of {:.2f} / {:.2f} ms, and {:.2f} / {:.2f} ms without it"
    passed = ours[0] <= 1.15 * base[0] and ours[1] <= 2 * base[1]
    yield passed, "stalled replica: " + text.format(*ours, *base)


def absent(home, servers, options):
    server = servers[0]
    before = idle_cpu(server, options.seconds)
    for i in range(options.absent):
        with quorumlite.open(home / "replica", **replica_options(server, f"r{i}")) as replica:
            replica.outbox.add("INSERT INTO t VALUES (?)", [i])
            replica.outbox.flush()
        shutil.rmtree(home / "replica")
    after = idle_cpu(server, options.seconds)
    text = f"the leader uses {after:.2f} % of a core, and {before:.2f} % without them"
    yield after <= before + 0.1, f"{options.absent} absent replicas: {text}"


def learners(home, servers, options):
    server = servers[0]
    before = idle_cpu(server, options.seconds)
    own = {"role": "learner", "secret": SECRET, "join": addresses(servers), "timeout": 60}
    for i in range(options.learners):
        shutil.rmtree(home / "learner", ignore_errors=True)
        own |= {"node_id": f"l{i}", "listen": free_address(), "max_log_bytes": 1 << 20}
        quorumlite.open(home / "learner", **own).close()
    server("node.execute('INSERT INTO t VALUES (0)')")
    after = idle_cpu(server, options.seconds)
    text = f"the leader uses {after:.2f} % of a core, and {before:.2f} % without them"
    yield after < 1, f"{options.learners} absent learners: {text}"
    begun = time.monotonic()
    with quorumlite.open(home / "learner", **own) as learner:
        learner.query("SELECT 1", consistency="linearizable")
        took = time.monotonic() - begun
    yield took < 2, f"a returning learner opens and catches up in {took:.2f} s"


def main():
    parts = {part.__name__: part for part in (idle, connected, stalled, absent, learners)}
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--only", nargs="+", choices=parts, default=parts)
    parser.add_argument("--idle-seconds", type=float, default=180, help="for traffic and wake-ups")
    parser.add_argument("--seconds", type=float, default=30, help="for each CPU measurement")
    parser.add_argument("--connected", type=int, default=200)
    parser.add_argument("--writes", type=int, default=500, help="in each of ten rounds")
    parser.add_argument("--absent", type=int, default=1000)
    parser.add_argument("--learners", type=int, default=50)
    parser.add_argument("--dir", type=Path, help="a directory on the disk to measure")
    options = parser.parse_args()
    most = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
    resource.setrlimit(resource.RLIMIT_NOFILE, (most, most))
    failed = False
    for name in options.only:
        with tempfile.TemporaryDirectory(prefix="devices-", dir=options.dir) as home:
            servers = start_cluster(Path(home), max_log_bytes=8 << 20)
            for passed, text in parts[name](Path(home), servers, options):
                print(f"{'pass' if passed else 'fail'}: {text}", flush=True)
                failed |= not passed
            for server in servers:
                server.kill()
    raise SystemExit(failed)


if __name__ == "__main__":
    main()
