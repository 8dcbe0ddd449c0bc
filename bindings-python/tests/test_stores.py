"""Automatic backups to an S3 server, and disaster recovery."""

import asyncio
import contextlib
import http.client
import http.server
import json
import os
import shutil
import subprocess
import sys
import threading
import time
from collections.abc import Callable, Iterator
from datetime import UTC, datetime
from pathlib import Path
from typing import Any

import pytest
import quorumlite
from conftest import HANG, find_free_port, until
from problems import problem
from quorumlite import Backups, Restore, aio

KEY = "a key that nobody guesses"

# After the three requests that make a user it checks signatures. It evaluates what it is told.
SERVER = """
import json, logging, os, sys
os.environ["INITIAL_NO_AUTH_ACTION_COUNT"] = "3"
import boto3
from moto.s3.models import s3_backends
from moto.server import ThreadedMotoServer

logging.disable(logging.CRITICAL)
ThreadedMotoServer("127.0.0.1", int(sys.argv[1]), verbose=False).start()
endpoint = f"http://127.0.0.1:{sys.argv[1]}"
iam = boto3.Session("a", "b", region_name="us-east-1").client("iam", endpoint_url=endpoint)
iam.create_user(UserName="me")
everything = {"Effect": "Allow", "Action": "*", "Resource": "*"}
policy = json.dumps({"Version": "2012-10-17", "Statement": [everything]})
iam.put_user_policy(UserName="me", PolicyName="all", PolicyDocument=policy)
key = iam.create_access_key(UserName="me")["AccessKey"]
options = {"access_key_id": key["AccessKeyId"], "secret_access_key": key["SecretAccessKey"]}
s3 = s3_backends["123456789012"]["aws"]
print(json.dumps(options | {"endpoint": endpoint}), flush=True)
for line in sys.stdin:
    print(json.dumps(eval(line), default=str), flush=True)
"""

MEMBER = """
import json, sys, quorumlite
from quorumlite import Backups
node = eval(sys.argv[1])
print("null", flush=True)
for line in sys.stdin:
    print(json.dumps(eval(line), default=str), flush=True)
"""


class Child:
    """A process that answers each line with one of JSON."""

    def __init__(self, stack: contextlib.ExitStack, script: str, argument: object) -> None:
        command = [sys.executable, "-c", script, str(argument)]
        pipe = subprocess.PIPE
        self.process = stack.enter_context(
            subprocess.Popen(command, stdin=pipe, stdout=pipe, text=True)
        )
        stack.callback(self.process.kill)
        self.first = self.answer()

    def answer(self) -> Any:
        assert self.process.stdout
        return json.loads(self.process.stdout.readline())

    def ask(self, line: str) -> Any:
        print(line, file=self.process.stdin, flush=True)
        return self.answer()


@pytest.fixture(scope="module")
def s3() -> Iterator[Child]:
    with contextlib.ExitStack() as stack:
        yield Child(stack, SERVER, find_free_port())


@pytest.mark.slow
def test_point_in_time_recovery_of_a_lost_cluster(s3: Child, tmp_path: Path) -> None:
    s3.ask("s3.create_bucket('lost', 'us-east-1')")
    store: dict[str, Any] = {"url": "s3://lost/app", "options": s3.first, "key": KEY}
    addresses = [f"127.0.0.1:{find_free_port()}" for _ in range(3)]
    places: list[dict[str, Any]] = [
        {"dir": str(tmp_path / f"n{i}"), "listen": address, "join": addresses[: min(i, 1)]}
        | {"timeout": HANG}
        for i, address in enumerate(addresses)
    ]
    # So large that the first full backup goes in parts.
    with quorumlite.open(places[0]["dir"], timeout=HANG) as node:
        node.execute("CREATE TABLE large AS SELECT ? AS bytes", [os.urandom(6 << 20)])
        node.execute("CREATE TABLE orders(id INTEGER PRIMARY KEY, token DEFAULT (random()))")

    with contextlib.ExitStack() as stack:
        backups = f"Backups(**{store}, continuous=0.05)"
        members = [
            Child(stack, MEMBER, f"quorumlite.open(**{place}, backups={backups})")
            for place in places
        ]

        def backed_up() -> None:
            index = members[1].ask("node.status().applied_index")
            until(lambda: any(m.ask("node.status().backup_index") >= index for m in members))

        backed_up()
        for _ in range(5):
            members[1].ask("node.execute('INSERT INTO orders DEFAULT VALUES')")
        members[1].ask("node.query('SELECT 1')")
        before = members[1].ask("node.content_hash().hash")
        second = datetime.fromtimestamp(int(time.time()) + 1, UTC)
        until(lambda: datetime.now(UTC) > second)
        members[1].ask("node.execute('DELETE FROM orders')")
        members[1].ask("node.query('SELECT 1')")
        backed_up()
    # All were killed, and now their disks are gone.
    for place in places:
        shutil.rmtree(place["dir"])

    with quorumlite.open(":memory:", restore=Restore(**store), timeout=HANG) as latest:
        assert latest.query("SELECT count(*) FROM orders")[0][0] == 0
    with contextlib.ExitStack() as stack:
        first = quorumlite.open(**places[0], restore=Restore(**store, to_time=second))
        nodes = [stack.enter_context(first)]
        nodes += [stack.enter_context(quorumlite.open(**place)) for place in places[1:]]
        for node in nodes:
            assert node.query("SELECT count(*) FROM orders", consistency="linearizable")[0][0] == 5
            assert node.content_hash().hash == before
        nodes[2].execute("INSERT INTO orders DEFAULT VALUES")


def test_wrong_credentials_are_reported_and_not_repeated(s3: Child) -> None:
    s3.ask("s3.create_bucket('guarded', 'us-east-1')")
    options = s3.first | {"secret_access_key": "not the right one"}
    backups = Backups("s3://guarded", options=options)
    with quorumlite.open(":memory:", backups=backups) as node:
        until(lambda: problem(node.status(), "BACKUPS_FAILING"))
        error = str(problem(node.status(), "BACKUPS_FAILING"))
        node.execute("CREATE TABLE t(a)")
    assert error.startswith("FORBIDDEN_CREDENTIALS: s3://guarded")
    assert "SignatureDoesNotMatch" in error
    assert "the right one" not in error + repr(backups)
    with pytest.raises(quorumlite.ForbiddenError, match="check the credentials"):
        quorumlite.open(":memory:", restore=Restore("s3://guarded", options=options, or_empty=True))


def test_waits_for_a_missing_bucket(s3: Child) -> None:
    backups = Backups("s3://late", options=s3.first, interval=0.01, keep=1)
    with quorumlite.open(":memory:", backups=backups) as node:
        until(lambda: problem(node.status(), "BACKUPS_FAILING"))
        assert "NoSuchBucket" in str(problem(node.status(), "BACKUPS_FAILING"))
        s3.ask("s3.create_bucket('late', 'us-east-1')")
        until(lambda: node.status().backup_index)
        (first,) = s3.ask("list(s3.get_bucket('late').keys)")
        node.execute("CREATE TABLE t(a)")
        until(lambda: first not in s3.ask("list(s3.get_bucket('late').keys)"))
        until(lambda: problem(node.status(), "BACKUPS_FAILING") is None)


@contextlib.contextmanager
def between(endpoint: str, change: Callable[[str, bytes], bytes]) -> Iterator[str]:
    """Give an endpoint for reading, whose answers are changed; one that gets shorter breaks off."""

    class Handler(http.server.BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            with contextlib.closing(http.client.HTTPConnection(endpoint.split("/")[-1])) as store:
                store.request(self.command, self.path, headers=dict(self.headers))
                answer = store.getresponse()
                body = answer.read()
            changed = change(self.path, body)
            with contextlib.suppress(OSError):
                self.send_response_only(200 if changed.startswith(b"<html>") else answer.status)
                for name, value in answer.getheaders():
                    if name.lower() != "content-length":
                        self.send_header(name, value)
                self.send_header("Content-Length", str(max(len(body), len(changed))))
                self.end_headers()
                self.wfile.write(changed)

        def do_HEAD(self) -> None:
            self.do_GET()

    with http.server.ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        threading.Thread(target=server.serve_forever, args=[0.01]).start()
        try:
            yield f"http://127.0.0.1:{server.server_port}"
        finally:
            server.shutdown()


def test_restore_survives_network_failures(s3: Child) -> None:
    s3.ask("s3.create_bucket('far', 'us-east-1')")
    with quorumlite.open(":memory:", backups=Backups("s3://far/app", options=s3.first)) as node:
        until(lambda: node.status().backup_index)
        node.execute("CREATE TABLE t AS SELECT random()")
        content, cluster = node.content_hash(), node.status().cluster_id
        until(lambda: node.status().backup_index >= content.index)
    # The library cannot list such names.
    for name in ["photos//a", "/a", "Icon\t", f"{cluster}//a", f"{cluster}/a\t.qlb"]:
        s3.ask(f"s3.put_object('far', {'app/' + name!r}, b'') and None")
    # More often than one request is repeated.
    breaks = iter(range(6))

    def change(path: str, body: bytes) -> bytes:
        return body[:-1] if "base-" in path and next(breaks, None) is not None else body

    with between(s3.first["endpoint"], change) as endpoint:
        # The folder of the cluster will do for the prefix.
        for url in ["s3://far/app", f"s3://far/app/{cluster}"]:
            restore = Restore(url, options=s3.first | {"endpoint": endpoint})
            with quorumlite.open(":memory:", restore=restore, timeout=HANG) as again:
                assert again.content_hash().hash == content.hash
    assert next(breaks, None) is None


def test_a_web_page_is_not_an_empty_store(s3: Child) -> None:
    with between(s3.first["endpoint"], lambda _, body: b"<html></html>".ljust(len(body))) as page:
        restore = Restore("s3://any/app", options=s3.first | {"endpoint": page}, or_empty=True)
        with pytest.raises(quorumlite.UnavailableError, match="like an object store"):
            quorumlite.open(":memory:", restore=restore)


def test_options_are_checked(tmp_path: Path) -> None:
    wrong: list[dict[str, Any]] = [
        {"backups": "s3://bucket"},
        {"restore": Backups(tmp_path)},
        {"backups": Backups(tmp_path, options={"timeout": 5})},  # type: ignore[dict-item]
        {"restore": Restore(tmp_path, to_index=-1)},
    ]
    for options in wrong:
        with pytest.raises(TypeError):
            quorumlite.open(":memory:", **options)
    with pytest.raises(ValueError, match="time zone"):
        quorumlite.open(":memory:", restore=Restore(tmp_path, to_time=datetime.now()))

    async def both() -> None:
        restore = Restore(tmp_path, or_empty=True)
        async with aio.open(":memory:", backups=Backups(tmp_path), restore=restore) as node:
            while not (await node.status()).backup_index:
                await asyncio.sleep(0.01)

    asyncio.run(asyncio.wait_for(both(), HANG))


def test_a_restored_cluster_has_no_locks(tmp_path: Path) -> None:
    url = str(tmp_path / "store")
    backups = quorumlite.Backups(url, continuous=0.01)
    with quorumlite.open(":memory:", backups=backups) as node, node.lock("x", ttl=600) as lock:
        until(lambda: node.status().backup_index >= lock.token)
        with quorumlite.open(":memory:", restore=quorumlite.Restore(url)) as restored:
            assert restored.lock_holder("x") is None
            with pytest.raises(quorumlite.ConflictError):
                restored.execute(lock.guard)


@pytest.mark.parametrize("url", ["s3:/bucket/app", "gs:bucket", "~/backups"])
def test_a_mistyped_store_url_is_not_a_folder(url: str) -> None:
    with pytest.raises(quorumlite.ConfigError, match="s3://bucket/prefix"):
        quorumlite.open(":memory:", backups=quorumlite.Backups(url))


def test_a_backup_does_not_wait_for_a_transaction(tmp_path: Path) -> None:
    with quorumlite.open(":memory:") as node:
        node.execute("CREATE TABLE t(a)")
        with node.transaction(mode="immediate") as transaction:
            transaction.execute("INSERT INTO t VALUES (1)")
            node.backup(tmp_path / "copy.db")
        node.load(tmp_path / "copy.db")
        assert not node.query("SELECT * FROM t")
        link = tmp_path / "out"
        link.symlink_to("/dev/null")
        with pytest.raises(quorumlite.ConfigError, match="not a regular file"):
            node.backup(link, overwrite=True)
