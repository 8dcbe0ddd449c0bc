"""Closes open nodes at process exit, also in children of ``multiprocessing`` and Celery.

Forked children do not run the ``atexit`` handlers that they inherit. They do run the finalizers of
``multiprocessing``, which are the last step of any of its workers, or Celery's shutdown signal.
"""

import atexit
import os
import sys

from . import _quorumlite

# After all others: queues and managers have priorities from -5 on.
_LAST = -100

# The process that registered the handler. A child must register again.
_registered: int | None = None


def _on_worker_shutdown(**_: object) -> None:
    _quorumlite._shutdown()


def prepare() -> None:
    """Arrange for this process's nodes to close at exit. Imports nothing."""
    global _registered
    if _registered == os.getpid():
        return
    _registered = os.getpid()
    if celery := sys.modules.get("celery.signals"):
        celery.worker_process_shutdown.connect(_on_worker_shutdown)
    util = sys.modules.get("multiprocessing.util")
    process = sys.modules.get("multiprocessing.process")
    if util and process and process.parent_process():
        util.Finalize(None, _quorumlite._shutdown, exitpriority=_LAST)
        # It would come before the application's finalizers, which may use open nodes.
        atexit.unregister(_quorumlite._shutdown)


# Handlers run last in, first out: those of the user, registered later, still find open nodes.
atexit.register(_quorumlite._shutdown)
