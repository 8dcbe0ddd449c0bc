"""TypeScript: interfaces, the table of options for ts/arguments.ts, verbs and `ErrorCode`."""

from functools import partial

import error_codes
from definitions import (
    CALLS,
    CONFIG,
    ENUMS,
    INPUTS,
    LABELS,
    OPTIONS,
    OUTPUTS,
    VERBS_BY_HANDLE,
    Field,
    Type,
    Verb,
)
from style import FIELDS, Style, block_comment, camel

TYPES = {
    "text": "string",
    "path": "string | URL",
    "bool": "boolean",
    "time": "Date",
    "map": "Readonly<Record<string, string>>",
    **dict.fromkeys(["u32", "u64", "i64", "duration"], "number"),
}
# By the core's type: the type of a verb's argument, and its check. Only strings are positional.
ARGUMENTS = {
    "&str": ("string", 'check.text({0}, "{0}")'),
    "bool": ("boolean", 'check.optional(o.{0}, "{0}", check.boolean) ?? false'),
    "Option<Duration>": ("number", 'check.duration(o.{0}, "{0}")'),
    "lifetime": ("number", 'check.duration(o.{0}, "{0}", Number.MAX_SAFE_INTEGER)'),
    "Option<Vec<String>>": ("readonly string[]", 'check.optional(o.{0}, "{0}", check.addresses)'),
    "Rights": ("types.Rights", 'check.optional(o.{0}, "{0}", check.text) ?? "read"'),
    "Option<Rights>": ("types.Rights", 'check.optional(o.{0}, "{0}", check.text)'),
}
VERBS_IMPORTS = """\
import * as check from "../arguments.js";
import { native } from "../native.js";
import { call } from "../outcome.js";
import type * as types from "../types.js";"""


def rename(name: str) -> str:
    is_duration = name in FIELDS and FIELDS[name].kind == "duration"
    return f"{camel(name)}Ms" if is_duration else camel(name)


STYLE = Style(rename, "null", "milliseconds", config="")


def union(choices: list[str]) -> str:
    return " | ".join(f'"{choice}"' for choice in choices)


def element_type(field: Field) -> str:
    if field.type in ENUMS | LABELS:
        return field.type
    if field.choices:
        return union(field.choices)
    return TYPES.get("path" if field.check == "url" else field.kind, field.type)


def result_type(field: Field) -> str:
    if field.repeated:
        return f"{element_type(field)}[]"
    return f"{element_type(field)} | null" if field.optional else element_type(field)


def option_member(option: Field) -> str:
    name = rename(option.name)
    element = element_type(option)
    declared = f"readonly {element}[]" if option.repeated else element
    return f"{name}: {declared}" if option.required else f"{name}?: {declared} | undefined"


def fields_of(struct: Type) -> list[Field]:
    """The directory is an argument of `open`, and not one of its options."""
    return OPTIONS if struct is CONFIG else struct.fields


def interface(struct: Type):
    yield block_comment(STYLE.doc(struct))
    yield f"export interface {'NodeOptions' if struct is CONFIG else struct.name} {{"
    for field in fields_of(struct):
        yield block_comment(STYLE.doc(field) + field.default_note, "  ")
        if struct.name in OUTPUTS:
            yield f"  {rename(field.name)}: {result_type(field)};"
        else:
            yield f"  {option_member(field)};"
    yield "}\n"


def types():
    for enum in (ENUMS | LABELS).values():
        yield block_comment(STYLE.doc(enum))
        yield f"export type {enum.name} = {union([variant.name for variant in enum.fields])};\n"
    for struct in (INPUTS | OUTPUTS).values():
        yield from interface(struct)


def calls():
    fields = [field for struct in CALLS.values() for field in struct.fields]
    enums = sorted({field.type for field in fields if field.kind == "enum"})
    yield f'import type {{ {", ".join(enums)} }} from "./types.js";\n'
    for struct in CALLS.values():
        yield from interface(struct)


def options():
    yield "/** For each option: its public name, its name in the native addon, and its check. */"
    yield "export const OPTIONS = {"
    for struct in (INPUTS | CALLS).values():
        yield f"  {struct.name}: ["
        for field in fields_of(struct):
            native = camel(field.name)
            public = f"{native}Ms" if field.kind == "duration" else native
            check = field.type if field.kind == "struct" else field.check
            yield f'    ["{public}", "{native}", "{check}"],'
        yield "  ],"
    yield "} as const;"


def options_type(named: dict[str, str]) -> str:
    """The type of a verb's last argument, given the type of each option by its name."""
    common = "types.CallOptions" if "timeoutMs" in named else "types.SignalOptions"
    own = [f"{name}?: {named[name]} | undefined; " for name in named if name != "timeoutMs"]
    return f"{common} & {{ {''.join(own)}}}" if own else common


def method(verb: Verb):
    positional = ""
    named = {}
    arguments = ""
    for parameter, rust in verb.parameters.items():
        declared, check = ARGUMENTS[rust]
        if declared == "string":
            positional += f"{rename(parameter)}: string, "
        else:
            named[rename(parameter)] = declared
        arguments += f"{check.format(rename(parameter))}, "

    result = result_type(verb.result) if verb.result else "void"
    if verb.returns_struct:
        result = f"types.{result}"
    doc = STYLE.text(verb.doc)
    if verb.errors:
        doc += f"\n\n@throws {{@link QuorumliteError}} {STYLE.text(verb.errors)}"

    name = camel(verb.name)
    yield f"\n{block_comment(doc, '  ')}"
    yield f"  async {name}({positional}options?: {options_type(named)}): Promise<{result}> {{"
    yield f'    const o = check.options(options, "{name}", {[*named, "signal"]});'
    yield f"    const given = [contextOf(this).native, {arguments}] as const;"
    yield f"    return call(check.signal(o.signal), (cancel) => native.{name}(...given, cancel));"
    yield "  }"


def verbs(handle: str, base: str):
    yield VERBS_IMPORTS
    if base != "Handle":
        yield f'import {{ {base} }} from "../{base.lower()}.js";'
    imported = "Handle, contextOf" if base == "Handle" else "contextOf"
    yield f'import {{ {imported} }} from "../context.js";\n'
    yield f"/** The methods of `{handle}` that only call their namesakes in the core. */"
    yield f"export class {handle}Verbs extends {base} {{"
    for verb in VERBS_BY_HANDLE[handle]:
        yield from method(verb)
    yield "}"


def codes():
    yield f"{block_comment(error_codes.DOC)}\nexport const ErrorCode = {{"
    for code in error_codes.CODES:
        yield f'{block_comment(code.doc, "  ")}\n  {code.name}: "{code.name}",'
    yield "} as const;"


FILES = {
    "bindings-node/ts/generated/types.ts": types,
    "bindings-node/ts/generated/calls.ts": calls,
    "bindings-node/ts/generated/options.ts": options,
    "bindings-node/ts/generated/database-verbs.ts": partial(verbs, "Database", "Handle"),
    "bindings-node/ts/generated/node-verbs.ts": partial(verbs, "Node", "Database"),
    "bindings-node/ts/generated/error-code.ts": codes,
}
