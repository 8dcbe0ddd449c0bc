"""Several workers on one directory, as in docs/guides/deployment.md."""

import json
import os
import signal
import socket
import subprocess
import sys
import threading
import urllib.request
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Any

import pytest
from conftest import HANG, RunPython, check, until
from skips import import_or_skip, require_root

import_or_skip("gunicorn")
pytestmark = pytest.mark.slow

EXAMPLES = Path(__file__).resolve().parents[2] / "examples" / "python"


@contextmanager
def gunicorn(cwd: Path, *arguments: str) -> Iterator[tuple[subprocess.Popen[bytes], str]]:
    """Yield the master of three workers, and its URL. Requests wait until a worker has started."""
    log = cwd / "gunicorn.log"
    with socket.create_server(("127.0.0.1", 0)) as listener, log.open("w") as output:
        url = f"http://127.0.0.1:{listener.getsockname()[1]}/notes"
        options = ["--workers", "3", "--bind", f"fd://{listener.fileno()}"]
        server = subprocess.Popen(
            [sys.executable, "-m", "gunicorn", *options, *arguments],
            cwd=cwd,
            pass_fds=[listener.fileno()],
            stderr=output,
            start_new_session=True,
        )
    with server:
        try:
            yield server, url
            assert "Traceback" not in log.read_text()
        finally:
            with suppress(ProcessLookupError):
                os.killpg(server.pid, signal.SIGKILL)
            print(log.read_text())


def request(url: str, body: bytes | None = None) -> Any:
    with urllib.request.urlopen(url, body, timeout=HANG) as response:
        return json.load(response)


@pytest.mark.parametrize("preload", [[], ["--preload"]], ids=["plain", "preload"])
@pytest.mark.parametrize("max_requests", [0, 20], ids=["hup", "max-requests"])
def test_replacing_workers_fails_no_request(
    tmp_path: Path, preload: list[str], max_requests: int
) -> None:
    options = [*preload, f"--max-requests={max_requests}", f"--pythonpath={EXAMPLES}"]
    sent, workers, done = [], set(), threading.Event()

    def post(client: int) -> None:
        try:
            while not done.is_set():
                text = f"{client}-{len(sent)}"
                workers.add(request(url, f"text={text}".encode())["worker"])
                sent.append(text)
        finally:
            done.set()

    with (
        gunicorn(tmp_path, *options, "gunicorn_notes:app") as (server, url),
        ThreadPoolExecutor(4) as pool,
    ):
        clients = [pool.submit(post, client) for client in range(4)]
        try:
            for count in (3, 6, 9, 12):
                if count > 3 and not max_requests:
                    server.send_signal(signal.SIGHUP)
                until(lambda count=count: len(workers) >= count or done.is_set())
        finally:
            done.set()
        for client in clients:
            client.result()
        assert sorted(note["text"] for note in request(url)) == sorted(sent)


DJANGO_APP = """
import os
from django.core.wsgi import get_wsgi_application
from django.db import connection
from django.http import JsonResponse
from django.urls import path

app = get_wsgi_application()
# With --preload, the workers inherit what this opens.
connection.%s()

from notes.models import Note
import urls

def notes(request):
    return JsonResponse({"worker": os.getpid(), "titles": [n.title for n in Note.objects.all()]})

urls.urlpatterns.append(path("notes", notes))
"""


@pytest.mark.parametrize(
    ("method", "preload"),
    [("start_node", []), ("start_node", ["--preload"]), ("ensure_connection", ["--preload"])],
    ids=["plain", "preload", "preload-with-connection"],
)
def test_management_commands_run_beside_the_server(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, method: str, preload: list[str]
) -> None:
    project = EXAMPLES / "django_notes"
    monkeypatch.setenv("NOTES_DATA", str(tmp_path / "data"))
    monkeypatch.setenv("DJANGO_SETTINGS_MODULE", "settings")
    (tmp_path / "app.py").write_text(DJANGO_APP % method)
    workers = set()

    def manage(*arguments: str) -> None:
        command = [sys.executable, project / "manage.py", *arguments]
        check(subprocess.run(command, capture_output=True, text=True, timeout=HANG, check=False))

    def all_workers_have_answered() -> bool:
        for answer in pool.map(request, [url] * 6):
            assert answer["titles"] == ["hello"]
            workers.add(answer["worker"])
        return len(workers) == 3

    with (
        gunicorn(tmp_path, *preload, f"--pythonpath={project}", "app:app") as (_, url),
        ThreadPoolExecutor(6) as pool,
    ):
        until((tmp_path / "data" / "node").exists)
        manage("migrate")
        manage("shell", "-c", "from notes.models import Note; Note.objects.create(title='hello')")
        until(all_workers_have_answered)


CELERY_TASKS = """
import time, celery, sqlalchemy
URL = "sqlite+quorumlite:///data"
app = celery.Celery(broker="filesystem://", backend="db+" + URL)
app.conf.broker_transport_options = {"data_folder_in": "queue", "data_folder_out": "queue"}
app.conf.worker_prefetch_multiplier = 100
engine = sqlalchemy.create_engine(URL)

@app.task
def run(sql):
    with engine.begin() as connection:
        connection.exec_driver_sql(sql)
        time.sleep(0.05)
"""


def test_replacing_celery_workers_fails_no_task(tmp_path: Path, run_python: RunPython) -> None:
    (tmp_path / "tasks.py").write_text(CELERY_TASKS)
    (tmp_path / "queue").mkdir()
    submit = """
        from tasks import run
        run("CREATE TABLE t(a UNIQUE)")
        for i in range(45):
            assert run.delay(f"INSERT INTO t VALUES ({i})").state == "PENDING"
    """
    check(run_python(submit))
    command = "-m celery -A tasks worker -c 3 -l info -f log --max-tasks-per-child 5"
    log = tmp_path / "log"
    log.touch()
    with subprocess.Popen([sys.executable, *command.split()], cwd=tmp_path) as worker:
        try:
            until(lambda: sum(map(log.read_text().count, ("succeeded", "raised unexp"))) >= 45)
        finally:
            worker.terminate()
    assert log.read_text().count("succeeded") == 45, log.read_text()


def test_root_does_not_take_over_from_the_service_user(run_python: RunPython) -> None:
    require_root()
    script = """
        import os, signal, tempfile, quorumlite
        with tempfile.TemporaryDirectory(dir="/tmp") as folder:
            os.chown(folder, 54321, -1)
            ready, opened = os.pipe()
            if not (service := os.fork()):
                os.setuid(54321)
                node = quorumlite.open(folder)
                os.close(opened)
                signal.pause()
            os.close(opened)
            os.read(ready, 1)
            with quorumlite.open(folder) as node:
                os.kill(service, signal.SIGKILL)
                os.waitpid(service, 0)
                try:
                    node.query("SELECT 1", timeout=1)
                except quorumlite.TimeoutError as error:
                    print(error)
    """
    assert "run it as that user" in check(run_python(script))
