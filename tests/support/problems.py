"""Looks up a problem in a status."""

from typing import Any


def problem(status: Any, code: str) -> str | None:
    """The messages with this code, one on each line. `status` is a `Status` or its JSON."""
    if isinstance(status, dict):
        messages = [each["message"] for each in status["problems"] if each["code"] == code]
    else:
        messages = [each.message for each in status.problems if each.code == code]
    return "\n".join(messages) or None
