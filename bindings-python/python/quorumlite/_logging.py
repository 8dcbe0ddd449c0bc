"""Forwards log records to Python's ``logging``."""

from typing import Literal

from . import _quorumlite

# The levels of ``logging``, which is slow to import.
_LEVELS = {"error": 40, "warning": 30, "info": 20, "debug": 10}


def start_logging(
    level: Literal["error"]
    | Literal["warning"]
    | Literal["info"]
    | Literal["debug"]
    | Literal["off"] = "info",
) -> None:
    """Send log records at ``level`` and above to the logger ``quorumlite``.

    Without this call, warnings and errors are sent; ``"off"`` stops those too. Records
    have the attributes ``node_id``, ``index`` (of the log entry) and ``target`` (the module), if
    known. Handlers run on a dedicated thread. If they are slow, records are dropped and their
    number is logged.

    Raises:
        ConfigError: The level is unknown.
    """
    _quorumlite._start_logging(level)


def emit(records: list[tuple[str, str, str, str | None, int | None]]) -> None:
    """Log the core's records, each a level, a message, a target, a node ID and a log index."""
    from logging import getLogger

    logger = getLogger("quorumlite")
    for level, message, target, node_id, index in records:
        about = {"node_id": node_id, "index": index, "target": target}
        # Without a handler, `logging` prints the message alone, which would not say whose it is.
        source = "" if logger.hasHandlers() else f"quorumlite {level}: "
        logger.log(_LEVELS[level], "%s%s", source, message, extra=about)
