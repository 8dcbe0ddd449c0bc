"""Backups to an S3 server that refuses, archives and delays as the real service can."""

import contextlib
import http.client
import http.server
import os
import threading
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field
from pathlib import Path

import pytest
import quorumlite
from conftest import HANG, find_free_port, until
from problems import problem
from quorumlite import Backups, Restore
from test_stores import SERVER, Child


@dataclass
class Request:
    method: str
    path: str
    headers: dict[str, str]


# A status, and the code and message of S3's error.
Refusal = tuple[int, str, str]


@dataclass
class Bucket:
    """A bucket behind a proxy, which records the requests and may refuse them."""

    url: str
    options: dict[str, str]
    refuse: Callable[[Request], Refusal | None] = lambda _: None
    requests: list[Request] = field(default_factory=list)

    def restored(self, sql: str) -> object:
        restore = Restore(self.url, options=self.options)
        with quorumlite.open(":memory:", restore=restore, timeout=HANG) as node:
            return node.query(sql)[0][0]


@pytest.fixture(scope="module")
def server() -> Iterator[Child]:
    with contextlib.ExitStack() as stack:
        yield Child(stack, SERVER, find_free_port())


@pytest.fixture
def bucket(server: Child) -> Iterator[Bucket]:
    name = f"bucket-{os.urandom(4).hex()}"
    server.ask(f"s3.create_bucket({name!r}, 'us-east-1')")
    bucket = Bucket(f"s3://{name}/app", dict(server.first))
    address = server.first["endpoint"].split("/")[-1]

    class Handler(http.server.BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
            headers = {key.lower(): value for key, value in self.headers.items()}
            request = Request(self.command, self.path, headers)
            bucket.requests.append(request)
            if refusal := bucket.refuse(request):
                status, code, message = refusal
                body = f"<Error><Code>{code}</Code><Message>{message}</Message></Error>".encode()
                answered = [("Content-Length", str(len(body)))]
            else:
                with contextlib.closing(http.client.HTTPConnection(address)) as store:
                    store.request(self.command, self.path, body, headers)
                    answer = store.getresponse()
                    status, answered, body = answer.status, answer.getheaders(), answer.read()
            with contextlib.suppress(OSError):
                self.send_response_only(status)
                for header in answered:
                    self.send_header(*header)
                self.end_headers()
                self.wfile.write(body)

        do_HEAD = do_PUT = do_POST = do_DELETE = do_GET  # noqa: N815

    with http.server.ThreadingHTTPServer(("127.0.0.1", 0), Handler) as proxy:
        threading.Thread(target=proxy.serve_forever, args=[0.01]).start()
        bucket.options["endpoint"] = f"http://127.0.0.1:{proxy.server_port}"
        try:
            yield bucket
        finally:
            proxy.shutdown()


def backed_up(node: quorumlite.Node) -> None:
    index = node.content_hash().index
    until(lambda: node.status().backup_index >= max(index, 1))


def fill(directory: Path, size: int) -> None:
    with quorumlite.open(directory, timeout=HANG) as node:
        node.execute("CREATE TABLE t AS SELECT ? AS a", [os.urandom(size)])


def test_options_outrank_the_environment(bucket: Bucket, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("AWS_ENDPOINT_URL_S3", bucket.options["endpoint"] + "/elsewhere")
    monkeypatch.setenv("AWS_ACCESS_KEY_ID", "another-id")
    monkeypatch.setenv("AWS_SECRET_ACCESS_KEY", "another-secret")
    monkeypatch.setenv("AWS_SESSION_TOKEN", "another-token")
    bucket.refuse = lambda _: (400, "Recorded", "")

    def sent() -> Request:
        restore = Restore(bucket.url, options=bucket.options)
        with pytest.raises(quorumlite.UnavailableError, match="Recorded"):
            quorumlite.open(":memory:", restore=restore)
        return bucket.requests[-1]

    request = sent()
    assert request.path.startswith("/bucket-")
    assert "x-amz-security-token" not in request.headers
    monkeypatch.setenv("AWS_ACCESS_KEY_ID", bucket.options["access_key_id"])
    assert sent().headers["x-amz-security-token"] == "another-token"


@pytest.mark.parametrize("size", [1, 6 << 20])
@pytest.mark.parametrize("is_locked", [True, False])
def test_checksums_are_sent_only_to_a_bucket_that_demands_them(
    bucket: Bucket, tmp_path: Path, is_locked: bool, size: int
) -> None:
    def refuse(request: Request) -> Refusal | None:
        has_checksum = "x-amz-checksum-sha256" in request.headers
        if request.method != "PUT" or has_checksum == is_locked:
            return None
        if is_locked:
            return 400, "InvalidRequest", "Content-MD5 OR x-amz-checksum- HTTP header is required"
        return 501, "NotImplemented", "Unsupported header"

    bucket.refuse = refuse
    fill(tmp_path, size)
    with quorumlite.open(tmp_path, backups=Backups(bucket.url, options=bucket.options)) as node:
        until(lambda: node.status().backup_index or problem(node.status(), "BACKUPS_FAILING"))
        assert problem(node.status(), "BACKUPS_FAILING") is None
        node.execute("INSERT INTO t VALUES ('a')")
        backed_up(node)
    assert bucket.restored("SELECT sum(length(a)) FROM t") == size + 1


def test_the_message_of_the_store_is_shown(bucket: Bucket) -> None:
    secret = bucket.options["secret_access_key"]
    bucket.refuse = lambda _: (400, "InvalidRequest", f"The quota of {secret} is used up")
    with pytest.raises(quorumlite.UnavailableError, match=r"InvalidRequest: The quota of \.\. is"):
        bucket.restored("SELECT 1")


@pytest.mark.parametrize("frozen", ["/base-", "/log-", "/latest.qlb"])
def test_a_backup_in_glacier_is_replaced(bucket: Bucket, tmp_path: Path, frozen: str) -> None:
    timestamped = frozen != "/latest.qlb"
    backups = Backups(bucket.url, options=bucket.options, timestamped=timestamped)
    fill(tmp_path, 1)
    with quorumlite.open(tmp_path, backups=backups) as node:
        backed_up(node)
        if timestamped:
            node.execute("UPDATE t SET a = 1")
            backed_up(node)
    old = {r.path for r in bucket.requests if r.method == "PUT" and frozen in r.path}

    def refuse(request: Request) -> Refusal | None:
        if request.method == "PUT":
            old.discard(request.path)
        return (403, "InvalidObjectState", "") if request.path in old else None

    bucket.refuse = refuse
    with pytest.raises(quorumlite.UnavailableError, match="Glacier"):
        bucket.restored("SELECT 1")
    bucket.requests.clear()
    with quorumlite.open(tmp_path, backups=backups) as node:
        until(lambda: any(r.method == "PUT" and "/log-" not in r.path for r in bucket.requests))
        until(
            lambda: node.status().backup_index and problem(node.status(), "BACKUPS_FAILING") is None
        )
    assert bucket.restored("SELECT count(*) FROM t") == 1


def unavailable_for(part: str) -> Callable[[Request], Refusal | None]:
    """Refuse the requests with `part` in their path more often than the library repeats one."""
    refusals = iter(range(1, 6))
    return lambda r: (503, "SlowDown", "") if part in r.path and next(refusals, 0) else None


def test_a_full_backup_and_a_restore_outlast_an_outage(bucket: Bucket, tmp_path: Path) -> None:
    fill(tmp_path, 6 << 20)
    bucket.refuse = unavailable_for("partNumber=2")
    with quorumlite.open(tmp_path, backups=Backups(bucket.url, options=bucket.options)) as node:
        backed_up(node)
    assert sum("partNumber=1" in request.path for request in bucket.requests) == 1
    bucket.refuse = unavailable_for("list-type")
    assert bucket.restored("SELECT length(a) FROM t") == 6 << 20


def test_a_restore_follows_a_cluster_that_replaces_its_backup(
    bucket: Bucket, server: Child
) -> None:
    writers = bucket.options
    bucket.options = writers | {"region": "eu-west-1"}
    backups = Backups(bucket.url, options=writers, interval=0.01, keep=1)
    with quorumlite.open(":memory:", backups=backups) as node:
        node.execute("CREATE TABLE t AS SELECT 1 AS a")
        backed_up(node)
        first = iter([True])

        def replace(request: Request) -> None:
            is_restore = "eu-west-1" in request.headers["authorization"]
            if is_restore and "/base-" in request.path and next(first, False):
                _, name, key = request.path.split("/", 2)
                node.execute("UPDATE t SET a = 2")
                until(lambda: server.ask(f"s3.get_object({name!r}, {key!r}) is None"))
                backed_up(node)

        bucket.refuse = replace
        assert bucket.restored("SELECT a FROM t") == 2


def test_routine_checks_list_only_the_log_after_the_last_full_backup(
    bucket: Bucket, server: Child, tmp_path: Path
) -> None:
    fill(tmp_path, 1)
    backups = Backups(bucket.url, options=bucket.options, continuous=0.01)
    with quorumlite.open(tmp_path, backups=backups) as node:
        backed_up(node)
        cluster = node.status().cluster_id
    # Three pages of a listing, all before the full backup. Pruning rightly lists them, but it
    # follows only a new full backup, which the reopened node does not need.
    name = bucket.url.split("/")[2]
    key = f"app/{cluster}/log-{0:012}-%d.qlb"
    server.ask(f"len([s3.put_object({name!r}, {key!r} % i, b'') for i in range(2001)])")
    bucket.requests.clear()
    with quorumlite.open(tmp_path, backups=backups) as node:
        # The new leader lists once, and each check begins after the one before has ended.
        until(lambda: sum("start-after=" in request.path for request in bucket.requests) >= 4)
        assert not any("continuation-token" in request.path for request in bucket.requests)
        assert problem(node.status(), "BACKUPS_FAILING") is None
    assert server.ask(f"all(s3.get_object({name!r}, {key!r} % i) for i in range(2001))")


def test_uploads_continue_while_old_backups_are_deleted(bucket: Bucket) -> None:
    deleting, released = threading.Event(), threading.Event()

    def hold(request: Request) -> None:
        if "?delete" in request.path:
            deleting.set()
            released.wait()

    bucket.refuse = hold
    options = bucket.options | {"timeout": "1h"}
    backups = Backups(bucket.url, options=options, interval=0.01, keep=1)
    with quorumlite.open(":memory:", backups=backups) as node:
        try:
            backed_up(node)
            node.execute("CREATE TABLE t(a)")
            until(deleting.is_set)
            node.execute("INSERT INTO t VALUES (7)")
            backed_up(node)
        finally:
            released.set()
    assert bucket.restored("SELECT a FROM t") == 7


def test_a_new_leader_and_pruning_do_not_list_the_middle_of_the_history(
    bucket: Bucket, server: Child, tmp_path: Path
) -> None:
    def bases() -> list[str]:
        paths = (request.path for request in bucket.requests if request.method == "PUT")
        return sorted({path.split("/base-")[1].split("-")[1] for path in paths if "/base-" in path})

    def add_base(node: quorumlite.Node) -> None:
        node.execute("INSERT INTO t VALUES (1)")
        index = node.content_hash().index
        until(lambda: any(int(base) >= index for base in bases()))

    fill(tmp_path, 1)
    backups = Backups(bucket.url, options=bucket.options, interval=0.01)
    with quorumlite.open(tmp_path, backups=backups) as node:
        for _ in range(5):
            add_base(node)
        cluster = node.status().cluster_id
    # Three pages of a listing, in the log of the oldest backup that will stay.
    key = f"app/{cluster}/log-{bases()[1]}-%d.qlb"
    name = bucket.url.split("/")[2]
    server.ask(f"len([s3.put_object({name!r}, {key!r} % i, b'') for i in range(2001)])")
    backups = Backups(bucket.url, options=bucket.options, interval=0.01, keep=len(bases()))
    bucket.requests.clear()
    with quorumlite.open(tmp_path, backups=backups) as node:
        add_base(node)
        until(lambda: any("?delete" in request.path for request in bucket.requests))
    assert not any("continuation-token" in request.path for request in bucket.requests)
    assert bucket.restored("SELECT count(*) FROM t") == 7


@pytest.mark.parametrize("variable", ["HTTP_PROXY", "all_proxy"])
def test_a_store_on_loopback_uses_only_a_proxy_in_its_options(
    bucket: Bucket, monkeypatch: pytest.MonkeyPatch, variable: str
) -> None:
    # The bucket's server is also the proxy, and a request to a proxy names the whole URL.
    endpoint = bucket.options["endpoint"]
    monkeypatch.setenv(variable, endpoint)
    monkeypatch.setenv("NO_PROXY", "")
    monkeypatch.setenv("no_proxy", "")
    bucket.refuse = lambda _: (400, "Recorded", "")
    for options, start in [({}, "/bucket-"), ({"proxy_url": endpoint}, endpoint)]:
        bucket.options |= options
        with pytest.raises(quorumlite.UnavailableError, match="Recorded"):
            bucket.restored("SELECT 1")
        assert bucket.requests[-1].path.startswith(start)
