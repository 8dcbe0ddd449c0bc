"""TypeScript: interfaces, the table of options for ts/arguments.ts, verbs and `ErrorCode`."""

import error_codes
from definitions import CALLS, CONFIG, ENUMS, INPUTS, LABELS, OPTIONS, OUTPUTS, VERBS, Field
from style import FIELDS, Style, block_comment, camel

TYPES = {"text": "string", "path": "string | URL", "bool": "boolean", "time": "Date"}
TYPES |= dict.fromkeys(["u32", "u64", "i64", "duration"], "number")
TYPES |= {"map": "Readonly<Record<string, string>>"}


# By the core's type: the type of a verb's argument, and its check.
ARGUMENTS = {
    "&str": ("string", 'check.text({0}, "{0}")'),
    "bool": ("boolean", 'check.optional(o.{0}, "{0}", check.boolean) ?? false'),
    "Option<Duration>": ("number", 'check.duration(o.{0}, "{0}")'),
    "lifetime": ("number", 'check.duration(o.{0}, "{0}", Number.MAX_SAFE_INTEGER)'),
    "Option<Vec<String>>": ("readonly string[]", 'check.optional(o.{0}, "{0}", check.addresses)'),
    "Rights": ("types.Rights", 'check.optional(o.{0}, "{0}", check.text) ?? "read"'),
}
VERBS_HEAD = """\
import * as check from "../arguments.js";
import { type NativeNode, native } from "../native.js";
import { call } from "../outcome.js";
import type * as types from "../types.js";

/** The methods of `Node` that only call the method of the same name in the core. */
export class Verbs {
  readonly #native: NativeNode;

  protected constructor(opened: NativeNode) {
    this.#native = opened;
  }"""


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
    yield from interfaces(INPUTS | OUTPUTS)


def calls():
    used = sorted({f.type for it in CALLS.values() for f in it.fields if f.kind == "enum"})
    yield f'import type {{ {", ".join(used)} }} from "./types.js";\n'
    yield from interfaces(CALLS)


def interfaces(structs):
    for name, struct in structs.items():
        yield block_comment(STYLE.doc(struct))
        yield f"export interface {'NodeOptions' if struct is CONFIG else name} {{"
        for f in OPTIONS if struct is CONFIG else struct.fields:
            yield block_comment(STYLE.doc(f) + f.default_note, "  ")
            yield f"  {member(f, name not in OUTPUTS)};"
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


def verbs():
    yield VERBS_HEAD
    for verb in VERBS:
        given = {rename(name): ARGUMENTS[rust] for name, rust in verb.parameters.items()}
        named = [name for name, (_, check) in given.items() if "(o." in check]
        declared = "".join(f"{name}: string, " for name in given if name not in named)
        own = "".join(
            f"{name}?: {given[name][0]} | undefined; " for name in named if name != "timeoutMs"
        )
        common = "types.CallOptions" if "timeoutMs" in named else "types.SignalOptions"
        result = member(verb.result, False).partition(": ")[2] if verb.result else "void"
        result = "types." * result[0].isupper() + result
        throws = f"\n\n@throws {{@link QuorumliteError}} {STYLE.text(verb.errors)}" * bool(
            verb.errors
        )
        arguments = "".join(f"{check.format(name)}, " for name, (_, check) in given.items())
        name = camel(verb.name)
        yield f"\n{block_comment(STYLE.text(verb.doc) + throws, '  ')}"
        common += f" & {{ {own}}}" * bool(own)
        yield f"  async {name}({declared}options?: {common}): Promise<{result}> {{"
        yield f'    const o = check.options(options, "{name}", {[*named, "signal"]});'
        yield f"    const given = [this.#native, {arguments}] as const;"
        start = f"(cancel) => native.{name}(...given, cancel)"
        yield f"    return call(check.signal(o.signal), {start});\n  }}"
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
    "bindings-node/ts/generated/verbs.ts": verbs,
    "bindings-node/ts/generated/error-code.ts": codes,
}
