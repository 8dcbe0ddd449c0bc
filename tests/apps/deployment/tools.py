"""Checks the files in examples/deployment with the programs that read them."""

import json
import math
import os
import re
import shutil
import subprocess
from pathlib import Path
from urllib.parse import urlencode

from common import check
from soak.machines import request, spawn, wait_for

from .machines import EXAMPLES, PROXY

PROGRAMS = ["caddy", "haproxy", "ip", "prometheus", "promtool", "systemd-analyze"]
HAPROXY, CADDY, PROMETHEUS = (PROXY, 80), (PROXY, 8080), (PROXY, 9090)


def require_programs():
    missing = ", ".join(program for program in PROGRAMS if not shutil.which(program))
    hint = "apt-get install caddy haproxy iproute2 prometheus systemd"
    check(not missing, f"cannot find {missing}. On Debian, run `{hint}`")


def caddy_environment():
    """Keeps Caddy's state out of the user's home."""
    return {"PATH": os.environ["PATH"], "HOME": os.getcwd()}


def check_files():
    for line in (
        "haproxy -c -f haproxy.cfg",
        "caddy validate --config Caddyfile",
        "promtool check config prometheus.yml",
        "promtool test rules alerts.test.yml",
        "systemd-analyze verify ./app.service",
    ):
        done = subprocess.run(
            line.split(), cwd=EXAMPLES, env=caddy_environment(), capture_output=True, text=True
        )
        # systemd only warns about a line that it ignores.
        is_valid = done.returncode == 0 and "app.service" not in done.stderr
        check(is_valid, f"`{line}` failed:\n{done.stdout}{done.stderr}")
        print(f"{line}: ok")


def start_servers():
    spawn("haproxy", ["haproxy", "-db", "-f", EXAMPLES / "haproxy.cfg"])
    caddyfile = (EXAMPLES / "Caddyfile").read_text()
    Path("Caddyfile").write_text(caddyfile.replace("app.example.com", f":{CADDY[1]}"))
    spawn("caddy", ["caddy", "run"], caddy_environment())
    spawn(
        "prometheus",
        ["prometheus", f"--config.file={EXAMPLES}/prometheus.yml", "--storage.tsdb.path=tsdb"],
    )


def query(expression):
    """The values of an instant query, except for NaN, which Grafana does not draw."""
    answer = request(*PROMETHEUS, "GET", "/api/v1/query?" + urlencode({"query": expression}))
    values = [float(series["value"][1]) for series in answer["data"]["result"]]
    return [value for value in values if not math.isnan(value)]


def check_monitoring():
    """Needs a healthy cluster that is being written to."""
    (job,) = request(*PROMETHEUS, "GET", "/api/v1/label/job/values")["data"]
    panels = json.loads((EXAMPLES / "dashboard.json").read_text())["panels"]
    queries = [target["expr"] for panel in panels for target in panel["targets"]]
    for text in queries:
        text = text.replace("$job", job).replace("$__rate_interval", "20s")
        wait_for(f"a result of {text}", lambda text=text: query(text), 30)
    # The unit tests of the rules would not notice that a metric has been renamed.
    used = set(re.findall(r"quorumlite_\w+", (EXAMPLES / "alerts.yml").read_text()))
    # These nodes have a secret, and no certificate.
    for name in used - {"quorumlite_certificate_remaining_seconds"}:
        check(query(name), f"alerts.yml uses {name}, which no node reports")
    wait_for("no alert to be pending or firing", lambda: not query("ALERTS"), 30)
    print(f"All {len(queries)} queries of the dashboard have results, and there is no alert.")
