"""The applications that the soak test deploys: a Django project, and `standby`."""

import errno
import sqlite3
import traceback

ACCOUNTS = 100
DATABASES = ("main", "east", "west")


def tenant_names(count):
    return [f"tenants/{number:04}" for number in range(count)]


def first_payment(tenant):
    """The reference of the payment that a tenant's migrations insert."""
    return tenant.replace("tenants/", "first-")


def describe(error):
    """The body of a failed response. The reason for a code from SQLite is in the log."""
    return {"code": code_of(error), "error": "".join(traceback.format_exception_only(error))}


def code_of(error):
    """The cases under "Errors" in docs/guides/existing-applications.md."""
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
