"""Machines that run the application, each with its own network namespace and disk."""

import base64
import http.client
import json
import os
import secrets
import subprocess
import sys
import time
from pathlib import Path

from common import CheckError, check
from device_rig import SERVERS, ip

APP_PORT, HTTP_PORT, RAFT_PORT = 8000, 4001, 7001
WORKERS = 3
PASSWORD = secrets.token_hex()
AUTHORIZATION = {"Authorization": "Basic " + base64.b64encode(f"soak:{PASSWORD}".encode()).decode()}


class RequestError(Exception):
    """A failed request. `code` is from docs/errors.md, or describes what the client saw."""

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


def start_router():
    """Makes this process's network namespace the router between the machines."""
    check(os.getpid() == 1, "use `make soak`, which runs this in new namespaces")
    mount("/run", "1m")
    ip("link set lo up", f"address add {SERVERS} dev lo")
    Path("/proc/sys/net/ipv4/ip_forward").write_text("1")


class Machine:
    def __init__(self, number, disk_bytes):
        self.name = name = f"n{number}"
        self.address, gateway = f"10.7.{number}.2", f"10.7.{number}.1"
        self.inside = ["nsenter", f"--net=/run/netns/{name}"]
        ip(
            f"netns add {name}",
            f"link add name {name} up type veth peer name eth0 netns {name}",
            f"address add {gateway}/24 dev {name}",
        )
        for command in (
            "link set eth0 up",
            "link set lo up",
            f"address add {self.address}/24 dev eth0",
            f"route add default via {gateway}",
        ):
            subprocess.run([*self.inside, "ip", *command.split()], check=True)

        self.disk = Path(name).resolve()
        mount(self.disk, disk_bytes)
        self.directory = self.disk / "data"
        users = self.disk / "users.json"
        users.write_text(json.dumps([{"username": "soak", "password": PASSWORD, "perms": ["all"]}]))
        self.options = {
            "node_id": name,
            "listen": f"{self.address}:{RAFT_PORT}",
            "http": f"{self.address}:{HTTP_PORT}",
            "http_users": str(users),
        }
        self.draining = False
        self.in_flight = set()

    def python(self, *arguments):
        env = os.environ | {
            "PYTHONPATH": str(Path(__file__).parents[1]),
            "HOME": str(self.disk),
            "DJANGO_SETTINGS_MODULE": "soak.shop.settings",
            "SHOP_DATA": str(self.directory),
            "SHOP_OPTIONS": json.dumps(self.options),
        }
        return spawn(self.name, [*self.inside, sys.executable, "-m", *arguments], env)

    def start(self):
        bind = f"--bind={self.address}:{APP_PORT}"
        self.gunicorn = self.python("gunicorn", f"--workers={WORKERS}", bind, "soak.shop.wsgi")

    def migrate(self, target):
        status = self.python("django", "migrate", "shop", target).wait(600)
        check(status == 0, f"the migration failed: see {self.name}.log")

    def workers(self):
        """The process IDs of gunicorn's workers."""
        check(self.gunicorn.poll() is None, f"gunicorn has exited: see {self.name}.log")
        found = subprocess.run(["pgrep", "-P", str(self.gunicorn.pid)], stdout=subprocess.PIPE)
        return set(map(int, found.stdout.split()))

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
