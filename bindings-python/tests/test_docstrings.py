"""The examples in the docstrings run, and print what they show.

doctest's own runner cannot await, so only its parser is used.
"""

import ast
import asyncio
import doctest
import inspect
from pathlib import Path
from typing import Any

import pytest
import quorumlite
from quorumlite import aio

# The tables that the docstring of Node describes.
TABLES = """
    CREATE TABLE person(id INTEGER PRIMARY KEY, name TEXT);
    INSERT INTO person VALUES (1, 'ann');
    CREATE TABLE account(id INTEGER PRIMARY KEY, balance INTEGER);
    INSERT INTO account VALUES (1, 100);
"""
EXAMPLES = [
    pytest.param(module, function.__doc__, id=f"{module.__name__}.{function.__qualname__}")
    for module in (quorumlite, aio)
    for owner in (module, *filter(inspect.isclass, vars(module).values()))
    for _, function in inspect.getmembers(owner, inspect.isfunction)
    if ">>> " in (function.__doc__ or "")
]
assert EXAMPLES


async def result_of(value: Any) -> Any:
    return await value if inspect.isawaitable(value) else value


@pytest.mark.parametrize(("module", "docstring"), EXAMPLES)
def test_example(
    module: Any,
    docstring: str,
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
    capsys: pytest.CaptureFixture[str],
) -> None:
    async def run() -> None:
        node = await result_of(module.open(":memory:"))
        try:
            await result_of(node.execute_script(TABLES))
            names = {"quorumlite": quorumlite, "node": node}
            for example in doctest.DocTestParser().get_examples(docstring):
                code = compile(example.source, "example", "single", ast.PyCF_ALLOW_TOP_LEVEL_AWAIT)
                if doctest.SKIP not in example.options:
                    await result_of(eval(code, names))
                    assert capsys.readouterr().out == example.want, example.source
        finally:
            await result_of(node.close())

    monkeypatch.chdir(tmp_path)
    # The interactive mode stores each result in builtins._, which would keep it alive.
    monkeypatch.setattr("builtins._", None, raising=False)
    asyncio.run(run())
