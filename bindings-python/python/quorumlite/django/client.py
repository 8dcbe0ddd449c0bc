"""`DatabaseClient`: the backend of `manage.py dbshell`."""

from __future__ import annotations

from typing import Any, NoReturn

from django.core.management.base import CommandError  # type: ignore[import-untyped]
from django.db.backends.base.client import BaseDatabaseClient  # type: ignore[import-untyped]


class DatabaseClient(BaseDatabaseClient):
    """Starts nothing: another program must not open the files of a node."""

    executable_name = "quorumlite"

    @classmethod
    def settings_to_cmd_args_env(cls, settings_dict: Any, parameters: Any) -> NoReturn:
        """Raise an error that names the alternatives."""
        raise CommandError(
            "use `python -m quorumlite shell DIRECTORY`, which also attaches to a running node, "
            "or `manage.py shell`, with `from django.db import connection`"
        )
