"""Measures commits a second, without retries, and checks the resulting data."""

import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from random import Random

# Seconds for all threads to connect before the common start.
START_DELAY = 0.5


def create(database, workload):
    with closing(database.connect()) as connection, connection:
        workload(database.mark).create(connection.cursor(), database.key)


def check(database, workload, commits):
    with closing(database.connect()) as connection:
        workload(database.mark).check(connection.cursor(), commits)


def run_threads(database, workload, threads, start, end):
    """Return the number of commits, how many came before `end`, and the count of each error."""

    def work(_):
        commits, timely, errors = 0, 0, Counter()
        random, run = Random(), workload(database.mark).run
        with closing(database.connect()) as connection:
            cursor = connection.cursor()
            time.sleep(max(start - time.monotonic(), 0))
            while time.monotonic() < end:
                try:
                    run(cursor, random)
                    connection.commit()
                    commits += 1
                    timely += time.monotonic() < end
                except database.error as error:
                    errors[getattr(error, "code", None) or str(error)] += 1
                    connection.rollback()
        return commits, timely, errors

    with ThreadPoolExecutor(threads) as pool:
        commits, timely, errors = zip(*pool.map(work, range(threads)), strict=True)
    return sum(commits), sum(timely), sum(errors, Counter())


def measure(clients, writers, threads, workload, seconds):
    """Write on the first `writers` clients. Return each one's rate, and the errors."""
    clients[0].call(create, workload)
    start = time.monotonic() + START_DELAY
    for client in clients[:writers]:
        client.start(run_threads, workload, threads, start, start + seconds)
    commits, timely, errors = zip(*(client.result() for client in clients[:writers]), strict=True)
    for client in clients:
        client.call(check, workload, sum(commits))
    return [count / seconds for count in timely], sum(errors, Counter())
