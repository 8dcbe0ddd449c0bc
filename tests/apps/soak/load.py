"""Clients that send requests at a steady rate and record every outcome."""

import base64
import random
import threading
import time
from concurrent.futures import ThreadPoolExecutor

from .checks import Request
from .device import Device
from .machines import STANDBY_PORT, RequestError, request
from .payments import new_payment, statements
from .shop import DATABASES, first_payment

UPLOAD_SLOTS = 200


def new_upload():
    """A change of the file in one slot. If the slot is empty, the file is created instead."""
    (limit,) = random.choices([0, 50_000, 3_000_000], weights=[2, 97, 1])
    return {
        "slot": random.randrange(UPLOAD_SLOTS),
        "action": random.choice(["replace", "overwrite", "rename", "delete"]),
        "data": base64.b64encode(random.randbytes(random.randint(0, limit))).decode(),
    }


def expect_once(reference, count):
    if count != 1:
        raise RequestError("wrong result", f"{count} rows have the reference {reference}")


class Load:
    """Each client waits for its response. Clients keep calling a machine that has a fault."""

    def __init__(self, deployment, rate, seconds):
        self.deployment = deployment
        self.tenants = deployment.tenants
        self.acknowledged = {name: first_payment(name) for name in deployment.databases}
        now = time.time()
        self.requests = [
            Request("setup", "n1", now, now, reference, database=name)
            for name, reference in self.acknowledged.items()
        ]
        self.device = Device(deployment.device, self.requests, longest_outage=seconds / 12)
        self.stopping = threading.Event()
        each = (
            self.django_write,
            self.django_write,
            self.django_read,
            self.http_write,
            self.http_read,
            self.standby_write,
            self.standby_upload,
        )
        clients = [(client, machine) for machine in deployment.machines for client in each]
        clients += [(self.replica_write,), (self.device.step,)]
        self.period = len(clients) / rate
        pool = ThreadPoolExecutor(len(clients))
        self.clients = [pool.submit(self.repeat, *client) for client in clients]

    def repeat(self, client, *arguments):
        due = time.monotonic()
        while not self.stopping.wait(due - time.monotonic()):
            due = time.monotonic() + random.uniform(0, 2 * self.period)
            client(*arguments)

    def check_clients(self):
        """Raises the exception of a client that has ended."""
        for client in self.clients:
            if client.done():
                client.result()

    def stop(self):
        self.stopping.set()
        for client in self.clients:
            client.result(300)
        self.device.connect()

    def send(self, client, machine, database, call, writes=None):
        """Records a request, unless the machine is draining. Returns whether it succeeded."""
        machine.in_flight.add(call)
        start, code, message = time.time(), None, ""
        try:
            if machine.draining:
                return False
            self.tenants.note_use(database)
            call()
            if writes:
                self.acknowledged[database] = writes
        except RequestError as error:
            code, message = error.code, str(error)
        finally:
            machine.in_flight.remove(call)
            self.tenants.note_use(database)
        # The standby application listens on one machine, so the others refuse.
        if (database, code) != ("standby", "refused"):
            self.requests.append(
                Request(client, machine.name, start, time.time(), writes, code, message, database)
            )
        return code is None

    def next_write(self):
        """One of Django's databases, which half of the time is a tenant's, and a payment for it."""
        database = random.choice([random.choice(DATABASES), self.tenants.to_write()])
        return database, new_payment(database)

    def last_payment(self):
        """One of Django's databases, and the last payment that any machine acknowledged in it."""
        database = random.choice([random.choice(DATABASES), self.tenants.to_read()])
        return database, self.acknowledged[database]

    def django_write(self, machine):
        database, payment = self.next_write()

        def call():
            machine.app("POST", f"/{database}/payments", payment)

        self.send("django write", machine, database, call, payment["reference"])

    def django_read(self, machine, payment=None):
        database, reference = payment or self.last_payment()

        def call():
            expect_once(reference, machine.app("GET", f"/{database}/payments/{reference}")["count"])

        self.send("django read", machine, database, call)

    def http_write(self, machine):
        """Repeats a write with the same idempotency key, on any machine, until it succeeds."""
        database, payment = self.next_write()
        body = [[sql, *values] for sql, values in statements(**payment)]
        headers = {"Idempotency-Key": payment["reference"]}

        def call():
            machine.api("POST", f"/db/execute?transaction&db={database}", body, headers)

        # One in twenty successful requests is repeated too, as if the response had been lost.
        while (
            not self.send("http write", machine, database, call, payment["reference"])
            or random.random() < 0.05
        ):
            time.sleep(0.1)
            machine = random.choice(self.deployment.machines)

    def http_read(self, machine, payment=None):
        database, reference = payment or self.last_payment()
        body = [["SELECT count(*) FROM shop_payment WHERE reference = ?", reference]]

        def call():
            reply = machine.api("POST", f"/db/query?db={database}", body)
            expect_once(reference, reply["results"][0]["values"][0][0])

        self.send("http read", machine, database, call)

    def fill_connection_caches(self):
        """Reads every tenant. Each node keeps idle connections, up to `max_cache_bytes`."""

        def read_all(machine):
            for name in self.tenants.names:
                self.http_read(machine, (name, self.acknowledged[name]))

        with ThreadPoolExecutor() as pool:
            list(pool.map(read_all, self.deployment.machines))

    def fill_standby_cache(self):
        """Fills the 8 MiB of its log's cache with small commits, which displace large uploads."""
        for machine in self.deployment.machines * 200:
            self.standby_write(machine, note_bytes=40_000)

    def standby_write(self, machine, note_bytes=None):
        return self.standby_request("standby write", machine, new_payment("standby", note_bytes))

    def standby_upload(self, machine):
        self.standby_request("standby upload", machine, new_payment("standby"), new_upload())

    def standby_request(self, client, machine, payment, upload=None):
        """Ignores which machine is active, so that a replaced instance gets writes too."""
        body = {"statements": statements(**payment), "upload": upload}

        def call():
            request(machine.address, STANDBY_PORT, "POST", "/", body)

        return self.send(client, machine, "standby", call, payment["reference"])

    def replica_write(self):
        """Queues a write and reads locally. Neither may ever fail."""
        database, start = random.choice(DATABASES), time.time()
        payment = new_payment(database)
        handle = f"node.database({database!r})"
        self.deployment.replica(f"{handle}.outbox.add_batch({statements(**payment)!r})")
        self.deployment.replica(f"{handle}.query('SELECT max(id) FROM shop_payment')")
        self.requests.append(
            Request(
                "outbox", "replica", start, time.time(), payment["reference"], database=database
            )
        )
