"""The base class of the scenarios."""

import base64
import contextlib
import http.cookiejar
import importlib
import json
import pkgutil
import shlex
import urllib.error
import urllib.parse
import urllib.request

from common import CheckError, free_addresses

from . import applications

CLIENTS = 4
PASSWORD = "Password-of-1-test"


class StatusError(CheckError):
    """The application has answered with the status of an error."""

    def __init__(self, path, status, body):
        super().__init__(f"{path}: status {status}\n{body[:500]}")
        self.status = status


class Application:
    """One run's client of an application. Paths are relative to a machine's folder."""

    # The name in the table. The name on the command line is that of the file.
    title: str
    language: str
    # Whether the application's own documentation allows several instances on one database.
    instances: str
    # Objects from packages.py. The first package is the application, and gives its version.
    packages: tuple
    # The server's command line. A shell expands its variables, in a machine's folder.
    command: str
    # The values of --database.
    databases: tuple[str, ...]
    # The values of --files and of --exclude.
    files = ()
    exclude = ()
    # A shell command that runs once, before the first start, and is replicated like the server.
    installer = None
    # A shell command that must succeed before each start.
    before = None
    # A route that answers with status 200 once the application has started.
    ready = "/"
    # How many writes each client makes before the kill, and again after it.
    writes = 25
    # Whether Quorumlite cannot reach the application's SQLite, and must say so instead.
    refused = False
    # Whether the server starts as root. Other users cannot run the scenario.
    needs_root = False
    # Whether the application indexes a write after its answer, so that a kill can prevent that.
    indexes_late = False
    # A method that sends one request that reads. With it, `--measure` can time the application,
    # provided that `write` is one request too.
    typical_read = None

    def __init__(self, home, env):
        """`home` is the folder of the installation, and `env` finds its commands."""
        self.home, self.env = home, env
        # The active machine, once the application has started.
        self.machine = None
        # The same on every machine, since some applications store it in their database.
        self.port = free_port()
        self.headers = {}
        # What a login has given the client: headers, and cookies.
        self.credentials, self.cookies = {}, http.cookiejar.CookieJar()
        self.opener = create_opener(self.cookies)

    @classmethod
    def run_options(cls):
        """The options of `quorumlite run` that say what is replicated."""
        values = {"--database": cls.databases, "--files": cls.files, "--exclude": cls.exclude}
        return [word for option in values for value in values[option] for word in (option, value)]

    @classmethod
    def command_line(cls, *flags):
        """The shell command of each machine. The table shows it without the harness's `flags`."""
        before = ["--before", cls.before] if cls.before else []
        options = [*cls.run_options(), "--instances", "one", *before, *flags]
        return f"quorumlite run {shlex.join(options)} -- {cls.command}"

    @classmethod
    def features(cls):
        """What a user sees and the harness checks, according to the methods that `cls` defines."""
        methods = {
            "session": "is_logged_in",
            "login": "log_in",
            "uploads": "upload",
            "search": "search",
        }
        return [feature for feature, method in methods.items() if method in vars(cls)]

    def other_servers(self, folder):
        """Returns a context in which the servers outside the cluster run. They may use `folder`."""
        return contextlib.nullcontext()

    def launcher(self, folder):
        """Returns the words that go before each command of the machine with this folder."""
        return []

    def configure(self, folder, port):
        """Writes a machine's configuration, and returns its environment variables."""
        raise NotImplementedError

    def create(self, folder):
        """Creates the data that must exist before the first start, on one machine."""

    def set_up(self):
        """Does what an administrator does after the first start."""

    def write(self, client, key):
        """Stores the word `key`. Each client, numbered from 0, has its own thread.

        The result is passed to `upload`.
        """
        raise NotImplementedError

    def read(self):
        """Returns all stored keys."""
        raise NotImplementedError

    def log_in(self):
        """Logs in with a password. `set_up` calls this to start the session that must survive."""
        raise NotImplementedError

    def is_logged_in(self):
        """Whether the server accepts the session. The status 401 or 403 also means no."""
        raise NotImplementedError

    def upload(self, item, name, data):
        """Stores a text file for the `item` that `write` has returned. Returns its address."""
        raise NotImplementedError

    def download(self, address):
        """Returns the bytes of an upload."""
        return self.request(address)

    def search(self, key):
        """Returns the keys that the application's search finds for `key`."""
        raise NotImplementedError

    def finish(self, keys):
        """Uses other features at the end. The stored `keys` and the databases must stay.

        Returns the paths of the databases that this adds, if any.
        """

    def forget_session(self):
        self.credentials = {}
        self.cookies.clear()

    def send_file(self, path, field, name, data, form=None):
        """Submits a form with a text file, as a browser does."""
        parts = [(f'name="{k}"', str(value).encode()) for k, value in (form or {}).items()]
        parts.append((f'name="{field}"; filename="{name}"\r\nContent-Type: text/plain', data))
        body = b"".join(
            f"--part\r\nContent-Disposition: form-data; {head}\r\n\r\n".encode() + value + b"\r\n"
            for head, value in parts
        )
        headers = {"Content-Type": "multipart/form-data; boundary=part"}
        return self.request(path, body + b"--part--\r\n", headers=headers)

    def request(self, path, body=None, *, form=None, method=None, headers=None):
        """Sends bytes, a form or JSON to the active machine. Parses the answer if it is JSON."""
        headers = self.headers | self.credentials | (headers or {})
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
            raise StatusError(path, error.code, error.read()) from None
        is_json = response.headers.get_content_type() == "application/json"
        return json.loads(answer) if is_json and answer else answer


def create_opener(cookies=None):
    handlers = urllib.request.ProxyHandler({}), urllib.request.HTTPCookieProcessor(cookies)
    return urllib.request.build_opener(*handlers)


def free_port():
    return int(free_addresses(1)[0].split(":")[1])


def basic_authorization(user, password):
    return {"Authorization": "Basic " + base64.b64encode(f"{user}:{password}".encode()).decode()}


def names():
    return [module.name.replace("_", "-") for module in pkgutil.iter_modules(applications.__path__)]


def load(name):
    """Returns the subclass of `Application` that the file of this name defines."""
    module = importlib.import_module(f"{applications.__name__}.{name.replace('-', '_')}")
    [found] = (c for c in Application.__subclasses__() if c.__module__ == module.__name__)
    return found
