"""Result records behave like dataclasses, although importing the package creates none."""

import copy
import dataclasses
import pickle
import subprocess
import sys

import pytest
import quorumlite
from quorumlite import ContentHash


def test_records_behave_as_frozen_dataclasses() -> None:
    class Own(ContentHash):
        pass

    record = ContentHash(index=1, hash="a")
    assert {record} == {ContentHash("a", 1), pickle.loads(pickle.dumps(record))}
    assert repr(dataclasses.replace(record, index=2)) == "ContentHash(hash='a', index=2)"
    assert copy.replace(record, index=2) == ContentHash("a", 2)
    assert dataclasses.asdict(Own("a", 1)) == {"hash": "a", "index": 1}
    with pytest.raises(AttributeError):
        record.index = 2  # type: ignore[misc]
    with quorumlite.open(":memory:") as node:
        assert dataclasses.asdict(node.status())["members"][0]["role"] == "voter"


def test_import_skips_slow_modules() -> None:
    slow = {"annotationlib", "asyncio", "dataclasses", "inspect", "threading"}
    # A site's own start-up code may have imported some.
    code = f"import sys; slow = {slow} - {{*sys.modules}}; import quorumlite; "
    code += "print(slow & {*sys.modules})"
    assert subprocess.check_output([sys.executable, "-c", code], text=True) == "set()\n"


def test_annotations_resolve_although_their_modules_load_lazily() -> None:
    code = """
import quorumlite, typing
[options] = typing.get_args(typing.get_type_hints(quorumlite.Database.execute)["options"])
webhook = typing.get_type_hints(quorumlite.Database.create_feed)["webhook"]
print("key" in typing.get_type_hints(options), webhook == quorumlite.Webhook | None)
"""
    assert subprocess.check_output([sys.executable, "-c", code], text=True) == "True True\n"
