"""Clients that send requests at a steady rate and record every outcome."""

import random
import secrets
import threading
import time
import uuid
from concurrent.futures import ThreadPoolExecutor

from common import check

from .checks import Request
from .machines import STANDBY_PORT, RequestError, request
from .shop import ACCOUNTS, DATABASES


def new_payment(note_bytes=2000):
    return {
        "reference": uuid.uuid4().hex,
        "account": random.randint(1, ACCOUNTS),
        "amount": random.randint(1, 1000),
        # This fills the Raft log without enlarging the database.
        "note": secrets.token_urlsafe(note_bytes),
    }


def statements(reference, account, amount, note):
    """What Django's view does, in SQL."""
    update = "UPDATE shop_account SET balance = balance + ?, note = ? WHERE id = ?"
    insert = "INSERT INTO shop_payment(reference, account_id, amount) VALUES (?, ?, ?)"
    return [(update, [amount, note, account]), (insert, [reference, account, amount])]


def expect_once(reference, count):
    if count != 1:
        raise RequestError("wrong result", f"{count} rows have the reference {reference}")


class Load:
    """Each client waits for its response. Clients keep calling a machine that has a fault."""

    def __init__(self, deployment, rate):
        self.deployment = deployment
        self.requests = []
        self.acknowledged = {"main": "old-000000001"}
        self.stopping = threading.Event()
        each = (
            self.django_write,
            self.django_write,
            self.django_read,
            self.http_write,
            self.http_read,
            self.standby_write,
        )
        clients = [(client, machine) for machine in deployment.machines for client in each]
        clients.append((self.replica_write,))
        self.period = len(clients) / rate
        pool = ThreadPoolExecutor(len(clients))
        self.clients = [pool.submit(self.repeat, *client) for client in clients]

    def repeat(self, client, *arguments):
        due = time.monotonic()
        while not self.stopping.wait(due - time.monotonic()):
            due = time.monotonic() + random.uniform(0, 2 * self.period)
            client(*arguments)

    def stop(self):
        self.stopping.set()
        for client in self.clients:
            client.result(300)
        self.deployment.replica("node.outbox.flush()")
        rejected = self.deployment.replica("[write.error for write in node.outbox.rejected()]")
        check(not rejected, f"the replica's writes were rejected: {rejected}")

    def send(self, client, machine, database, call, writes=None):
        """Records a request, unless the machine is draining. Returns whether it succeeded."""
        machine.in_flight.add(call)
        start, code, message = time.time(), None, ""
        try:
            if machine.draining:
                return False
            call()
            if writes:
                self.acknowledged[database] = writes
        except RequestError as error:
            code, message = error.code, str(error)
        finally:
            machine.in_flight.remove(call)
        # The standby application listens on one machine, so the others refuse.
        if (database, code) != ("standby", "refused"):
            self.requests.append(
                Request(client, machine.name, start, time.time(), writes, code, message, database)
            )
        return code is None

    def last_payment(self):
        """One of Django's databases, and the last payment that any machine acknowledged in it."""
        database = random.choice([name for name in DATABASES if name in self.acknowledged])
        return database, self.acknowledged[database]

    def django_write(self, machine):
        database, payment = random.choice(DATABASES), new_payment()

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
        database, payment = random.choice(DATABASES), new_payment()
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

    def http_read(self, machine):
        database, reference = self.last_payment()
        body = [["SELECT count(*) FROM shop_payment WHERE reference = ?", reference]]

        def call():
            reply = machine.api("POST", f"/db/query?level=acknowledged&db={database}", body)
            expect_once(reference, reply["results"][0]["values"][0][0])

        self.send("http read", machine, database, call)

    def fill_standby_cache(self):
        """Fills the 8 MiB of its log's cache, which would otherwise grow for 20 minutes."""
        for machine in self.deployment.machines * 200:
            self.standby_write(machine, note_bytes=40_000)

    def standby_write(self, machine, note_bytes=2000):
        """Ignores which machine is active, so that a replaced instance gets writes too."""
        payment = new_payment(note_bytes)

        def call():
            request(machine.address, STANDBY_PORT, "POST", "/", statements(**payment))

        return self.send("standby write", machine, "standby", call, payment["reference"])

    def replica_write(self):
        """Queues a write and reads locally. Neither may ever fail."""
        database, payment, start = random.choice(DATABASES), new_payment(), time.time()
        handle = f"node.database({database!r})"
        self.deployment.replica(f"{handle}.outbox.add_batch({statements(**payment)!r})")
        self.deployment.replica(f"{handle}.query('SELECT max(id) FROM shop_payment')")
        self.requests.append(
            Request(
                "outbox", "replica", start, time.time(), payment["reference"], database=database
            )
        )
