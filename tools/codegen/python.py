"""Python: records, option classes, the signature of `open`, verbs, and `ErrorCode`."""

import re

import error_codes
from definitions import (
    CALLS,
    CONFIG,
    ENUMS,
    INPUTS,
    OPTIONS,
    OUTPUTS,
    VERBS,
    Field,
    call_fields,
    snake,
)
from style import Style, wrap

STYLE = Style(lambda name: name, "None", "seconds", config="")
TYPES = {"text": "str", "path": "Path", "duration": "float", "time": "datetime"}
TYPES |= {"u32": "int", "u64": "int", "i64": "int", "map": "Mapping[str, str]"}

IMPORTS = """\
from __future__ import annotations

import os
from collections.abc import Callable, Mapping, Sequence
from typing import TYPE_CHECKING, Any, Literal, TypeAlias, TypedDict, TypeVar, cast, final

from ._ready import Ready
from ._record import Record

if TYPE_CHECKING:
    from datetime import datetime

    from ._types import Path

_F = TypeVar("_F", bound=Callable[..., Any])"""

EXPAND_OPTIONS = '''

_ARGUMENTS = """
{arguments}"""


def expand_options(function: _F) -> _F:
    """Give ``open(dir, **options)`` named parameters and their documentation, for ``help()``."""

    def open(
{parameters}
    ) -> Any:
        return function(
            dir,
{keywords}
        )

    open.__module__, open.__qualname__ = function.__module__, function.__qualname__
    open.__annotations__["return"] = function.__annotations__["return"]
    doc = function.__doc__ or ""
    indent = "\\n    " if "\\n\\n    " in doc else "\\n"  # Python 3.13 dedents docstrings
    open.__doc__ = doc.rstrip() + "\\n" + _ARGUMENTS.replace("\\n    ", indent)
    return cast(_F, open)


def document_options(cls: _F) -> _F:
    """Add the documentation of each method's ``**options`` to its docstring."""
    for method in vars(cls).values():
        if options := getattr(method, "__annotations__", {{}}).get("options"):
            doc = method.__doc__ or ""
            indent = "\\n        " if "\\n\\n        " in doc else "\\n"
            method.__doc__ = doc.rstrip() + "\\n" + _KEYWORDS[options].replace("\\n    ", indent)
    return cls'''

VERBS_HEAD = '''\
"""The methods of ``AsyncNode`` that only call the method of the same name in the core."""

from __future__ import annotations

from collections.abc import Sequence
from datetime import timedelta
from typing import cast

from .. import _generated, _quorumlite
from .._generated import {names}
from .._handle import Handle
from .._tasks import run


class AsyncVerbs(Handle[_quorumlite.NativeNode]):
    """A base class of ``AsyncNode``."""

    __slots__ = ()'''
ARGUMENTS = {
    "&str": "{}: str",
    "bool": "*, {}: bool = False",
    "Option<Duration>": "{}: float | None = None",
    "lifetime": "{}: float | timedelta | None = None",
    "Option<Vec<String>>": "{}: Sequence[str] | None = None",
    "Rights": '{}: Rights = "read"',
}


def docstring(text: str, indent: str = "    ") -> str:
    return wrap(f'"""{text}"""'.replace("`", "``"), indent)


def arguments(fields: list[Field], title: str = "Args") -> str:
    lines = [
        wrap(f"{f.name}: {STYLE.doc(f)}".replace("`", "``"), " " * 8, " " * 12) for f in fields
    ]
    return "\n".join([f"    {title}:", *lines])


def option_type(f: Field) -> str:
    name = "Path" if f.check == "url" else TYPES.get(f.kind, f.type)
    name = f"Sequence[{name}]" if f.repeated else name
    return name if f.required or f.default else f"{name} | None"


def parameters(fields: list[Field]) -> str:
    def parameter(f: Field) -> str:
        default = f'"{f.default}"' if f.kind == "enum" else str(f.default).title()
        return f"{f.name}: {option_type(f)}" + ("" if f.required else f" = {default}")

    first, *rest = map(parameter, fields)
    return "\n".join(f"        {line}," for line in [first, "*", *rest])


def types():
    yield IMPORTS
    for name, enum in ENUMS.items():
        # A union of literals, because stubtest compares it with the object at run time.
        yield f"\n{name}: TypeAlias = " + " | ".join(f'Literal["{f.name}"]' for f in enum.fields)
        yield docstring(STYLE.doc(enum), "")

    yield '\n\nclass Options(TypedDict, total=False):\n    """The options of ``open``."""\n'
    for f in OPTIONS:
        yield f"    {f.name}: {option_type(f)}\n{docstring(STYLE.doc(f))}"
    yield EXPAND_OPTIONS.format(
        arguments=arguments(CONFIG.fields),
        parameters=parameters(CONFIG.fields),
        keywords="\n".join(f"            {f.name}={f.name}," for f in OPTIONS),
    )
    yield "\n\n_KEYWORDS: dict[str, str] = {}"
    calls = {name: struct.fields for name, struct in CALLS.items()}
    for name, fields in (calls | {"QueryOptions": call_fields("ReadOptions", "query")}).items():
        fields = [f for f in fields if f.name != "retries"]  # Only `run_in_transaction` retries.
        yield f"\n\nclass {name}(TypedDict, total=False):"
        for f in fields:
            python = (
                option_type(f) if f.optional or f.kind == "duration" else TYPES.get(f.kind, f.type)
            )
            yield f"    {f.name}: {python}\n{docstring(STYLE.doc(f))}"
        text = arguments(fields, "Keyword Args")
        yield f'\n\n_KEYWORDS["Unpack[core.{name}]"] = """\n{text}\n"""'
    for struct in (struct for struct in INPUTS.values() if struct is not CONFIG):
        yield f"\n\n@final\nclass {struct.name}:\n{docstring(STYLE.doc(struct))[:-3]}\n"
        yield f'{arguments(struct.fields)}\n    """\n'
        yield f"    def __init__(\n        self,\n{parameters(struct.fields)}\n    ) -> None:"
        for f in struct.fields:
            copies = {"url": f"os.fspath({f.name})", "map": f"dict({f.name} or {{}})"}
            yield f"        self.{f.name} = {copies.get(f.check, f.name)}"

    for name, struct in OUTPUTS.items():
        yield f"\n\nclass {name}(Record{', Ready' if name == 'Status' else ''}):"
        yield docstring(STYLE.doc(struct)) + "\n"
        for f in struct.fields:
            python = TYPES.get(f.kind, f.type)
            python = f"Literal{f.choices}" if f.kind == "text" and f.choices else python
            python = f"list[{python}]" if f.repeated else python + " | None" * f.optional
            yield f"    {f.name}: {python}\n{docstring(STYLE.doc(f))}"
        yield f"\n\ndef make_{snake(name)}(fields: dict[str, Any]) -> {name}:\n    return {name}("
        for f in struct.fields:
            value, make = f'fields["{f.name}"]', f"make_{snake(f.type)}"
            if f.kind == "struct":
                value = f"[*map({make}, {value})]" if f.repeated else f"{value} and {make}({value})"
            yield f"        {value},"
        yield "    )"


def verbs():
    structs = sorted({v.result.type for v in VERBS if v.result and v.result.kind == "struct"})
    yield VERBS_HEAD.format(names=", ".join([*structs, "Rights"]))
    for verb in VERBS:
        declared = "".join(
            ", " + ARGUMENTS[it].format(name) for name, it in verb.parameters.items()
        )
        arguments = ", ".join([f"_quorumlite.{verb.name}", "self._native", *verb.parameters])
        f, python, value = verb.result, "None", "result"
        if f:
            python, make = TYPES.get(f.kind, f.type), f"_generated.make_{snake(f.type)}"
            python = f"list[{python}]" if f.repeated else python + " | None" * f.optional
            each = (
                f"None if result is None else {make}(result)" if f.optional else f"{make}(result)"
            )
            value = f"[*map({make}, result)]" if f.repeated else each
            value = value if f.kind == "struct" else f'cast("{python}", result)'
        text = wrap(STYLE.doc(verb), " " * 8).lstrip()
        if errors := re.sub(r"`([A-Z][a-z]+)`", r"`\1Error`", STYLE.text(verb.errors)):
            text += f"\n\n        Raises:\n{wrap(f'Error: {errors}', ' ' * 12, ' ' * 16)}"
        yield f"\n    async def {verb.name}(self{declared}) -> {python}:"
        yield f'        """{text}\n        """'.replace("`", "``")
        yield (
            f"        {'result = ' * bool(f)}await run({arguments})"
            + f"\n        return {value}" * bool(f)
        )


def codes():
    yield f"from typing import Final\n\n\nclass ErrorCode:\n{docstring(error_codes.DOC)}\n"
    for code in error_codes.CODES:
        yield f'    {code.name}: Final = "{code.name}"\n{docstring(code.doc)}'


FILES = {
    "bindings-python/python/quorumlite/_generated.py": types,
    "bindings-python/python/quorumlite/_async/verbs.py": verbs,
    "bindings-python/python/quorumlite/_error_code.py": codes,
}
