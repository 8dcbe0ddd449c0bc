"""TypeScript: the declarations of the native addon, read from its Rust code."""

import re

import rust_syntax
from definitions import CALLS, INPUTS
from paths import ROOT
from rust_syntax import Function, Member
from style import camel, translate

SOURCES = ROOT / "bindings-node/src"
ARGUMENT_TYPES = {
    **dict.fromkeys(["u32", "u64", "usize", "i32", "i64", "f64"], "number"),
    **dict.fromkeys(INPUTS | CALLS, "object"),
    "String": "string",
    "str": "string",
    "bool": "boolean",
    "[]": "Uint8Array",
    "unit": "void",
    "()": "[{}]",
    "Vec": "Array<{}>",
    "Option": "{} | undefined",
    "Result": "{}",
    "Function": "Callback<{}>",
    "Unknown": "unknown",
    "Sql": "NativeSql",
    "Integer": "number | bigint",
    "Cancel": "Cancellation | undefined",
}


def result_type(function: Function) -> str:
    call = "Outcome<{}>" if "Call::now" in function.calls else "Pending<{}>"
    return translate(function.result, ARGUMENT_TYPES | {"Option": "{} | null", "Call": call})


def method(function: Function) -> str:
    name = camel(function.name)
    if "getter" in function.attributes.get("napi", {}):
        return f"  readonly {name}: {result_type(function)};"
    parameters = [
        f"{camel(parameter)}: {translate(rust, ARGUMENT_TYPES)}"
        for parameter, rust in function.parameters.items()
        if parameter != "env"
    ]
    return f"  {name}({', '.join(parameters)}): {result_type(function)};"


def attribute(member: Member) -> str:
    optional = "?" if member.type.name == "Option" else ""
    return f"  {camel(member.name)}{optional}: {translate(member.type, ARGUMENT_TYPES)};"


def read_interfaces() -> dict[str, list[str]]:
    """The lines of each interface. `Native` is that of the addon itself."""
    # The structs in generated.rs have the public types.
    files = [path for path in sorted(SOURCES.glob("*.rs")) if path.name != "generated.rs"]
    module = rust_syntax.read(*files)
    addon = [method(function) for function in module.functions if "napi" in function.attributes]
    interfaces = {"Native": addon}
    for impl in module.impls:
        if "napi" not in impl.attributes:
            continue
        lines = interfaces.setdefault(impl.name, [])
        for function in impl.functions:
            if "constructor" in function.attributes.get("napi", {}):
                addon.append(f"  {impl.name}: new () => {impl.name};")
            else:
                lines.append(method(function))
    for struct in module.structs.values():
        if "object" in struct.attributes.get("napi", {}):
            interfaces[struct.name] = [attribute(member) for member in struct.members]
    return interfaces


def imports(interfaces: dict[str, list[str]]):
    code = "\n".join(line for lines in interfaces.values() for line in lines)
    used = set(re.findall(r"\b[A-Z]\w+", code)) - {"Array", "Uint8Array", *interfaces}
    native_types = (ROOT / "bindings-node/ts/native-types.ts").read_text("utf-8")
    private = used & set(re.findall(r"export (?:type|interface) (\w+)", native_types))
    yield f'import type {{ {", ".join(sorted(used - private))} }} from "../index.js";'
    yield f'import type {{ {", ".join(sorted(private))} }} from "../native-types.js";'


def declarations():
    interfaces = read_interfaces()
    yield from imports(interfaces)
    for name, lines in interfaces.items():
        yield f"\nexport interface {name} {{"
        yield from lines
        yield "}"


FILES = {"bindings-node/ts/generated/native.ts": declarations}
