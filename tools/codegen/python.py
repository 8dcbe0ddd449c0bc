"""Python: records, option classes, the signature of `open`, verbs, and `ErrorCode`."""

import error_codes
from definitions import (
    CALLS,
    CONFIG,
    ENUMS,
    INPUTS,
    OPTIONS,
    OUTPUTS,
    VERBS,
    VERBS_BY_HANDLE,
    Field,
    Type,
    Verb,
    call_fields,
    snake,
)
from style import Style, rename_error_kinds, wrap

STYLE = Style(lambda name: name, "None", "seconds", config="")
TYPES = {
    "text": "str",
    "path": "Path",
    "duration": "float",
    "time": "datetime",
    "map": "Mapping[str, str]",
    **dict.fromkeys(["u32", "u64", "i64"], "int"),
}

# The annotations stay strings, because `Record` and the decorators read them during the import.
IMPORTS = """\
from __future__ import annotations

import os
from collections.abc import Callable, Mapping, Sequence
from typing import Any, Literal, TypeAlias, cast, final
lazy from datetime import datetime

from ._ready import Ready
from ._record import Record
from ._types import Path"""

# The package imports this module lazily, because a `TypedDict` loads `annotationlib` and `ast`.
OPTIONS_HEAD = '''\
"""The types of ``**options``, which only type checkers and ``get_type_hints`` need."""

from collections.abc import Mapping, Sequence
from typing import TypedDict

from ._generated import {names}
from ._types import Path'''

EXPAND_OPTIONS = '''

_ARGUMENTS = """
{arguments}"""


def expand_options[F: Callable[..., Any]](function: F) -> F:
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
    open.__doc__ = doc.rstrip() + "\\n" + _ARGUMENTS.replace("\\n    ", "\\n")
    return cast(F, open)


def document_options[C: type](cls: C) -> C:
    """Add the documentation of each method's ``**options`` to its docstring."""
    for name, method in vars(cls).items():
        options = getattr(method, "__annotations__", {{}}).get("options")
        if options and not name.startswith("_"):
            doc = method.__doc__ or ""
            method.__doc__ = doc.rstrip() + "\\n" + _KEYWORDS[options].replace("\\n    ", "\\n")
    return cls'''

VERBS_HEAD = '''\
"""The methods that only call the method of the same name in the core."""

from collections.abc import Sequence
from datetime import timedelta
from typing import cast

from .. import _generated, _quorumlite
from .._generated import {names}
from .._handle import Handle
from .._tasks import run'''
VERBS_CLASS = '''

class Async{handle}Verbs(Handle[_quorumlite.NativeNode]):
    """A base class of ``Async{handle}``."""

    __slots__ = ()'''
# By the core's type: a verb's parameter.
ARGUMENTS = {
    "&str": "{}: str",
    "bool": "*, {}: bool = False",
    "Option<Duration>": "{}: float | None = None",
    "lifetime": "{}: float | timedelta | None = None",
    "Option<Vec<String>>": "{}: Sequence[str] | None = None",
    "Rights": '{}: Rights = "read"',
    "Option<Rights>": "{}: Rights | None = None",
}


def docstring(text: str, indent: str = "    ") -> str:
    return wrap(f'"""{text}"""'.replace("`", "``"), indent)


def arguments_section(fields: list[Field], title: str = "Args") -> str:
    lines = [f"    {title}:"]
    for field in fields:
        text = f"{field.name}: {STYLE.doc(field)}".replace("`", "``")
        lines.append(wrap(text, " " * 8, " " * 12))
    return "\n".join(lines)


def attribute(field: Field, annotation: str) -> str:
    return f"    {field.name}: {annotation}\n{docstring(STYLE.doc(field))}"


def option_type(option: Field) -> str:
    name = "Path" if option.check == "url" else TYPES.get(option.kind, option.type)
    if option.repeated:
        name = f"Sequence[{name}]"
    return name if option.required or option.default else f"{name} | None"


def result_type(field: Field) -> str:
    name = TYPES.get(field.kind, field.type)
    if field.kind == "text" and field.choices:
        name = f"Literal{field.choices}"
    if field.repeated:
        return f"list[{name}]"
    return f"{name} | None" if field.optional else name


def parameter(option: Field) -> str:
    declared = f"{option.name}: {option_type(option)}"
    if option.required:
        return declared
    if option.kind == "enum" and option.default:
        return f'{declared} = "{option.default}"'
    return f"{declared} = {str(option.default).title()}"


def parameters(options: list[Field]) -> str:
    first, *keywords = map(parameter, options)
    return "\n".join(f"        {line}," for line in [first, "*", *keywords])


def enum_alias(enum: Type):
    # A union of literals, because stubtest compares it with the object at run time.
    literals = [f'Literal["{variant.name}"]' for variant in enum.fields]
    yield f"\n{enum.name}: TypeAlias = {' | '.join(literals)}"
    yield docstring(STYLE.doc(enum), "")


def option_decorators():
    yield EXPAND_OPTIONS.format(
        arguments=arguments_section(CONFIG.fields),
        parameters=parameters(CONFIG.fields),
        keywords="\n".join(f"            {option.name}={option.name}," for option in OPTIONS),
    )
    yield "\n\n_KEYWORDS: dict[str, str] = {}"
    for name, options in call_options().items():
        section = arguments_section(options, "Keyword Args")
        yield f'\n\n_KEYWORDS["Unpack[_options.{name}]"] = """\n{section}\n"""'


def call_options() -> dict[str, list[Field]]:
    groups = {struct.name: struct.fields for struct in CALLS.values()}
    groups["QueryOptions"] = call_fields("ReadOptions", "query")
    # Only `run_in_transaction` retries.
    return {
        name: [option for option in options if option.name != "retries"]
        for name, options in groups.items()
    }


def option_classes():
    every = [*OPTIONS, *(option for group in call_options().values() for option in group)]
    names = sorted({option.type for option in every} & {*ENUMS, *INPUTS})
    yield OPTIONS_HEAD.format(names=", ".join(names))
    yield '\n\nclass Options(TypedDict, total=False):\n    """The options of ``open``."""\n'
    for option in OPTIONS:
        yield attribute(option, option_type(option))
    for name, options in call_options().items():
        yield f"\n\nclass {name}(TypedDict, total=False):"
        for option in options:
            if option.optional or option.kind == "duration":
                yield attribute(option, option_type(option))
            else:
                yield attribute(option, TYPES.get(option.kind, option.type))


def input_class(struct: Type):
    yield f"\n\n@final\nclass {struct.name}:"
    yield docstring(STYLE.doc(struct)).removesuffix('"""')
    yield f'\n{arguments_section(struct.fields)}\n    """\n'
    yield f"    def __init__(\n        self,\n{parameters(struct.fields)}\n    ) -> None:"
    for field in struct.fields:
        copies = {"url": f"os.fspath({field.name})", "map": f"dict({field.name} or {{}})"}
        yield f"        self.{field.name} = {copies.get(field.check, field.name)}"


def record_class(struct: Type):
    bases = "Record, Ready" if struct.name == "Status" else "Record"
    yield f"\n\nclass {struct.name}({bases}):\n{docstring(STYLE.doc(struct))}\n"
    for field in struct.fields:
        yield attribute(field, result_type(field))
    yield f"\n\ndef make_{snake(struct.name)}(fields: dict[str, Any]) -> {struct.name}:"
    yield f"    return {struct.name}("
    for field in struct.fields:
        value = f'fields["{field.name}"]'
        if field.kind == "struct":
            make = f"make_{snake(field.type)}"
            value = f"[*map({make}, {value})]" if field.repeated else f"{value} and {make}({value})"
        yield f"        {value},"
    yield "    )"


def types():
    yield IMPORTS
    for enum in ENUMS.values():
        yield from enum_alias(enum)
    yield from option_decorators()
    for struct in INPUTS.values():
        if struct is not CONFIG:
            yield from input_class(struct)
    for struct in OUTPUTS.values():
        yield from record_class(struct)


def converted(result: Field) -> str:
    """The public form of the variable `result`, which the native module has returned."""
    if result.kind != "struct":
        return f'cast("{result_type(result)}", result)'
    make = f"_generated.make_{snake(result.type)}"
    if result.repeated:
        return f"[*map({make}, result)]"
    if result.optional:
        return f"None if result is None else {make}(result)"
    return f"{make}(result)"


def method(verb: Verb):
    declared = [ARGUMENTS[rust].format(name) for name, rust in verb.parameters.items()]
    result = result_type(verb.result) if verb.result else "None"
    yield f"\n    async def {verb.name}({', '.join(['self', *declared])}) -> {result}:"

    doc = wrap(STYLE.doc(verb), " " * 8).lstrip()
    if verb.errors:
        errors = rename_error_kinds(STYLE.text(verb.errors), lambda kind: f"`{kind}Error`")
        doc += f"\n\n        Raises:\n{wrap(f'Error: {errors}', ' ' * 12, ' ' * 16)}"
    yield f'        """{doc}\n        """'.replace("`", "``")

    arguments = ", ".join([f"_quorumlite.{verb.name}", "self._native", *verb.parameters])
    if verb.result:
        yield f"        result = await run({arguments})"
        yield f"        return {converted(verb.result)}"
    else:
        yield f"        await run({arguments})"


def verbs():
    structs = sorted({verb.result.type for verb in VERBS if verb.returns_struct})
    yield VERBS_HEAD.format(names=", ".join([*structs, "Rights"]))
    for handle, own_verbs in VERBS_BY_HANDLE.items():
        yield VERBS_CLASS.format(handle=handle)
        for verb in own_verbs:
            yield from method(verb)


def codes():
    yield f"from typing import Final\n\n\nclass ErrorCode:\n{docstring(error_codes.DOC)}\n"
    for code in error_codes.CODES:
        yield f'    {code.name}: Final = "{code.name}"\n{docstring(code.doc)}'


FILES = {
    "bindings-python/python/quorumlite/_generated.py": types,
    "bindings-python/python/quorumlite/_options.py": option_classes,
    "bindings-python/python/quorumlite/_async/verbs.py": verbs,
    "bindings-python/python/quorumlite/_error_code.py": codes,
}
