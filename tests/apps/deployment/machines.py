"""Three machines with the addresses and paths of examples/deployment, on one bridge."""

import contextlib
import os
import re
import shlex
import subprocess
import sys
from pathlib import Path

from common import check
from device_rig import ip
from soak.machines import RequestError, mount, request, spawn

EXAMPLES = Path(__file__).parents[3] / "examples/deployment"
PROXY, HEALTH_PORT = "10.0.0.10", 7080
HOME = Path("/srv/app")
DATABASE = "config/home-assistant_v2.db"
DIRECTORY = f"{DATABASE}.quorumlite"


def install(home, venv):
    """The wheel's environment stands in for the tool's archive: both have bin/quorumlite."""
    (home / "quorumlite").symlink_to(sys.prefix)
    (home / "venv").symlink_to(venv)


def start_network(venv):
    """Makes this process's namespace the machine of the proxies and of Prometheus."""
    check(os.getpid() == 1, "use `make deployment-test`, which runs this in new namespaces")
    mount("/run", "1m")
    mount("/srv", "1g")
    Path("/srv/backups").mkdir()
    HOME.mkdir()
    install(HOME, venv)
    ip("link set lo up", "link add lan up type bridge", f"address add {PROXY}/24 dev lan")


def unit_command(variables):
    """The unit's ExecStart, expanded as systemd would."""
    unit = (EXAMPLES / "app.service").read_text().replace("\\\n", " ")
    words = shlex.split(re.search(r"^ExecStart=(.*)", unit, re.M)[1])
    return [re.sub(r"\$\{(\w+)}", lambda name: variables[name[1]], word) for word in words]


def send(pids, number):
    for pid in pids:
        with contextlib.suppress(ProcessLookupError):
            os.kill(pid, number)


class Machine:
    def __init__(self, number, venv):
        self.name = name = f"n{number}"
        self.address = f"10.0.0.{number}"
        ip(
            f"netns add {name}",
            f"link add name {name} up master lan type veth peer name eth0 netns {name}",
        )
        self.ip("link set lo up")
        self.ip("link set eth0 up")
        self.ip(f"address add {self.address}/24 dev eth0")
        self.ip(f"route add default via {PROXY}")

        self.disk = Path(name).resolve()
        self.disk.mkdir()
        install(self.disk, venv)
        text = (EXAMPLES / "quorumlite.env").read_text()
        self.variables = dict(re.findall(r"^(\w+)=(.*)", text, re.M))
        for own in "QUORUMLITE_NODE_ID", "QUORUMLITE_LISTEN", "HEALTH_ADDRESS":
            value = self.variables[own]
            self.variables[own] = value.replace("n1", name).replace("10.0.0.1", self.address)
        path = f"{HOME}/venv/bin:{HOME}/quorumlite/bin:{os.environ['PATH']}"
        # Without UV_OFFLINE, each start would spend minutes trying to download optional packages.
        self.environment = {"HOME": str(HOME), "PATH": path, "UV_OFFLINE": "1"}

    def ip(self, command):
        subprocess.run(["ip", "-netns", self.name, *command.split()], check=True)

    def inside(self, command):
        """`command` with this machine's network, and with its disk as the working directory."""
        enter = f'mount --bind "$0" {HOME} && cd {HOME} && exec "$@"'
        namespaces = ["nsenter", f"--net=/run/netns/{self.name}", "unshare", "--mount"]
        return [*namespaces, "sh", "-c", enter, self.disk, *command]

    def start(self):
        """Does what `systemctl start app` would."""
        command = self.inside(unit_command(self.variables))
        self.service = spawn(self.name, command, self.environment | self.variables)

    def start_on_sqlite(self):
        command = unit_command(self.variables)
        command = self.inside(command[command.index("--") + 1 :])
        self.service = spawn(self.name, command, self.environment)

    def stop(self, statuses=(0,)):
        self.service.terminate()
        status = self.service.wait(45)
        check(status in statuses, f"the service ended with {status}: see {self.name}.log")

    def shell(self, line):
        """Runs a command of the guide, and prints it with its output."""
        done = subprocess.run(
            self.inside(["sh", "-c", line]),
            env=self.environment | self.variables,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            timeout=120,
        )
        print(f"{self.name}$ {line}\n{done.stdout}", end="")
        check(done.returncode == 0, f"that command ended with {done.returncode}")
        return done.stdout

    def wait_until_it_can_stop(self):
        self.shell(f"until quorumlite health {DIRECTORY} --can-stop; do sleep 1; done")

    def processes(self):
        """The arguments of each live process on this machine, by ID."""
        found = {}
        for process in Path("/proc").glob("[0-9]*"):
            with contextlib.suppress(OSError):
                if (process / "ns/net").samefile(f"/run/netns/{self.name}"):
                    found[int(process.name)] = (process / "cmdline").read_text().split("\0")
        return found

    def application(self):
        """The ID of Home Assistant's process, if it runs here."""
        is_hass = {
            pid: f"{HOME}/venv/bin/hass" in args[:2] for pid, args in self.processes().items()
        }
        return min(filter(is_hass.get, is_hass), default=None)

    def signal_all(self, number):
        send(self.processes(), number)

    def health(self):
        """The status of the health route, or else what has happened instead."""
        try:
            request(self.address, HEALTH_PORT, "GET", "/active")
        except RequestError as error:
            return error.code
        return "status 200"

    def metric(self, name):
        text = request(self.address, HEALTH_PORT, "GET", "/metrics").decode()
        found = re.search(rf"^quorumlite_{name}{{.*}} (.+)$", text, re.M)
        return found and float(found[1])
