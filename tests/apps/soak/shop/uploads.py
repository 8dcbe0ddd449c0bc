"""The standby application's uploads: ordinary files, and a row for each.

A new file is written before its row. Any other change is announced in the row before it is made,
so that the row describes its file wherever the application is killed.
"""

import hashlib
import secrets

SCHEMA = """
    CREATE TABLE IF NOT EXISTS upload(slot INTEGER PRIMARY KEY, name, digest, new_name, new_digest);
    CREATE TABLE IF NOT EXISTS upload_history(action, size);
"""
ROWS = "SELECT name, digest, new_name, new_digest FROM upload"
ACTIONS = ("create", "replace", "overwrite", "rename", "delete")
# The `new_name` of a file that is about to be deleted.
DELETED = ""
# The `new_digest` of a file that is about to be overwritten in place, which is not atomic.
ANY = "any"


def digest_of(data):
    return hashlib.sha256(data).hexdigest()


def paths(folder):
    """The files in a folder by their relative names, without those that Quorumlite set aside."""
    found = {str(path.relative_to(folder)): path for path in folder.rglob("*") if path.is_file()}
    return {name: path for name, path in found.items() if not name.startswith(".kept.quorumlite")}


def digests(folder):
    return {name: digest_of(path.read_bytes()) for name, path in paths(folder).items()}


class Uploads:
    def __init__(self, database, folder):
        self.database = database
        self.folder = folder
        self.interrupted = True
        database.executescript(SCHEMA)

    def inventory(self):
        return {"rows": self.database.execute(ROWS).fetchall(), "files": digests(self.folder)}

    def apply(self, slot, action, data, statements):
        """Changes the file in a slot, or creates it. The last commit also runs `statements`."""
        if self.interrupted:
            self.recover()
        self.interrupted = True
        find = "SELECT name, digest FROM upload WHERE slot = ?"
        if rows := self.database.execute(find, [slot]).fetchall():
            size = (self.folder / rows[0][0]).stat().st_size
            name, digest = self.change(slot, action, *rows[0], data)
        else:
            action, size = "create", len(data)
            name, digest = self.write(data), digest_of(data)
        with self.database:
            self.store(slot, name, digest)
            self.database.execute("INSERT INTO upload_history VALUES (?, ?)", [action, size])
            for statement in statements:
                self.database.execute(*statement)
        self.interrupted = False

    def change(self, slot, action, name, digest, data):
        """Returns the file's new name and digest."""
        path = self.folder / name
        if action == "replace":
            digest = digest_of(data)
            self.announce(slot, name, digest)
            (self.folder / self.write(data)).replace(path)
        elif action == "overwrite":
            digest = digest_of(data)
            self.announce(slot, name, ANY)
            path.write_bytes(data)
        elif action == "rename":
            name = self.unused_name()
            self.announce(slot, name, digest)
            path.rename(self.folder / name)
        else:
            name, digest = DELETED, None
            self.announce(slot, name, digest)
            path.unlink()
        return name, digest

    def unused_name(self):
        parent = secrets.token_hex(1)
        (self.folder / parent).mkdir(exist_ok=True)
        return f"{parent}/{secrets.token_hex(8)}"

    def write(self, data):
        name = self.unused_name()
        (self.folder / name).write_bytes(data)
        return name

    def announce(self, slot, name, digest):
        update = "UPDATE upload SET new_name = ?, new_digest = ? WHERE slot = ?"
        with self.database:
            self.database.execute(update, [name, digest, slot])

    def store(self, slot, name, digest):
        self.database.execute("DELETE FROM upload WHERE slot = ?", [slot])
        if name != DELETED:
            insert = "INSERT INTO upload(slot, name, digest) VALUES (?, ?, ?)"
            self.database.execute(insert, [slot, name, digest])

    def recover(self):
        """Completes or cancels an announced change, and removes the files that have no row."""
        files = digests(self.folder)
        announced = "SELECT slot, name, new_name FROM upload WHERE new_name NOT NULL"
        with self.database:
            for slot, old_name, new_name in self.database.execute(announced).fetchall():
                name = old_name if old_name in files else new_name
                self.store(slot, name, files.get(name))
            for name in files.keys() - {row[0] for row in self.database.execute(ROWS)}:
                (self.folder / name).unlink()
            # This row makes the commit wait for those deletions.
            self.database.execute("INSERT INTO upload_history VALUES ('recover', 0)")
