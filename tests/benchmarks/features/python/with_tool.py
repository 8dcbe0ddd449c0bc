"""The `quorumlite` program, beside the `sqlite3` shell. Each operation starts a process."""

import re
import shutil
import subprocess
from abc import ABC, abstractmethod
from collections.abc import Callable
from pathlib import Path

import workload as w
from protocol import FOLDER, INPUTS, TOOL, Keys, serve, untimed

FEATURES = (
    *("point_read", "scan", "export_csv", "dump", "backup", "load", "load_dump", "write"),
    *("script", "import_csv"),
)
OUTPUT = FOLDER / "output"
WAL = "PRAGMA journal_mode = WAL"


def run(*command: str | Path, script: str = "") -> None:
    """The output goes to a file, so that no reader of a pipe competes for a core."""
    with OUTPUT.open("wb") as output:
        subprocess.run(command, input=script.encode(), stdout=output, check=True)


def printed(check: Callable[[bytes], int] = int) -> int:
    with untimed():
        output = OUTPUT.read_bytes()
        OUTPUT.unlink()
        return check(output)


def first_column(output: bytes) -> int:
    return int(output.partition(b"|")[0])


class Tool(ABC):
    main: Path

    @abstractmethod
    def shell(self, database: Path, *commands: str, script: str = "") -> None: ...

    @abstractmethod
    def print_dump(self) -> None: ...

    @abstractmethod
    def write_backup(self) -> None: ...

    @abstractmethod
    def create_from(self, database: Path, source: Path) -> None: ...

    def ask(self, keys: Keys, check: Callable[[bytes], int], *commands: str) -> int:
        """Run `commands` for each key, which replaces a `?`."""
        total = 0
        for key in keys:
            self.shell(self.main, *(command.replace("?", str(key)) for command in commands))
            total += printed(check)
        return total

    def point_read(self, keys: Keys) -> int:
        return self.ask(keys, first_column, w.POINT_READ)

    def scan(self, keys: Keys) -> int:
        return self.ask(keys, first_column, w.SCAN)

    def export_csv(self, keys: Keys) -> int:
        return self.ask(keys, lambda output: output.count(b"\n"), ".mode csv", w.ALL_ROWS)

    def write(self, keys: Keys) -> int:
        insert = f"INSERT INTO note(author, body) VALUES (?, '{w.BODY}') RETURNING id"
        return self.ask(keys, int, insert)

    def script(self, keys: Keys) -> int:
        check = 0
        for _ in keys:
            self.shell(self.main, script=f"BEGIN;\n{w.SCRIPT}COMMIT;\nSELECT max(id) FROM note;\n")
            check += printed()
        return check

    def import_csv(self, keys: Keys) -> int:
        check = 0
        for _ in keys:
            table = w.new_name()
            command = f".import --csv '{INPUTS}/items.csv' {table}"
            self.shell(self.main, command, f"SELECT max(rowid) FROM {table}")
            check += printed()
        return check

    def dump(self, keys: Keys) -> int:
        check = 0
        for _ in keys:
            self.print_dump()
            check += printed(lambda output: len(re.findall(rb'\nINSERT INTO "?item\b', output)))
        return check

    def backup(self, keys: Keys) -> int:
        check = 0
        for _ in keys:
            self.write_backup()
            check += w.discard_backup()
        return check

    def load(self, keys: Keys, source: str = "items.db") -> int:
        check, folder = 0, FOLDER / "loaded"
        for _ in keys:
            folder.mkdir()
            self.create_from(folder / "new", INPUTS / source)
            with untimed():
                self.shell(folder / "new", w.COUNT_ITEMS)
                shutil.rmtree(folder)
            check += printed()
        return check

    def load_dump(self, keys: Keys) -> int:
        return self.load(keys, "items.sql")


class Sqlite(Tool):
    main = FOLDER / "plain.db"

    def shell(self, database: Path, *commands: str, script: str = "") -> None:
        run("sqlite3", "-bail", database, *commands, script=script)

    def print_dump(self) -> None:
        self.shell(self.main, ".dump")

    def write_backup(self) -> None:
        self.shell(self.main, f".backup '{w.BACKUP}'")

    def create_from(self, database: Path, source: Path) -> None:
        self.shell(
            database, WAL, f"{'.read' if source.suffix == '.sql' else '.restore'} '{source}'"
        )


class Quorumlite(Tool):
    main = FOLDER / "node"

    def shell(self, database: Path, *commands: str, script: str = "") -> None:
        run(TOOL, "shell", "--bail", database, *commands, script=script)

    def print_dump(self) -> None:
        run(TOOL, "dump", self.main)

    def write_backup(self) -> None:
        run(TOOL, "backup", self.main, w.BACKUP)

    def create_from(self, database: Path, source: Path) -> None:
        run(TOOL, "load", database, source)


serve(FEATURES, sqlite=Sqlite(), quorumlite=Quorumlite())
