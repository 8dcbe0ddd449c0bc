"""Runs the examples as documented, with three processes each."""

import http.client
import json
import os
import signal
import subprocess
import sys
import time
import urllib.request
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from itertools import islice
from pathlib import Path
from typing import Any

import pytest
from conftest import HANG
from skips import needs

EXAMPLES = Path(__file__).resolve().parents[2] / "examples" / "python"


def first_of(count: int, free_port: Callable[[], int]) -> int:
    """The port just below a range of free ports."""
    ports = [free_port()]
    while len(ports) < count:
        ports.append(free_port())
        if ports[-1] != ports[-2] + 1:
            ports = ports[-1:]
    return ports[0] - 1


@contextmanager
def started(
    name: str, arguments: list[str], directory: Path, **environment: object
) -> Iterator[subprocess.Popen[str]]:
    environ = os.environ | {key: str(value) for key, value in environment.items()}
    process = subprocess.Popen(
        [sys.executable, EXAMPLES / name, *arguments],
        cwd=directory,
        env=environ,
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
    )
    with process:
        try:
            yield process
        finally:
            process.kill()


def ask(method: str, url: str, body: bytes | None = None) -> object:
    end = time.monotonic() + HANG
    while True:
        try:
            request = urllib.request.Request(url, body, method=method)
            with urllib.request.urlopen(request, timeout=HANG) as answer:
                return json.load(answer) if answer.status != 204 else None
        except urllib.error.HTTPError:
            raise
        except urllib.error.URLError:  # not yet listening
            if time.monotonic() > end:
                raise
            time.sleep(0.05)


@needs("fastapi")
@pytest.mark.slow
def test_fastapi(tmp_path: Path, free_port: Callable[[], int]) -> None:
    http, raft = first_of(3, free_port), first_of(3, free_port)
    with ExitStack() as stack:
        servers = [
            stack.enter_context(
                started("fastapi_notes.py", [n], tmp_path, HTTP_PORT=http, RAFT_PORT=raft)
            )
            for n in "123"
        ]
        url = "http://127.0.0.1:{}/notes".format
        first = ask("POST", url(http + 1), b"text=hello")
        assert isinstance(first, dict)
        assert first["text"] == "hello"
        # A response proves that a node is a voter. Both must be before the first stops.
        for other in (2, 3):
            assert ask("GET", url(http + other)) == [first]
        servers[0].kill()
        second = ask("POST", url(http + 2), b"still here")
        assert ask("GET", url(http + 3)) == [first, second]
        assert ask("DELETE", f"{url(http + 3)}/1") is None
        with pytest.raises(urllib.error.HTTPError, match="404") as refusal:
            ask("DELETE", f"{url(http + 2)}/1")
        refusal.value.close()
        for server in servers[1:]:
            server.terminate()
            printed, _ = server.communicate(timeout=HANG)
            assert "Application shutdown complete" in printed, printed
            assert "Traceback" not in printed, printed


@needs("fastapi")
@pytest.mark.slow
def test_several_workers_of_a_server(tmp_path: Path, free_port: Callable[[], int]) -> None:
    port = free_port()
    options = ["--app-dir", str(EXAMPLES), "--workers", "3", "--port", str(port)]
    with subprocess.Popen(
        [sys.executable, "-m", "uvicorn", *options, "fastapi_workers:app"],
        cwd=tmp_path,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
    ) as server:
        url = f"http://127.0.0.1:{port}/notes"
        try:
            assert server.stdout is not None
            started = (line for line in server.stdout if "Application startup complete" in line)
            assert len(list(islice(started, 3))) == 3
            first = ask("POST", url, b"text=hello")
            assert isinstance(first, dict)
            assert ask("GET", url) == [{"id": 1, "text": "hello"}]
            # Another worker takes over, and the server starts a replacement.
            os.kill(first["owner"], signal.SIGKILL)
            second = ask_until_answered("POST", url, b"still here")
            assert second["owner"] != first["owner"]
            assert ask_until_answered("GET", url)[-1]["text"] == "still here"
            assert next(started)
        finally:
            server.terminate()
            try:
                printed, _ = server.communicate(timeout=HANG)
            finally:
                server.kill()
    assert "Traceback" not in printed, printed


def ask_until_answered(method: str, url: str, body: bytes | None = None) -> Any:
    """Retry if the worker that accepted the connection has exited."""
    while True:
        try:
            return ask(method, url, body)
        except ConnectionError, http.client.HTTPException:
            pass


def said_until(process: subprocess.Popen[str], *words: str) -> str:
    """Read output up to a line with one of these words."""
    assert process.stdout is not None
    printed = ""
    for line in process.stdout:
        printed += line
        if any(word in line for word in words):
            return printed
    pytest.fail(f"it has ended: {printed}")


@pytest.mark.slow
def test_workers(tmp_path: Path, free_port: Callable[[], int]) -> None:
    raft = first_of(3, free_port)
    with ExitStack() as stack:
        workers = [
            stack.enter_context(
                started(
                    "worker.py", [n, "--add", "30", "--stay"], tmp_path, RAFT_PORT=raft, LEASE=2
                )
            )
            for n in "123"
        ]
        # The cluster tolerates a failure only once all three are voters.
        outputs = {worker: said_until(worker, "ready") for worker in workers}
        # Kill one worker during a job: the first, unless the others took all jobs.
        for victim in workers:
            outputs[victim] += said_until(victim, "square", "all done")
            if "square" in outputs[victim]:
                break
        assert "square" in outputs.pop(victim)
        victim.kill()
        for worker in outputs:
            if "all done" not in outputs[worker]:
                outputs[worker] += said_until(worker, "all done")
        # Each needs the other one until then.
        for worker in outputs:
            outputs[worker] += worker.communicate(timeout=HANG)[0]
    for printed in outputs.values():
        assert printed.endswith("all done\n"), printed
        assert "Traceback" not in printed, printed


def server_events(response: http.client.HTTPResponse, name: str) -> Iterator[Any]:
    """Yield the data of each server-sent event with this name."""
    end = time.monotonic() + HANG
    for line in response:
        assert time.monotonic() < end, f"no matching {name} event"
        if line.decode() == f"event: {name}\n":
            yield json.loads(response.readline().removeprefix(b"data: "))


@pytest.mark.slow
def test_todo_list(tmp_path: Path, free_port: Callable[[], int]) -> None:
    ports = {"HTTP_PORT": first_of(3, free_port), "RAFT_PORT": first_of(3, free_port)}
    urls = {f"n{n}": f"http://127.0.0.1:{ports['HTTP_PORT'] + n}" for n in (1, 2, 3)}
    with ExitStack() as stack:

        def fetch(request: str | urllib.request.Request) -> http.client.HTTPResponse:
            return stack.enter_context(urllib.request.urlopen(request, timeout=HANG))

        def write(name: str, path: str, key: str, **params: object) -> None:
            body, headers = json.dumps(params).encode(), {"Idempotency-Key": key}
            fetch(urllib.request.Request(urls[name] + path, body, headers))

        def expect(*wanted: tuple[str, int]) -> list[str]:
            """Check the text and the state of each item in each browser, and return their keys."""
            for browser in browsers.values():
                todos = next(server_events(browser, "todos"))
                assert [(todo["text"], todo["done"]) for todo in todos] == list(wanted)
            return [todo["id"] for todo in todos]

        servers = {
            name: stack.enter_context(started("todo.py", [name[1:]], tmp_path, **ports))
            for name in urls
        }
        for server in servers.values():
            said_until(server, "serves")
        assert urls["n3"] in fetch(urls["n1"]).read().decode()
        for origin, allowed in ((urls["n2"], urls["n2"]), ("http://other.example", None)):
            preflight = urllib.request.Request(
                urls["n1"], headers={"Origin": origin}, method="OPTIONS"
            )
            assert fetch(preflight).headers["Access-Control-Allow-Origin"] == allowed

        browsers = {name: fetch(f"{url}/events") for name, url in urls.items()}
        expect()
        write("n2", "/add?user=bob", "first", text="tea")
        write("n1", "/add", "first", text="milk")
        bobs = next(server_events(fetch(f"{urls['n3']}/events?user=bob"), "todos"))
        assert [todo["text"] for todo in bobs] == ["tea"]
        (milk,) = expect(("milk", 0))

        leader = next(s["leader"] for s in server_events(browsers["n1"], "status") if s["leader"])
        servers[leader].kill()
        del browsers[leader]
        one, other = browsers
        write(one, "/add", "first", text="milk")  # A resent write adds nothing.
        write(one, "/check", "second", id=milk, done=True)
        expect(("milk", 1))
        write(other, "/remove", "third", id=milk)
        expect()
