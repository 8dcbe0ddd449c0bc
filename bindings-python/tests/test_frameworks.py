"""Servers and event loops that patch or fork the process."""

import subprocess
import sys
import textwrap
import time
import urllib.request
from collections.abc import Callable
from pathlib import Path

from conftest import HANG, RunPython, check, until
from skips import needs


@needs("uvloop")
def test_uvloop(run_python: RunPython) -> None:
    printed = check(
        run_python(
            """
            import asyncio, quorumlite, uvloop
            from quorumlite import aio

            async def main():
                async with await aio.open("n") as node:
                    await node.execute("CREATE TABLE t(a)")
                    writes = (node.execute("INSERT INTO t VALUES (?)", [i]) for i in range(500))
                    await asyncio.gather(*writes)
                    slow = "WITH n(i) AS (SELECT 1 UNION ALL SELECT i FROM n) SELECT max(i) FROM n"
                    read = asyncio.ensure_future(node.query(slow))
                    await asyncio.sleep(0)
                    read.cancel()
                    rows = [row async for row in await node.query_stream("SELECT a FROM t")]
                    print(len(rows))

            loop = uvloop.new_event_loop()
            loop.run_until_complete(main())
            loop.close()
            """
        )
    )
    assert printed == "500\n"


@needs("gevent")
def test_gevent(run_python: RunPython) -> None:
    printed = check(
        run_python(
            """
            from gevent import monkey
            monkey.patch_all()
            import gevent, quorumlite, threading
            node = quorumlite.open("n")
            node.execute("CREATE TABLE t(a)")

            def write(i):
                node.execute("INSERT INTO t VALUES (?)", [i])

            gevent.joinall([gevent.spawn(write, i) for i in range(100)], raise_error=True)
            # With OS threads, the other greenlets keep running.
            for written in [gevent.get_hub().threadpool.spawn(write, i) for i in range(100)]:
                written.get()
            thread = threading.Thread(target=write, args=[0])
            thread.start()
            thread.join()
            print(node.query("SELECT count(*) FROM t")[0][0])
            """
        )
    )
    assert printed == "201\n"


@needs("eventlet")
def test_eventlet(run_python: RunPython) -> None:
    printed = check(
        run_python(
            """
            import warnings
            warnings.simplefilter("ignore")  # it calls itself deprecated
            import eventlet
            eventlet.monkey_patch()
            import quorumlite
            from eventlet import tpool
            node = quorumlite.open("n")
            node.execute("CREATE TABLE t(a)")

            def write(i):
                return node.execute("INSERT INTO t VALUES (?)", [i]).rows_affected

            pool = eventlet.GreenPool()
            written = sum(pool.imap(write, range(100)))
            written += sum(pool.imap(lambda i: tpool.execute(write, i), range(100)))
            print(written, node.query("SELECT count(*) FROM t")[0][0])
            """
        )
    )
    assert printed == "200 200\n"


@needs("gunicorn")
def test_gunicorn_with_preload(tmp_path: Path, free_port: Callable[[], int]) -> None:
    """A node opened before the fork raises in each worker, which opens it again."""
    (tmp_path / "app.py").write_text(
        textwrap.dedent(
            """
            import os, quorumlite

            masters = quorumlite.open("masters")
            own = None

            def app(environ, start_response):
                global own
                try:
                    masters.execute("CREATE TABLE t(a)")
                    code = "none"
                except quorumlite.InterfaceError as e:
                    code = e.code
                if own is None:
                    own = quorumlite.open("masters")
                    own.execute("CREATE TABLE IF NOT EXISTS t(a)")
                own.execute("INSERT INTO t VALUES (1)")
                start_response("200 OK", [])
                return [f"{code} {own.query('SELECT count(*) > 0 FROM t')[0][0]}".encode()]
            """
        )
    )
    (tmp_path / "gunicorn.conf.py").write_text(
        "def post_worker_init(worker): open(f'booted-{worker.pid}', 'w').close()"
    )
    address = f"127.0.0.1:{free_port()}"
    options = ["--preload", "--workers", "2", "--bind", address]
    with subprocess.Popen(
        [sys.executable, "-W", "ignore", "-m", "gunicorn", *options, "app:app"],
        cwd=tmp_path,
        stderr=subprocess.PIPE,
        text=True,
    ) as server:
        try:
            answers = {ask(f"http://{address}/") for _ in range(10)}
            # A worker that was just forked loses SIGTERM, and is killed in the end.
            until(lambda: len(list(tmp_path.glob("booted-*"))) >= 2)
        finally:
            server.terminate()
            try:
                _, printed = server.communicate(timeout=HANG)
            finally:
                server.kill()
    assert answers == {"FORKED 1"}
    assert server.returncode == 0, printed
    assert "SIG" not in printed.replace("SIGTERM", ""), printed


@needs("fastapi")
def test_fastapi_answers_with_rows(run_python: RunPython) -> None:
    printed = check(
        run_python(
            """
            import asyncio, json
            import quorumlite
            from fastapi import FastAPI
            from pydantic import BaseModel

            class Person(BaseModel):
                id: int
                name: str

            app = FastAPI()
            node = quorumlite.open(":memory:")
            rows = node.query("SELECT 1 AS id, 'ann' AS name UNION ALL SELECT 2, 'bob'")

            @app.get("/rows")
            async def plain():
                return rows

            @app.get("/models")
            async def models() -> list[Person]:
                return rows

            @app.get("/model")
            async def model() -> Person:
                return rows[1]

            async def get(path):
                sent = []

                async def receive():
                    return {"type": "http.request"}

                async def send(message):
                    sent.append(message)

                scope = {"type": "http", "method": "GET", "path": path, "headers": []}
                await app(scope | {"query_string": b""}, receive, send)
                return json.loads(sent[1]["body"])

            for path in ("/rows", "/models", "/model"):
                print(asyncio.run(get(path)))
            node.close()
            """
        )
    )
    ann, bob = {"id": 1, "name": "ann"}, {"id": 2, "name": "bob"}
    assert printed == f"{[ann, bob]}\n{[ann, bob]}\n{bob}\n"


def ask(url: str) -> str:
    end = time.monotonic() + HANG
    while True:
        try:
            with urllib.request.urlopen(url, timeout=HANG) as answer:
                return str(answer.read().decode())
        except urllib.error.URLError:  # not yet listening
            if time.monotonic() > end:
                raise
            time.sleep(0.05)
