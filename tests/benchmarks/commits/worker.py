"""The process that is timed. It runs with the Python of one build, perhaps under `quorumlite run`.

Each line of its input is a JSON list: the name of a method of `Worker`, and its arguments. It
prints the result as a line of JSON. A method that measures returns the seconds for one operation.
"""

import asyncio
import http.client
import json
import sqlite3
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from random import Random

from floor import timed
from http_cluster import AUTHORIZATION
from workloads import TpcB, expect, scalar

CREATE = "CREATE TABLE note(id INTEGER PRIMARY KEY, body TEXT)"
INSERT = "INSERT INTO note(body) VALUES (?)"
BODY = "a small row of about a hundred bytes, as most applications write them " + "." * 30


class Worker:
    def __init__(self):
        self.node = self.path = self.options = self.connection = None
        self.notes = self.transfers = 0

    def use_file(self, path):
        """Use `sqlite3`, which is replicated only under `quorumlite run`."""
        self.path = path

    def open_node(self, path, options):
        import quorumlite

        self.path, self.options = path, options
        self.node = quorumlite.open(path, **options)

    def is_leader(self):
        return self.node.wait_for_leader() == self.node.status().node_id

    def connect(self):
        if self.node is not None:
            from quorumlite import dbapi2

            return dbapi2.connect(self.node)
        connection = sqlite3.connect(self.path, timeout=60, check_same_thread=False)
        connection.execute("PRAGMA journal_mode = WAL")
        connection.execute("PRAGMA synchronous = FULL")
        return connection

    def create(self):
        self.connection = self.connect()
        with self.connection:
            self.connection.execute(CREATE)
            TpcB("?").create(self.connection.cursor(), "INTEGER PRIMARY KEY")

    def check(self):
        with closing(self.connect()) as connection:
            cursor = connection.cursor()
            expect("the notes", scalar(cursor, "SELECT count(*) FROM note"), self.notes)
            TpcB("?").check(cursor, self.transfers)

    def commit(self, count):
        def insert():
            self.connection.execute(INSERT, (BODY,))
            self.connection.commit()

        self.notes += count
        return timed(count, insert)

    def commit_without_sync(self, count):
        self.connection.execute("PRAGMA synchronous = NORMAL")
        seconds = self.commit(count)
        self.connection.execute("PRAGMA synchronous = FULL")
        return seconds

    def execute(self, count):
        self.notes += count
        return timed(count, lambda: self.node.execute(INSERT, (BODY,)))

    def execute_concurrently(self, count, callers):
        from quorumlite import aio

        async def call(node):
            for _ in range(count):
                await node.execute(INSERT, (BODY,))

        async def measure():
            async with await aio.open(self.path, **self.options) as node:
                began = time.perf_counter()
                await asyncio.gather(*(call(node) for _ in range(callers)))
                return time.perf_counter() - began

        self.notes += count * callers
        return asyncio.run(measure()) / (count * callers)

    def transfer(self, count, threads):
        """Run TPC-B's transaction `count` times in each thread."""

        def run(connection):
            cursor, random, workload = connection.cursor(), Random(), TpcB("?")
            for _ in range(count):
                workload.run(cursor, random)
                connection.commit()

        def connect_and_run(_):
            with closing(self.connect()) as connection:
                run(connection)

        self.transfers += count * threads
        if threads == 1:
            return timed(1, lambda: run(self.connection)) / count
        with ThreadPoolExecutor(threads) as pool:
            seconds = timed(1, lambda: list(pool.map(connect_and_run, range(threads))))
        return seconds / (count * threads)

    def use_server(self, address):
        self.connection = http.client.HTTPConnection(address)
        self.post([CREATE])

    def post(self, statement):
        headers = {"Authorization": AUTHORIZATION, "Content-Type": "application/json"}
        self.connection.request("POST", "/db/execute", json.dumps([statement]).encode(), headers)
        (result,) = json.load(self.connection.getresponse())["results"]
        expect("the error", result.get("error"), None)

    def execute_over_http(self, count):
        # The server has closed it if the other rows took long.
        self.connection.close()
        return timed(count, lambda: self.post([INSERT, BODY]))


def main():
    worker = Worker()
    for line in sys.stdin:
        method, *arguments = json.loads(line)
        print(json.dumps(getattr(worker, method)(*arguments)), flush=True)


if __name__ == "__main__":
    main()
