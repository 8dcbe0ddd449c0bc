"""The applications that the soak test deploys: a Django project, and `standby`."""

import errno
import sqlite3
import traceback

APPEND_ONLY = "CREATE TABLE quorumlite_append_only AS SELECT 'shop_payment' AS name"
# Every payment overwrites its account's note.
LAST_WINS = "CREATE TABLE quorumlite_last_wins AS SELECT 'shop_account.note' AS name"
ACCOUNTS = 100
DATABASES = ("main", "east", "west")
FIRST_PAYMENT = "INSERT INTO shop_payment(reference, account_id, amount) VALUES (?, 1, 0)"


def tenant_names(count):
    return [f"tenants/{number:04}" for number in range(count)]


def first_payment(database):
    """A reference that makes each database differ from all others, even if it stays idle."""
    return "first-" + database.removeprefix("tenants/")


def describe(error):
    """The body of a failed response. The reason for a code from SQLite is in the log."""
    return {"code": code_of(error), "error": "".join(traceback.format_exception_only(error))}


def code_of(error):
    """The cases under "Errors" in docs/guides/files.md."""
    if isinstance(error, OSError) and error.errno:
        return errno.errorcode[error.errno]
    number = getattr(error, "sqlite_errorcode", None)
    if number is None:
        return getattr(error, "code", type(error).__name__)
    if number == 25610:
        return "SQLITE_IOERR_COMMIT_UNKNOWN"
    if number & 0xFF == sqlite3.SQLITE_IOERR and number != sqlite3.SQLITE_IOERR_DATA:
        return "SQLITE_IOERR"
    return error.sqlite_errorname
