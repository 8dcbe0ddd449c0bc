"""`DatabaseClient`: the backend of `manage.py dbshell`."""

import sys
from typing import Any

from django.db.backends.base.client import BaseDatabaseClient  # type: ignore[import-untyped]


class DatabaseClient(BaseDatabaseClient):
    """Starts ``quorumlite shell``, because the ``sqlite3`` shell could not write."""

    executable_name = "quorumlite"

    @classmethod
    def settings_to_cmd_args_env(cls, settings_dict: Any, parameters: Any) -> Any:
        """Return the command and its environment."""
        command = [sys.executable, "-m", "quorumlite", "shell"]
        return [*command, settings_dict["NAME"], *parameters], None
