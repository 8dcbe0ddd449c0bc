"""Client processes. Each holds one database object; that of Quorumlite contains a node."""

import multiprocessing
import socket
import sqlite3

import quorumlite
from quorumlite import dbapi2
from relay import Relay


class Sqlite:
    mark, key, error = "?", "INTEGER PRIMARY KEY", sqlite3.Error

    def __init__(self, path):
        self.path = path

    def connect(self):
        connection = sqlite3.connect(self.path)
        connection.execute("PRAGMA journal_mode = WAL")
        connection.execute("PRAGMA synchronous = FULL")
        return connection


class Quorumlite:
    mark, key, error = "?", "INTEGER PRIMARY KEY", dbapi2.Error

    def __init__(self, path, options):
        self.path, self.options, self.node = path, options, quorumlite.open(path, **options)

    def connect(self):
        return dbapi2.connect(self.node)

    def is_leader(self):
        return self.node.wait_for_leader() == self.node.status().node_id


class Postgres:
    mark, key = "%s", "SERIAL PRIMARY KEY"

    def __init__(self, sockets):
        import psycopg2

        self.driver, self.error, self.sockets = psycopg2, psycopg2.Error, sockets

    def connect(self):
        return self.driver.connect(host=self.sockets, user="postgres", port=5432)


def serve(pipe, make, arguments):
    database = make(*arguments)
    pipe.send(None)
    while True:
        function, arguments = pipe.recv()
        try:
            pipe.send(function(database, *arguments))
        except Exception as error:
            pipe.send(RuntimeError(f"{type(error).__name__}: {error}"))


class Client:
    """A process that calls functions with its database, until `stack` closes."""

    def __init__(self, stack, make, *arguments):
        # A new program, so that it loads the library in LD_PRELOAD.
        context = multiprocessing.get_context("spawn")
        self.pipe, theirs = context.Pipe()
        self.process = context.Process(target=serve, args=(theirs, make, arguments))
        self.process.start()
        stack.callback(self.pipe.close)
        stack.callback(self.process.join)
        stack.callback(self.process.kill)
        theirs.close()
        self.result()

    def start(self, function, *arguments):
        self.pipe.send((function, arguments))

    def result(self):
        result = self.pipe.recv()
        if isinstance(result, Exception):
            raise result
        return result

    def call(self, function, *arguments):
        self.start(function, *arguments)
        return self.result()


def start_nodes(stack, folder, count, delay=0):
    """Start a standalone node, or a cluster with a round trip of `delay` seconds between its nodes.

    The leader is last in the returned list.
    """
    if count == 1:
        return [Client(stack, Quorumlite, folder / "node", {})]
    nodes, addresses = [], []
    for i in range(count):
        with socket.create_server(("127.0.0.1", 0)) as probe:
            listen = probe.getsockname()
            relay = Relay(stack, listen, delay) if delay else None
        address = f"127.0.0.1:{(relay.address if relay else listen)[1]}"
        options = {"listen": f"127.0.0.1:{listen[1]}", "advertise": address, "join": addresses[:1]}
        options["secret"] = "only for this benchmark"
        nodes.append(Client(stack, Quorumlite, folder / f"n{i}", options))
        addresses.append(address)
    return sorted(nodes, key=lambda node: node.call(Quorumlite.is_leader))
