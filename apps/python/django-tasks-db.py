# packages: django-tasks-db==0.13.0 django==6.1.4
"""Two worker processes run the tasks that three threads enqueue. Each task runs once."""

import subprocess
import sys
import time

import django
from django.conf import settings
from django.contrib.auth import get_user_model
from django.core.management import call_command, execute_from_command_line
from django.db import transaction
from django.tasks import task

from _scenario import digest, in_threads, progress, report, scaled

TASKS = scaled(150)
# The package requires exclusive transactions on SQLite.
OPTIONS = {"transaction_mode": "EXCLUSIVE", "init_command": "PRAGMA journal_mode = WAL"}
settings.configure(
    DATABASES={
        "default": {"ENGINE": "django.db.backends.sqlite3", "NAME": "app.db", "OPTIONS": OPTIONS}
    },
    INSTALLED_APPS=["django.contrib.contenttypes", "django.contrib.auth", "django_tasks_db"],
    SECRET_KEY="for this scenario only",
    TASKS={"default": {"BACKEND": "django_tasks_db.DatabaseBackend"}},
)
django.setup()


@task
def register(producer, n):
    progress(n, TASKS)
    with transaction.atomic():
        user = get_user_model().objects.create(username=f"{producer}-{n}")
        if n % 10 == 3:
            raise ValueError("rejected")
    return user.username


def produce(producer):
    results = [register.using(priority=n % 2).enqueue(producer, n) for n in range(TASKS)]
    for result in results:
        while not result.is_finished:
            assert all(worker.poll() is None for worker in workers)
            time.sleep(0.1)
            result.refresh()
    return digest(
        (r.status, r.attempts, r.errors[0].exception_class if r.errors else r.return_value)
        for r in results
    )


if sys.argv[1:]:
    execute_from_command_line()
else:
    call_command("migrate", verbosity=0)
    command = [sys.executable, __file__, "db_worker", "--interval=0.1", "--verbosity=0"]
    workers = [subprocess.Popen(command) for _ in range(2)]
    results = in_threads(produce, 3)
    for worker in workers:
        worker.terminate()
        worker.wait()
    call_command("prune_db_task_results", min_age_days=0, failed_min_age_days=1)
    report(results=results, users=digest(get_user_model().objects.values_list("username")))
