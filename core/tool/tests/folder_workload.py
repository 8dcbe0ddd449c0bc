"""The application of test_run_folders_model.py. Its rows refer to files, which it keeps changing.

At each start it checks that every row has its file, and prints one line. It then works until its
standard input has a line, and prints another.
"""

import itertools
import json
import os
import random
import shutil
import sqlite3
import sys
import threading
import time
from pathlib import Path

ROOT = Path("data/files")
# An upload begins with its ID, so it can be found wherever it has been moved.
ID_BYTES = 16
SIZES = [ID_BYTES, 100, 5_000, 65_536, 70_000, 400_000]
MAX_UPLOADS = 60
# A commit waits until `run` has caught up with the moves, which a busy machine may never do. So the
# mover pauses after this many without a new upload.
MAX_MOVES = 200

seed, acknowledgements = sys.argv[1], os.open(sys.argv[2], os.O_WRONLY | os.O_APPEND)
is_stopping = threading.Event()
has_uploaded = threading.Event()
# The uploads that no thread is using, by ID. The mover holds the lock while it renames a folder.
uploads: dict[str, Path] = {}
lock = threading.Lock()


def connect() -> sqlite3.Connection:
    return sqlite3.connect("data/app.db", isolation_level=None, timeout=60)


def content_of(key: str, size: int) -> bytes:
    return key.encode() + random.Random(key).randbytes(size - len(key))


def new_key() -> str:
    return os.urandom(ID_BYTES // 2).hex()


def check() -> list[str]:
    """Find the uploads, and return what is wrong."""
    db = connect()
    db.execute("CREATE TABLE IF NOT EXISTS upload(key PRIMARY KEY, size)")
    db.execute("CREATE TABLE IF NOT EXISTS counter(name PRIMARY KEY, value)")
    rows = dict(db.execute("SELECT key, size FROM upload"))
    for folder in ("in", "tree"):
        (ROOT / folder).mkdir(parents=True, exist_ok=True)
    for path in [*(ROOT / "in").rglob("*"), *(ROOT / "tree").rglob("*")]:
        if path.is_file():
            content = path.read_bytes()
            key = content[:ID_BYTES].decode()
            if key in rows and key not in uploads and content == content_of(key, rows[key]):
                uploads[key] = path
            else:
                path.unlink()
    problems = [f"the upload {key} is missing" for key in rows.keys() - uploads.keys()]

    counters = dict(db.execute("SELECT name, value FROM counter"))
    if "state" in counters and int((ROOT / "state").read_text()) < counters["state"]:
        problems.append("the state is older than its row")
    if "log" in counters:
        lines = (ROOT / "log").read_text().splitlines()[: counters["log"]]
        if lines != [f"{number:0999}" for number in range(counters["log"])]:
            problems.append("the log lacks lines")
    return problems


def upload(choices: random.Random) -> None:
    db = connect()
    while not is_stopping.is_set():
        key, size = new_key(), choices.choice(SIZES)
        path = ROOT / "in" / key
        temporary = path.with_suffix(".part")
        way = choices.randrange(3)
        with open(temporary if way else path, "wb", buffering=0) as file:
            file.write(content_of(key, size))
            if way == 1:
                temporary.rename(path)
            elif way == 2:
                os.link(temporary, path)
                temporary.unlink()
            # From here on, the mover may take it before the commit has sent it.
            with lock:
                uploads[key] = path
            db.execute("INSERT INTO upload VALUES (?, ?)", (key, size))
        os.write(acknowledgements, f"added {key}\n".encode())
        has_uploaded.set()

        if len(uploads) > MAX_UPLOADS:
            key = db.execute("SELECT key FROM upload ORDER BY random()").fetchone()[0]
            os.write(acknowledgements, f"removing {key}\n".encode())
            if db.execute("DELETE FROM upload WHERE key = ?", (key,)).rowcount:
                with lock:
                    uploads.pop(key).unlink()


def count(choices: random.Random) -> None:
    """Append to a log that stays open, and replace a file by renaming."""
    db = connect()
    (first,) = db.execute("SELECT coalesce(min(value), 0) FROM counter").fetchone()
    db.execute("UPDATE counter SET value = ?", (first,))
    with open(ROOT / "log", "ab", buffering=0) as log:
        log.truncate(first * 1000)
        for number in itertools.count(first):
            if is_stopping.is_set():
                break
            log.write(f"{number:0999}\n".encode())
            (ROOT / "state.new").write_text(str(number + 1))
            (ROOT / "state.new").rename(ROOT / "state")
            db.execute("REPLACE INTO counter VALUES ('log', ?1), ('state', ?1)", (number + 1,))
            time.sleep(choices.random() * 0.02)


def move(choices: random.Random) -> None:
    """Move uploads and their folders about, without any commit."""
    moves = 0
    while not is_stopping.is_set():
        time.sleep(choices.random() * 0.004)
        if has_uploaded.is_set():
            has_uploaded.clear()
            moves = 0
        if moves == MAX_MOVES:
            continue
        moves += 1
        with lock:
            if not uploads:
                continue
            folders = [Path(parent) for parent, _, _ in os.walk(ROOT / "tree")]
            target = choices.choice(folders) / new_key()[:6]
            key = choices.choice(list(uploads)[-choices.choice([2, MAX_UPLOADS]) :])
            source, folder = uploads[key], choices.choice(folders)
            way = choices.randrange(8)
            if way == 0 and len(folders) < 8:
                target.mkdir()
                uploads[key] = source.rename(target / key)
            elif way == 1 and folder != folders[0] and folder not in target.parents:
                folder.rename(target)
                for key, path in uploads.items():
                    if folder in path.parents:
                        uploads[key] = target / path.relative_to(folder)
            elif way == 2 and folder != folders[0]:
                for key, path in uploads.items():
                    if folder in path.parents:
                        uploads[key] = path.rename(folders[0] / new_key())
                shutil.rmtree(folder)
            elif way == 3:
                choices.choice([os.link, shutil.copyfile])(source, target)
                source.unlink()
                uploads[key] = target
            elif way == 4:
                other = choices.choice(list(uploads))
                source.rename(target)
                if other != key:
                    uploads[other], source = uploads[other].rename(source), uploads[other]
                uploads[key] = target.rename(source)
            else:
                uploads[key] = source.rename(target)


def fail(failure: threading.ExceptHookArgs) -> None:
    os.write(acknowledgements, f"error {failure.exc_value!r}\n".encode())


def main() -> None:
    threading.excepthook = fail
    try:
        problems = check()
    except OSError as error:
        problems = [repr(error)]
    for problem in problems:
        os.write(acknowledgements, f"error {problem}\n".encode())
    print(json.dumps(sorted(uploads)), flush=True)
    threads = [
        threading.Thread(target=work, args=[random.Random(f"{seed} {number} {len(uploads)}")])
        for number, work in enumerate([upload, upload, count, move])
    ]
    for thread in threads:
        thread.start()
    sys.stdin.readline()
    is_stopping.set()
    for thread in threads:
        thread.join()
    print("stopped", flush=True)
    sys.stdin.readline()


main()
