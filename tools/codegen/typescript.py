"""TypeScript: interfaces, the table that ts/arguments.ts checks options with, and `ErrorCode`."""

import error_codes
from definitions import CALLS, CONFIG, ENUMS, INPUTS, LABELS, OPTIONS, OUTPUTS, Field
from style import FIELDS, Style, block_comment, camel

TYPES = {"text": "string", "path": "string | URL", "bool": "boolean", "time": "Date"}
TYPES |= dict.fromkeys(["u32", "u64", "i64", "duration"], "number")
TYPES |= {"map": "Readonly<Record<string, string>>"}


def rename(name: str) -> str:
    return camel(name) + ("Ms" if name in FIELDS and FIELDS[name].kind == "duration" else "")


STYLE = Style(rename, "null", "milliseconds", config="")


def union(choices: list[str]) -> str:
    return " | ".join(f'"{choice}"' for choice in choices)


def member(f: Field, is_option: bool) -> str:
    name = TYPES.get("path" if f.check == "url" else f.kind, f.type)
    if f.choices:
        name = f.type if f.type in ENUMS | LABELS else union(f.choices)
    if f.repeated:
        name = f"readonly {name}[]" if is_option else f"{name}[]"
    if is_option and not f.required:
        return f"{rename(f.name)}?: {name} | undefined"
    return f"{rename(f.name)}: {name}" + " | null" * f.optional


def types():
    for name, enum in (ENUMS | LABELS).items():
        yield block_comment(STYLE.doc(enum))
        yield f"export type {name} = {union([f.name for f in enum.fields])};\n"
    for name, struct in (INPUTS | OUTPUTS).items():
        yield block_comment(STYLE.doc(struct))
        yield f"export interface {'NodeOptions' if struct is CONFIG else name} {{"
        for f in OPTIONS if struct is CONFIG else struct.fields:
            yield block_comment(STYLE.doc(f) + f.default_note, "  ")
            yield f"  {member(f, name in INPUTS)};"
        yield "}\n"


def options():
    yield "/** For each option: its public name, its name in the native addon, and its check. */"
    yield "export const OPTIONS = {"
    for name, struct in (INPUTS | CALLS).items():
        yield f"  {name}: ["
        for f in OPTIONS if struct is CONFIG else struct.fields:
            check = f.type if f.kind == "struct" else f.check
            public = camel(f.name) + "Ms" * (f.kind == "duration")
            yield f'    ["{public}", "{camel(f.name)}", "{check}"],'
        yield "  ],"
    yield "} as const;"


def codes():
    yield f"{block_comment(error_codes.DOC)}\nexport const ErrorCode = {{"
    for code in error_codes.CODES:
        yield f'{block_comment(code.doc, "  ")}\n  {code.name}: "{code.name}",'
    yield "} as const;"


FILES = {
    "bindings-node/ts/generated/types.ts": types,
    "bindings-node/ts/generated/options.ts": options,
    "bindings-node/ts/generated/error-code.ts": codes,
}
