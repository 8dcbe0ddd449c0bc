# packages: celery==5.7.0 sqlalchemy==2.1.10
"""A prefork worker stores results, failures and groups, which three threads wait for."""

import subprocess
from pathlib import Path

import celery

from _scenario import digest, in_threads, progress, report, scaled

TASKS = scaled(100)
app = celery.Celery("scenario", broker="filesystem://", backend="db+sqlite:///app.db")
app.conf.update(
    broker_transport_options={
        "data_folder_in": "queue",
        "data_folder_out": "queue",
        "polling_interval": 0.1,
    },
    result_extended=True,
    task_track_started=True,
    worker_enable_remote_control=False,
    worker_prefetch_multiplier=0,
)


@app.task(bind=True, throws=(ZeroDivisionError,))
def divide(task, n, divisor):
    progress(n, TASKS)
    task.update_state(state="PROGRESS", meta={"n": n})
    return n / divisor


def collect(group_id):
    results = app.GroupResult.restore(group_id).results
    values = [(result.get(timeout=300, propagate=False), result.state) for result in results]
    results[0].forget()
    return digest(values)


if __name__ == "__main__":
    Path("queue").mkdir()
    # This broker's consumer can read a half-written message, so the worker starts afterwards.
    groups = [celery.group(divide.s(n, (n + g) % 7) for n in range(TASKS))() for g in range(3)]
    for group in groups:
        group.save()
    worker = subprocess.Popen(["celery", "--app=scenario", "--quiet", "worker", "--concurrency=3"])
    values = in_threads(lambda g: collect(groups[g].id), 3)
    worker.terminate()
    assert worker.wait() == 0
    app.backend.cleanup()
    report(values=values)
