"""The session PRAGMAs behind `Connection.getconfig` and `Connection.setconfig`."""

from __future__ import annotations

from . import _constants as constants
from ._errors import unsupported

_PRAGMAS = {
    constants.SQLITE_DBCONFIG_ENABLE_FKEY: "foreign_keys",
    constants.SQLITE_DBCONFIG_DQS_DML: "dqs_dml",
    constants.SQLITE_DBCONFIG_DQS_DDL: "dqs_ddl",
    constants.SQLITE_DBCONFIG_LEGACY_ALTER_TABLE: "legacy_alter_table",
}


def pragma_of(option: int) -> str:
    if option in _PRAGMAS:
        return _PRAGMAS[option]
    if constants.SQLITE_DBCONFIG_ENABLE_FKEY <= option <= constants.SQLITE_DBCONFIG_TRUSTED_SCHEMA:
        raise unsupported(f"option {option}", "it is fixed, and the same on all nodes")
    raise ValueError(f"unknown config 'op': {option}")
