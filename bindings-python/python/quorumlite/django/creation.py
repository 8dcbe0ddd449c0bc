"""`DatabaseCreation`: databases for tests, in memory or in directories."""

from __future__ import annotations

import multiprocessing
import os
import shutil
import sys
import tempfile
from contextlib import closing
from typing import Any

from django.db.backends.base.base import BaseDatabaseWrapper  # type: ignore[import-untyped]
from django.db.backends.sqlite3 import creation as sqlite3  # type: ignore[import-untyped]

from .. import dbapi2
from .._driver import NODE_OPTIONS
from . import _nodes

# Options that would connect a test node to the application's cluster.
_CLUSTER_OPTIONS = NODE_OPTIONS - {"check_interval", "max_log_bytes", "socket"}


class DatabaseCreation(sqlite3.DatabaseCreation):
    """Makes and removes the databases of tests, which are nodes of their own."""

    _options: dict[str, Any] | None = None

    def _create_test_db(self, verbosity: int, autoclobber: bool, keepdb: bool = False) -> str:
        settings = self.connection.settings_dict
        self._options = settings["OPTIONS"]
        settings["OPTIONS"] = {k: v for k, v in self._options.items() if k not in _CLUSTER_OPTIONS}
        name: str = os.fspath(self._get_test_db_name())
        if not keepdb and not self.is_in_memory_db(name) and os.path.lexists(name):
            question = f"Type 'yes' to delete the test database '{name}', or 'no' to cancel: "
            if not autoclobber and input(question) != "yes":
                self.log("Tests cancelled.")
                sys.exit(1)
            self._remove(name)
        return name

    def destroy_test_db(self, *args: Any, **options: Any) -> None:
        """Remove a database of tests, and go back to the settings of before."""
        super().destroy_test_db(*args, **options)
        suffix = options.get("suffix", args[3] if len(args) > 3 else None)
        if self._options is not None and suffix is None:
            self.connection.settings_dict["OPTIONS"] = self._options
            self._options = None

    def _destroy_test_db(self, test_database_name: str, verbosity: int) -> None:
        if self.is_in_memory_db(test_database_name):
            BaseDatabaseWrapper.close(self.connection)
            _nodes.close(test_database_name)
            clones = self.connection.settings_dict["TEST"].pop("CLONES", None)
            if clones is not None:
                shutil.rmtree(clones, ignore_errors=True)
        else:
            self._remove(os.fspath(test_database_name))

    def _remove(self, name: str) -> None:
        """Remove the directory of a node, and nothing else."""
        _nodes.close(name)
        if not os.path.isfile(os.path.join(name, "quorumlite.lock")):
            self.log(f"{name} is not a quorumlite data directory: remove it, or name another one")
            sys.exit(2)
        shutil.rmtree(name)

    # Each parallel test process gets its own copy.

    def get_test_db_clone_settings(self, suffix: str) -> dict[str, Any]:
        """Return the settings for the copy with that suffix: a directory, also of one in memory."""
        settings = self.connection.settings_dict
        if not self.is_in_memory_db(settings["NAME"]):
            cloned: dict[str, Any] = super().get_test_db_clone_settings(suffix)
            return cloned
        # Kept in the settings, which the processes that run the tests are given.
        test = settings["TEST"]
        if "CLONES" not in test:
            test["CLONES"] = tempfile.mkdtemp(prefix="quorumlite-")
        name = os.path.join(test["CLONES"], f"{self.connection.alias}_{suffix}")
        return {**settings, "NAME": name}

    def _clone_test_db(self, suffix: str, verbosity: int, keepdb: bool = False) -> None:
        name = self.get_test_db_clone_settings(suffix)["NAME"]
        if os.path.lexists(name):
            if keepdb:
                return
            self._remove(name)
        self.connection.ensure_connection()
        # An exclusive node closes at once, so that a process which runs the tests can own it.
        with closing(dbapi2.connect(name, exclusive=True)) as clone:
            self.connection.connection.backup(clone)

    def setup_worker_connection(self, _worker_id: str) -> None:
        """Take a copy, in a process that runs tests."""
        settings = self.get_test_db_clone_settings(_worker_id)
        # It may belong to the process that this one was forked from.
        BaseDatabaseWrapper.close(self.connection)
        self.connection.settings_dict.update(settings)
        spawned = multiprocessing.get_start_method() != "fork"
        if spawned and os.environ.get("RUNNING_DJANGOS_TEST_SUITE") == "true":
            self.mark_expected_failures_and_skips()
