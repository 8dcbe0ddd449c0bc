"""A user of Home Assistant who keeps writing through HAProxy, and the checks of those writes.

Home Assistant answers a request before its recorder has committed the new state. A write therefore
counts as acknowledged once the history API, which reads the database, has returned it.
"""

import contextlib
import itertools
import json
import secrets
import sqlite3
import threading
import time
from datetime import UTC, datetime, timedelta
from urllib.parse import urlencode

from common import HTTP, check
from soak.machines import RequestError, request, wait_for

from .machines import PROXY

CLIENT_ID = f"http://{PROXY}/"
ENTITY = "input_text.probe"


def instance_of(value):
    """The start time of the instance that wrote `value` (configuration.yaml)."""
    return float(value.split()[0])


class Client:
    def __init__(self, host, port):
        """Creates the first user of a new installation."""
        self.server = host, port
        self.acknowledged = set()
        self.labels = itertools.count()
        user = {"name": "test", "username": "test", "password": secrets.token_hex()}
        user |= {"client_id": CLIENT_ID, "language": "en"}
        created = wait_for(
            "Home Assistant to start",
            lambda: request(host, port, "POST", "/api/onboarding/users", user),
        )
        tokens = self.log_in(grant_type="authorization_code", code=created["auth_code"])
        self.refresh_token = tokens["refresh_token"]

    def log_in(self, **grant):
        form = urlencode(grant | {"client_id": CLIENT_ID}).encode()
        with HTTP.open("http://{}:{}/auth/token".format(*self.server), form, 30) as response:
            tokens = json.load(response)
        self.headers = {"Authorization": f"Bearer {tokens['access_token']}"}
        return tokens

    def call(self, method, path, body=None, server=None):
        try:
            return request(*(server or self.server), method, path, body, self.headers)
        except RequestError as error:
            if error.code == "status 401":
                with contextlib.suppress(OSError):
                    self.log_in(grant_type="refresh_token", refresh_token=self.refresh_token)
            raise

    def write(self, server=None):
        """Returns the label of a new write."""
        label = f"request-{next(self.labels)}"
        self.call("POST", "/api/services/script/record", {"label": label}, server)
        return label

    def read(self):
        """The values that were recorded recently. They are acknowledged from now on."""
        start = f"{datetime.now(UTC) - timedelta(seconds=20):%Y-%m-%dT%H:%M:%SZ}"
        query = f"filter_entity_id={ENTITY}&skip_initial_state&minimal_response&no_attributes"
        history = json.loads(self.call("GET", f"/api/history/period/{start}?{query}"))
        values = {row["state"] for rows in history for row in rows if " " in row["state"]}
        self.acknowledged |= values
        return values

    def confirm(self, server=None):
        """Waits until a new write is acknowledged."""
        labels = set()

        def is_recorded():
            labels.add(self.write(server))
            return labels & {value.split()[1] for value in self.read()}

        wait_for("a write to appear in the history", is_recorded)

    @contextlib.contextmanager
    def load(self):
        done = threading.Event()

        def work():
            while not done.is_set():
                with contextlib.suppress(RequestError):
                    self.write()
                    self.read()
                time.sleep(0.2)

        thread = threading.Thread(target=work, daemon=True)
        thread.start()
        yield
        check(thread.is_alive(), "the client has crashed")
        done.set()
        thread.join()

    def check_file(self, path, least_instances):
        """Checks a plain SQLite file against what was acknowledged."""
        with contextlib.closing(sqlite3.connect(path)) as db:
            check(db.execute("PRAGMA integrity_check").fetchone() == ("ok",), f"{path} is damaged")
            rows = db.execute(
                "SELECT state FROM states JOIN states_meta USING (metadata_id)"
                " WHERE states_meta.entity_id = ? AND state LIKE '% %' ORDER BY state_id",
                [ENTITY],
            )
            values = [value for (value,) in rows]
        lost = self.acknowledged - set(values)
        check(not lost, f"{len(lost)} acknowledged writes are lost, such as {sorted(lost)[:3]}")
        for earlier, later in itertools.pairwise(values):
            in_order = instance_of(earlier) <= instance_of(later)
            check(in_order, f"a replaced instance wrote {later!r} after {earlier!r}")
        instances = len(set(map(instance_of, self.acknowledged)))
        check(instances >= least_instances, f"only {instances} instances have acknowledged a write")
        print(
            f"{len(self.acknowledged)} writes were acknowledged by {instances} instances. None is "
            f"lost, and none of the {len(values)} rows follows one of a later instance."
        )
