"""Machines that run both applications, each with its own network namespace and disk."""

import base64
import http.client
import json
import os
import secrets
import subprocess
import sys
import time
from pathlib import Path

from common import CheckError, check, kill
from device_rig import SERVERS, Network, ip

APP_PORT, HTTP_PORT, RAFT_PORT = 8000, 4001, 7001
STANDBY_PORT, STANDBY_RAFT_PORT = 8002, 7002
# The largest packets make the least work for the relay.
MTU = 65535
WORKERS = 3
PASSWORD = secrets.token_hex()
AUTHORIZATION = {"Authorization": "Basic " + base64.b64encode(f"soak:{PASSWORD}".encode()).decode()}


class RequestError(Exception):
    """A failed request. `code` is from docs/reference/errors.md, or says what the client saw."""

    def __init__(self, code, message):
        super().__init__(f"{code}: {message}")
        self.code = code


def request(host, port, method, path, body=None, headers=()):
    """Returns the response's body, which is parsed if it is JSON."""
    connection = http.client.HTTPConnection(host, port, timeout=120)
    try:
        connection.request(method, path, body and json.dumps(body).encode(), dict(headers))
        response = connection.getresponse()
        result = response.read()
    except ConnectionRefusedError as error:
        raise RequestError("refused", error) from None
    except TimeoutError as error:
        raise RequestError("no response", error) from None
    except (OSError, http.client.HTTPException) as error:
        raise RequestError("disconnected", repr(error)) from None
    finally:
        connection.close()
    if result.startswith(b"{"):
        result = json.loads(result)
        for part in result, *result.get("results", ()):
            if "code" in part:
                raise RequestError(part["code"], part["error"])
    # gunicorn sends this page if a worker that it aborts can still answer. The outcome is unknown.
    if isinstance(result, bytes) and b"<h1><p>Internal Server Error" in result:
        raise RequestError("aborted", "gunicorn has aborted the request")
    if response.status != 200:
        code = response.getheader("X-Quorumlite-Code", f"status {response.status}")
        raise RequestError(code, result)
    return result


def wait_for(what, condition, timeout=120):
    """Returns the first true result of `condition`. A failed request counts as false."""
    deadline = time.monotonic() + timeout
    while time.monotonic() < deadline:
        try:
            if result := condition():
                return result
        except RequestError as error:
            result = error
        time.sleep(0.25)
    raise CheckError(f"waited {timeout:.0f} s for {what}; the last result was {result}")


def spawn(name, command, env=None):
    """Starts a process group whose output goes to NAME.log."""
    with open(f"{name}.log", "a") as log:
        return subprocess.Popen(command, env=env, stdout=log, stderr=log, start_new_session=True)


def mount(path, size):
    Path(path).mkdir(exist_ok=True)
    subprocess.run(["mount", "-t", "tmpfs", "-o", f"size={size}", "tmpfs", path], check=True)


def pgrep(*arguments):
    found = subprocess.run(["pgrep", *map(str, arguments)], stdout=subprocess.PIPE)
    return set(map(int, found.stdout.split()))


def start_router():
    """Makes this process's network namespace the router between the machines."""
    check(os.getpid() == 1, "use `make soak`, which runs this in new namespaces")
    ip("link set lo up", f"address add {SERVERS} dev lo")
    Path("/proc/sys/net/ipv4/ip_forward").write_text("1")


class Machine:
    def __init__(self, number, disk_bytes, round_trip):
        self.name = name = f"n{number}"
        # A packet to another machine crosses two such links.
        self.network = Network(round_trip / 2, incoming=True, mtu=MTU)
        self.address = self.network.address
        self.disk = Path(name).resolve()
        mount(self.disk, disk_bytes)
        self.directory = self.disk / "data"
        self.hung_flag = self.disk / "hung"
        self.standby_file = self.disk / "standby/app.db"
        self.standby_file.parent.mkdir()
        self.uploads = self.disk / "standby/uploads"
        users = self.disk / "users.json"
        users.write_text(json.dumps([{"username": "soak", "password": PASSWORD, "perms": ["all"]}]))
        self.options = {
            "node_id": name,
            "listen": f"{self.address}:{RAFT_PORT}",
            "http": f"{self.address}:{HTTP_PORT}",
            "http_users": str(users),
        }
        self.standby_options = {"node_id": name, "listen": f"{self.address}:{STANDBY_RAFT_PORT}"}
        self.draining = False
        self.in_flight = set()

    def python(self, *arguments, **variables):
        variables |= {
            "PYTHONPATH": str(Path(__file__).parents[1]),
            "HOME": str(self.disk),
            "LD_PRELOAD": os.path.abspath("hung_disk.so"),
            "HUNG_DISK_FLAG": str(self.hung_flag),
            "DJANGO_SETTINGS_MODULE": "soak.shop.settings",
            "SHOP_DATA": str(self.directory),
            "SHOP_OPTIONS": json.dumps(self.options),
        }
        command = [sys.executable, "-m", *map(str, arguments)]
        return self.network.thread.submit(
            spawn, self.name, command, os.environ | variables
        ).result()

    def standby_tool(self, command, *arguments):
        """Repeats a `quorumlite` command on the standby application's node until it succeeds."""
        words = "quorumlite", command, f"{self.standby_file}.quorumlite", *arguments
        wait_for(f"`{command}`: see {self.name}.log", lambda: self.python(*words).wait(120) == 0)

    def start(self):
        self.start_gunicorn()
        replicated = ["--database", self.standby_file, "--files", self.uploads]
        run = ["quorumlite", "run", *replicated, "--instances=one", "--"]
        arguments = [self.standby_file, self.uploads, self.name, self.address, STANDBY_PORT]
        server = ["-m", "soak.shop.standby", *arguments]
        variables = {f"QUORUMLITE_{k.upper()}": v for k, v in self.standby_options.items()}
        self.supervisor = self.python(*run, sys.executable, *server, **variables)

    def kill(self):
        kill(self.gunicorn)
        kill(self.supervisor)

    def start_gunicorn(self):
        bind = f"--bind={self.address}:{APP_PORT}"
        self.gunicorn = self.python("gunicorn", f"--workers={WORKERS}", bind, "soak.shop.wsgi")

    def migrate(self, target, database="main"):
        status = self.python("django", "migrate", "shop", target, "--database", database).wait(600)
        check(status == 0, f"the migration failed: see {self.name}.log")

    def manage_tenants(self, command, count):
        status = self.python("soak.shop.tenants", command, count).wait(600)
        check(status == 0, f"the command `{command}` failed for the tenants: see {self.name}.log")

    def workers(self):
        """The process IDs of gunicorn's workers."""
        check(self.gunicorn.poll() is None, f"gunicorn has exited: see {self.name}.log")
        return pgrep("--parent", self.gunicorn.pid)

    def processes(self):
        check(self.supervisor.poll() is None, f"`quorumlite run` has exited: see {self.name}.log")
        return pgrep("--ns", self.supervisor.pid, "--nslist=net")

    def app(self, method, path, body=None):
        """Sends a request to Django."""
        return request(self.address, APP_PORT, method, path, body)

    def api(self, method, path, body=None, headers=()):
        """Sends a request to the node's HTTP API."""
        return request(self.address, HTTP_PORT, method, path, body, AUTHORIZATION | dict(headers))

    def status(self):
        return self.api("GET", "/api/status")["status"]

    def wait_until_ready(self):
        wait_for(
            f"{self.name} to be ready",
            lambda: len(self.workers()) == WORKERS and self.api("GET", "/readyz?sync"),
        )
