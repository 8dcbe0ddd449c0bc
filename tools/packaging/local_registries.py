"""Registries on loopback, for test_publish.py.

PyPI's and npm's are real servers: pypiserver and Verdaccio. Those for crates.io and the Central
Portal follow the documentation of their APIs, so they cannot show that we have read it correctly.
"""

import contextlib
import email
import hashlib
import http.server
import io
import json
import socket
import struct
import subprocess
import threading
import zipfile
from xml.etree import ElementTree

from project import WORK, wait_until

TOOLS = WORK / "publishing"
PYPISERVER = TOOLS / "bin/pypi-server"
VERDACCIO = TOOLS / "node_modules/.bin/verdaccio"
REQUIRED_IN_POM = ["name", "description", "url", "licenses/license", "developers/developer"]
REQUIRED_IN_POM += ["scm/url", "scm/connection"]


@contextlib.contextmanager
def server_process(command):
    """Runs `command(port)`, and returns its URL once it listens."""
    with socket.create_server(("127.0.0.1", 0)) as unused:
        address = unused.getsockname()

    def listens():
        assert process.poll() is None, "the server has ended"
        with socket.socket() as client:
            return client.connect_ex(address) == 0

    with subprocess.Popen(command(str(address[1]))) as process:
        try:
            wait_until(listens, "the server to listen")
            yield f"http://127.0.0.1:{address[1]}"
        finally:
            process.kill()


def pypiserver(folder):
    options = ["--host", "127.0.0.1", "--authenticate", ".", "--passwords", "."]
    options += ["--disable-fallback", "--hash-algo", "sha256", folder]
    return server_process(lambda port: [PYPISERVER, "run", "--port", port, *options])


def verdaccio(folder):
    """It has no uplink, so it neither asks npm's registry nor forwards anything to it."""
    anyone = {"access": "$all", "publish": "$all"}
    config = {"storage": "storage", "max_body_size": "200mb", "packages": {"**": anyone}}
    (folder / "config.yaml").write_text(json.dumps(config | {"log": {"level": "warn"}}))
    options = ["--config", folder / "config.yaml"]
    return server_process(lambda port: [VERDACCIO, "--listen", f"127.0.0.1:{port}", *options])


class Files(http.server.ThreadingHTTPServer):
    """Serves the files in `folder`. A subclass handles uploads in `receive`."""

    def __init__(self, folder):
        super().__init__(("127.0.0.1", 0), Handler)
        self.folder, self.url = folder, f"http://127.0.0.1:{self.server_port}"

    def __enter__(self):
        threading.Thread(target=self.serve_forever, daemon=True).start()
        return self

    def __exit__(self, *_):
        self.shutdown()
        self.server_close()

    def store(self, path, content):
        (self.folder / path).parent.mkdir(parents=True, exist_ok=True)
        (self.folder / path).write_bytes(content)

    def redirection(self, path):
        return None


class Handler(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        file = self.server.folder / self.path.lstrip("/")
        if file.is_file():
            self.answer(200, file.read_bytes())
        elif location := self.server.redirection(self.path):
            self.answer(302, b"", location)
        else:
            self.answer(404, b"")

    def do_POST(self):
        body = self.rfile.read(int(self.headers["Content-Length"]))
        status, text = self.server.receive(self.path, self.headers, body)
        self.answer(status, text.encode())

    def do_PUT(self):
        self.do_POST()

    def answer(self, status, body, location=None):
        self.send_response(status)
        self.send_header("Content-Length", str(len(body)))
        if location:
            self.send_header("Location", location)
        self.end_headers()
        self.wfile.write(body)

    def log_message(self, *_):
        pass


class CratesIo(Files):
    """A sparse index with Cargo's API for publishing. Other people's crates come from crates.io."""

    def __init__(self, folder):
        super().__init__(folder)
        self.names = []
        # The rate limit: it refuses crates once it has this many.
        self.limit = None
        config = {"api": self.url, "dl": f"{self.url}/crates"}
        self.store("index/config.json", json.dumps(config).encode())

    def redirection(self, path):
        if "quorumlite" in path:
            return None
        if path.startswith("/index/"):
            return f"https://index.crates.io{path.removeprefix('/index')}"
        return f"https://static.crates.io{path}"

    def receive(self, _path, _headers, body):
        (length,) = struct.unpack_from("<I", body)
        about, crate = json.loads(body[4 : 4 + length]), body[8 + length :]
        name, needed = about["name"], {dependency["name"] for dependency in about["deps"]}
        if len(self.names) == self.limit:
            return 429, "too many new crates"
        if name in self.names or {it for it in needed if "quorumlite" in it} - {*self.names, name}:
            return 400, f"{name} exists, or a dependency does not"
        for dependency in about["deps"]:
            dependency["req"] = dependency.pop("version_req")
            if alias := dependency.pop("explicit_name_in_toml", None):
                dependency |= {"package": dependency["name"], "name": alias}
        entry = {key: about[key] for key in ("name", "vers", "deps", "features", "links")}
        entry |= {"cksum": hashlib.sha256(crate).hexdigest(), "yanked": False}
        self.store(f"index/{name[:2]}/{name[2:4]}/{name}", json.dumps(entry).encode())
        self.store(f"crates/{name}/{about['vers']}/download", crate)
        self.names.append(name)
        return 200, "{}"


class CentralPortal(Files):
    """Validates a bundle by Maven Central's requirements, and then serves its files."""

    def __init__(self, folder, authorization, keyring):
        super().__init__(folder)
        self.authorization, self.keyring = authorization, keyring
        self.statuses = []

    def receive(self, path, headers, body):
        if headers["Authorization"] != self.authorization:
            return 401, "invalid token"
        if path == "/status?id=the-id":
            return 200, json.dumps(self.statuses.pop(0))
        form = email.message_from_bytes(
            f"Content-Type: {headers['Content-Type']}\r\n\r\n".encode() + body
        )
        [part] = form.get_payload()
        assert part.get_param("name", header="Content-Disposition") == "bundle"
        with zipfile.ZipFile(io.BytesIO(part.get_payload(decode=True))) as bundle:
            files = {name: bundle.read(name) for name in bundle.namelist()}
        if errors := list(self.errors(files)):
            last = {"deploymentState": "FAILED", "errors": errors}
        else:
            last = {"deploymentState": "PUBLISHED"}
            for name, content in files.items():
                self.store(name, content)
        self.statuses = [{"deploymentState": "VALIDATING"}, last]
        return 201, "the-id"

    def errors(self, files):
        for name, content in files.items():
            if name.endswith((".asc", ".md5", ".sha1")):
                continue
            if (self.folder / name).exists():
                yield f"{name} already exists"
            for algorithm in ("md5", "sha1"):
                digest = hashlib.new(algorithm, content).hexdigest().encode()
                if files.get(f"{name}.{algorithm}") != digest:
                    yield f"{name} lacks its {algorithm}"
            self.store("signature", files.get(f"{name}.asc", b""))
            gpgv = ["gpgv", "--keyring", self.keyring, self.folder / "signature", "-"]
            if subprocess.run(gpgv, input=content, capture_output=True, check=False).returncode:
                yield f"{name} has no valid signature"
            if name.endswith(".pom"):
                yield from self.errors_of_component(name.removesuffix(".pom"), files)

    def errors_of_component(self, stem, files):
        pom = ElementTree.fromstring(files[f"{stem}.pom"])
        namespaces = {"": "http://maven.apache.org/POM/4.0.0"}
        for field in REQUIRED_IN_POM:
            if pom.find(field, namespaces) is None:
                yield f"{stem}.pom lacks {field}"
        if b"${" in files[f"{stem}.pom"]:
            yield f"{stem}.pom has an unresolved property"
        packaging = pom.findtext("packaging", "jar", namespaces)
        for ending in [f".{packaging}", "-sources.jar", "-javadoc.jar"]:
            if stem + ending not in files:
                yield f"{stem}{ending} is missing"
