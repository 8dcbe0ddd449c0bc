"""Registers our types with FastAPI."""

import sys

from ._quorumlite import Rows


def register_rows() -> None:
    """Make FastAPI, if it is loaded, serialize ``Rows`` as a list of dicts.

    It would otherwise read a two-column result as keys and values.
    """
    encoders = sys.modules.get("fastapi.encoders")
    if encoders is not None:
        encoders.ENCODERS_BY_TYPE.setdefault(
            Rows, lambda rows: encoders.jsonable_encoder([dict(row) for row in rows])
        )
