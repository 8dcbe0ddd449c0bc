"""A dial-out replica behind a firewall, with a round trip of 300 ms and 5 % packet loss.

test_bad_network.py runs this in a network namespace. The argument is an empty directory.
"""

import itertools
import socket
import sys
import time
from pathlib import Path

from device_rig import Network, Process, addresses, start_cluster

NUMBERS = "[row[0] for row in node.query('SELECT v FROM t ORDER BY rowid', consistency='session')]"


def main(home: Path) -> None:
    servers = start_cluster(home)
    server = servers[0]
    server("node.execute('CREATE TABLE filler(id INTEGER PRIMARY KEY, v)')")
    network = Network(round_trip=0.3, loss=0.05)
    token = server("node.issue_token('phone', rights='write')")
    begun = time.monotonic()
    phone = Process(home / "phone", network, role="learner", join=addresses(servers), token=token)
    numbers, written = itertools.count(), []

    def write(method: str = "outbox.add", times: int = 5) -> None:
        for number in itertools.islice(numbers, times):
            phone(f"node.{method}('INSERT INTO t VALUES ({number})')")
            written.append(number)

    def check(step: str) -> None:
        phone.until("not node.outbox.pending()")
        assert phone("node.outbox.rejected()") == []
        assert phone(NUMBERS) == written
        print(f"{time.monotonic() - begun:5.1f} s: {step}", flush=True)

    write("execute", 3)
    write()
    check("direct and queued writes")

    network.is_cut = True
    write()
    phone.kill()
    phone.start()
    assert phone(NUMBERS) == written, "it does not read its pending writes"
    assert phone("node.status().connected, len(node.outbox.pending())") == [False, 5]
    network.is_cut = False
    check("a restart while the link is cut")

    for delay in (0.1, 0.25, 0.4):
        write()
        time.sleep(delay)
        phone.kill()
        phone.start()
        check(f"a kill {delay} s after a write")

    write()
    time.sleep(0.1)
    network.is_cut = True
    time.sleep(8)
    network.is_cut = False
    check("a cut before the acknowledgement")

    network.change_address()
    write()
    check("a new address")

    for member in servers:
        write()
        member.kill()
        write()
        check(f"the loss of member {member.options['node_id']}")
        member.start()

    phone("node.suspend()")
    index = phone("node.status().last_log_index")
    write()
    for row in range(100):
        server(f"node.execute('REPLACE INTO filler VALUES ({row % 10}, ?)', [os.urandom(30_000)])")
    for member in servers:
        member.until(f"node.status().purged_index > {index}")
    before = network.bytes
    phone("node.resume()")
    deadline = time.monotonic() + 120
    while network.bytes < before + 100_000:
        assert time.monotonic() < deadline, "no pages are sent"
        time.sleep(0.05)
    phone.kill()
    phone.start()
    check("a kill during a transfer of pages")

    for member in servers:
        member.until(f"node.content_hash().hash == {phone('node.content_hash().hash')!r}")
    assert network.lost > 0
    assert network.blocked == 0, "a member has dialled the replica"
    with socket.socket() as probe:
        probe.settimeout(1)
        probe.connect_ex((network.address, 7001))
    assert network.blocked > 0, "the firewall does not work"


if __name__ == "__main__":
    main(Path(sys.argv[1]))
