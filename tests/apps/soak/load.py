"""Clients that send requests at a steady rate and record every outcome."""

import random
import secrets
import threading
import time
import uuid
from concurrent.futures import ThreadPoolExecutor

from common import check

from .checks import Request
from .deployment import ACCOUNTS
from .machines import RequestError


def new_payment():
    return {
        "reference": uuid.uuid4().hex,
        "account": random.randint(1, ACCOUNTS),
        "amount": random.randint(1, 1000),
        # This fills the Raft log without enlarging the database.
        "note": secrets.token_urlsafe(2000),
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
        self.acknowledged = "old-000000001"
        self.stopping = threading.Event()
        each = (
            self.django_write,
            self.django_write,
            self.django_read,
            self.http_write,
            self.http_read,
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

    def send(self, client, machine, call, writes=None):
        """Records a request, unless the machine is draining. Returns whether it succeeded."""
        machine.in_flight.add(call)
        start, code, message = time.time(), None, ""
        try:
            if machine.draining:
                return False
            call()
            self.acknowledged = writes or self.acknowledged
        except RequestError as error:
            code, message = error.code, str(error)
        finally:
            machine.in_flight.remove(call)
        self.requests.append(
            Request(client, machine.name, start, time.time(), writes, code, message)
        )
        return code is None

    def django_write(self, machine):
        payment = new_payment()

        def call():
            machine.app("POST", "/payments", payment)

        self.send("django write", machine, call, payment["reference"])

    def django_read(self, machine, reference=None):
        """Reads a payment: by default, the last one that any machine acknowledged."""
        reference = reference or self.acknowledged

        def call():
            expect_once(reference, machine.app("GET", f"/payments/{reference}")["count"])

        self.send("django read", machine, call)

    def http_write(self, machine):
        """Repeats a write with the same idempotency key, on any machine, until it succeeds."""
        payment = new_payment()
        body = [[sql, *values] for sql, values in statements(**payment)]
        headers = {"Idempotency-Key": payment["reference"]}

        def call():
            machine.api("POST", "/db/execute?transaction", body, headers)

        # One in twenty successful requests is repeated too, as if the response had been lost.
        while (
            not self.send("http write", machine, call, payment["reference"])
            or random.random() < 0.05
        ):
            time.sleep(0.1)
            machine = random.choice(self.deployment.machines)

    def http_read(self, machine):
        reference = self.acknowledged
        body = [["SELECT count(*) FROM shop_payment WHERE reference = ?", reference]]

        def call():
            (result,) = machine.api("POST", "/db/query?level=acknowledged", body)["results"]
            expect_once(reference, result["values"][0][0])

        self.send("http read", machine, call)

    def replica_write(self):
        """Queues a write and reads locally. Neither may ever fail."""
        payment, start = new_payment(), time.time()
        self.deployment.replica(f"node.outbox.add_batch({statements(**payment)!r})")
        self.deployment.replica("node.query('SELECT max(id) FROM shop_payment')")
        self.requests.append(Request("outbox", "replica", start, time.time(), payment["reference"]))
