# packages: huey==3.5.5
"""Three threads enqueue pipelines and delayed tasks for a consumer with three worker processes."""

import signal
import subprocess

from huey import SqliteHuey

from _scenario import digest, in_threads, progress, report, scaled

TASKS = scaled(200)
huey = SqliteHuey(filename="app.db")


@huey.task()
def square(n):
    progress(n, TASKS)
    return n * n


@huey.task(priority=1)
def store(key, value):
    assert huey.put_if_empty(key, value), "the task ran twice"
    return value


def produce(producer):
    results = [square.schedule((-producer,), delay=1)]
    for n in range(TASKS):
        results.extend(huey.enqueue(square.s(n).then(store, f"{producer}-{n}")))
    return [result.get(blocking=True, timeout=120) for result in results]


def main():
    consumer = subprocess.Popen(
        ["huey_consumer", "scenario.huey", "--workers=3", "--worker-type=process", "-m1", "-q"],
    )
    values = in_threads(produce, 3)
    consumer.send_signal(signal.SIGINT)
    assert consumer.wait() == 0
    report(
        values=digest(values),
        stored=digest((key, huey.get(key, peek=True)) for key in huey.all_results()),
        waiting=huey.pending_count() + huey.scheduled_count(),
    )


if __name__ == "__main__":
    # A task's name includes its module, which must be the same as in the consumer.
    import scenario

    scenario.main()
