"""Calibre-Web: each request attaches the library and `app.db`, which another connection writes."""

import re
import subprocess

from common import check

from ..application import Application
from ..packages import PyPI

# The package has no library. This one has its tables, and a trigger like Calibre's.
LIBRARY = """
import sqlalchemy
from calibreweb.cps import db
engine = sqlalchemy.create_engine("sqlite:///library/metadata.db")
db.Base.metadata.create_all(engine.execution_options(schema_translate_map={"calibre": None}))
with engine.begin() as connection:
    connection.exec_driver_sql("INSERT INTO library_id(uuid) VALUES ('a test library')")
    connection.exec_driver_sql('''CREATE TRIGGER new_book AFTER INSERT ON books BEGIN
        UPDATE books SET sort = title_sort(new.title), uuid = uuid4() WHERE id = new.id; END''')
"""


class CalibreWeb(Application):
    title = "Calibre-Web"
    language = "Python"
    instances = "No"
    packages = (PyPI("calibreweb==0.6.27"),)
    command = "cps -i 127.0.0.1 -o /dev/stdout"
    databases = ("config/", "library/metadata.db")
    files = ("config", "library")
    ready = "/login"
    writes = 8

    def configure(self, folder, port):
        return {
            "CALIBRE_PORT": str(port),
            "CALIBRE_DBPATH": str(folder / "config"),
            "CACHE_DIRECTORY": str(folder / "cache"),
        }

    def create(self, folder):
        env = self.env | {"CALIBRE_DBPATH": str(folder / "config")}
        subprocess.run(["python", "-c", LIBRARY], cwd=folder, env=env, check=True)

    def log_in(self):
        token = re.search(rb'name="csrf_token" value="(.+?)"', self.request("/login"))[1]
        self.credentials = {"X-CSRFToken": token.decode()}
        self.request("/login", form={"username": "admin", "password": "admin123"})

    def is_logged_in(self):
        return b'id="logout"' in self.request("/me")

    def set_up(self):
        self.log_in()
        # The path is stored in app.db, so it must be absolute and right on every machine.
        self.request("/admin/dbconfig", form={"config_calibre_dir": "/proc/self/cwd/library"})
        settings = {"config_uploading": "on", "config_upload_formats": "txt"}
        self.request("/admin/ajaxconfig", form=settings)
        self.request("/shelf/create", form={"title": "Shelf"})

    def add_book(self, name, data):
        book = self.send_file("/upload", "btn-upload", name, data)["location"].split("/")[-1]
        check(book, "the upload failed")
        return book

    def write(self, client, key):
        book = self.add_book(f"{key}.txt", f"The text of {key}.".encode())
        self.request(f"/ajax/toggleread/{book}", b"")
        self.request(f"/shelf/add/1/{book}", b"", headers={"X-Requested-With": "XMLHttpRequest"})

    def read(self):
        # Both routes join the library with tables of app.db.
        books = self.request("/ajax/listbooks?limit=10000")["rows"]
        shelf = set(re.findall(r"key\d+x\d+", self.request("/simpleshelf/1").decode()))
        return [book["title"] for book in books if book["read_status"] and book["title"] in shelf]

    def upload(self, item, name, data):
        return f"/download/{self.add_book(name, data)}/txt"

    def search(self, key):
        return [book["title"] for book in self.request(f"/ajax/listbooks?search={key}")["rows"]]
