"""The base class of the scenarios."""

import base64
import importlib
import json
import pkgutil
import urllib.error
import urllib.parse
import urllib.request

from common import CheckError, free_addresses

from . import applications

CLIENTS = 4
PASSWORD = "Password-of-1-test"


class Application:
    """One run's client of an application. Paths are relative to a machine's folder."""

    # The name in the table. The name on the command line is that of the file.
    title: str
    language: str
    # Whether the application's own documentation allows several instances on one database.
    instances: str
    # The files outside SQLite for which a deployment needs a shared folder, in words.
    files = None
    # Objects from packages.py. The first package is the application, and gives its version.
    packages: tuple
    # The server's command line. It runs in a machine's folder.
    command: str
    # The values of --database.
    databases: tuple[str, ...]
    # A shell command that runs once, before the first start, and is replicated like the server.
    installer = None
    # A shell command that must succeed before each start.
    before = None
    # Patterns of the files outside SQLite that every machine needs.
    shared = ()
    # A route that answers with status 200 once the application has started.
    ready = "/"
    # How many writes each client makes before the kill, and again after it.
    writes = 25
    # Whether Quorumlite cannot reach the application's SQLite, and must say so instead.
    refused = False
    # A method that sends one request that reads. With it, `--measure` can time the application,
    # provided that `write` is one request too.
    typical_read = None

    def __init__(self, home, env):
        """`home` is the folder of the installation, and `env` finds its commands."""
        self.home, self.env = home, env
        # The active machine, once the application has started.
        self.machine = None
        # The same on every machine, since some applications store it in their database.
        self.port = int(free_addresses(1)[0].split(":")[1])
        self.headers = {}
        handlers = urllib.request.ProxyHandler({}), urllib.request.HTTPCookieProcessor()
        self.opener = urllib.request.build_opener(*handlers)

    def configure(self, folder, port):
        """Writes a machine's configuration, and returns its environment variables."""
        raise NotImplementedError

    def create(self, folder):
        """Creates the databases that must exist before the first start, on one machine."""

    def set_up(self):
        """Does what an administrator does after the first start."""

    def write(self, client, key):
        """Stores the word `key`. Each client, numbered from 0, has its own thread."""
        raise NotImplementedError

    def read(self):
        """Returns all stored keys."""
        raise NotImplementedError

    def finish(self, keys):
        """Uses other features at the end. The stored `keys` and the set of databases must stay."""

    def request(self, path, body=None, *, form=None, method=None, headers=None):
        """Sends bytes, a form or JSON to the active machine. Parses the answer if it is JSON."""
        headers = self.headers | (headers or {})
        if form is not None:
            body = urllib.parse.urlencode(form).encode()
        elif body is not None and not isinstance(body, bytes):
            body = json.dumps(body).encode()
            headers["Content-Type"] = "application/json"
        url = f"http://127.0.0.1:{self.port}{path}"
        request = urllib.request.Request(url, body, headers, method=method)
        try:
            with self.opener.open(request, timeout=60) as response:
                answer = response.read()
        except urllib.error.HTTPError as error:
            raise CheckError(f"{path}: status {error.code}\n{error.read()[:500]}") from None
        is_json = response.headers.get_content_type() == "application/json"
        return json.loads(answer) if is_json and answer else answer


def basic_authorization(user, password):
    return {"Authorization": "Basic " + base64.b64encode(f"{user}:{password}".encode()).decode()}


def names():
    return [module.name.replace("_", "-") for module in pkgutil.iter_modules(applications.__path__)]


def load(name):
    """Returns the subclass of `Application` that the file of this name defines."""
    module = importlib.import_module(f"{applications.__name__}.{name.replace('-', '_')}")
    [found] = (c for c in Application.__subclasses__() if c.__module__ == module.__name__)
    return found
