"""Swift: structs with their conversions, and `ErrorCode`."""

import error_codes
from definitions import ENUMS, INPUTS, OUTPUTS, Field, Type
from style import Style, camel, wrap

TYPES = {"text": "String", "path": "String", "bool": "Bool", "map": "[String: String]"}
TYPES |= {"u32": "UInt32", "u64": "UInt64", "i64": "Int64"}
TYPES |= {"duration": "TimeInterval", "time": "Date"}
TO_NATIVE = {"enum": ".native", "struct": "?.native", "time": "?.timeIntervalSince1970"}


def rename(name: str) -> str:
    return "directory" if name == "dir" else camel(name)


STYLE = Style(rename, "nil", "seconds", variant=camel)


def doc(item: Field | Type) -> str:
    return wrap(STYLE.doc(item), "    /// " if isinstance(item, Field) else "/// ")


def default(f: Field) -> str:
    value = f".{camel(f.default)}" if f.kind == "enum" else f.default
    value = value or {"addresses": "[]", "map": "[:]"}.get(f.check, "nil")
    return "" if f.required else f" = {value}"


def declaration(f: Field, optional: bool) -> str:
    name = TYPES.get(f.kind, f.type)
    return f"{rename(f.name)}: {f'[{name}]' if f.repeated else name}{'?' * optional}"


def types():
    yield "import Foundation\ninternal import QuorumliteFFI"
    for name, enum in ENUMS.items():
        yield f"\n{doc(enum)}\npublic enum {name}: String, Sendable, Hashable, CaseIterable {{"
        yield from (f"{doc(f)}\n    case {camel(f.name)}" for f in enum.fields)
        cases = "".join(f"        case .{camel(f.name)}: .{camel(f.name)}\n" for f in enum.fields)
        yield f"\n    var native: QuorumliteFFI.{name} {{"
        yield f"        switch self {{\n{cases}        }}\n    }}"
        yield f"\n    init(_ native: QuorumliteFFI.{name}) {{"
        yield f"        self = switch native {{\n{cases}        }}\n    }}\n}}"
    for name, struct in INPUTS.items():
        options = [(f, declaration(f, default(f) == " = nil")) for f in struct.fields]
        yield f"\n{doc(struct)}\npublic struct {name}: Sendable, Hashable {{"
        yield from (f"{doc(f)}\n    public var {declared}" for f, declared in options)
        yield "\n    public init("
        yield ",\n".join(f"        {declared}{default(f)}" for f, declared in options)
        yield "    ) {"
        yield from (f"        self.{rename(f.name)} = {rename(f.name)}" for f in struct.fields)
        yield f"    }}\n\n    var native: QuorumliteFFI.{name} {{\n        .init("
        yield ",\n".join(
            f"            {camel(f.name)}: {rename(f.name)}{TO_NATIVE.get(f.kind, '')}"
            for f in struct.fields
        )
        yield "        )\n    }\n}"
    for name, struct in OUTPUTS.items():
        yield f"\n{doc(struct)}\npublic struct {name}: Sendable, Hashable {{"
        yield from (f"{doc(f)}\n    public let {declaration(f, f.optional)}" for f in struct.fields)
        yield f"}}\n\nextension {name} {{\n    init(_ native: QuorumliteFFI.{name}) {{"
        for f in struct.fields:
            value = f"native.{camel(f.name)}"
            if f.kind in ("enum", "struct"):
                wrapped = f.optional or f.repeated
                value = f"{value}.map {{ {f.type}($0) }}" if wrapped else f"{f.type}({value})"
            yield f"        {rename(f.name)} = {value}"
        yield "    }\n}"


def codes():
    yield f"/// {error_codes.DOC}\npublic enum ErrorCode {{"
    for code in error_codes.CODES:
        yield wrap(code.doc, "    /// ")
        yield f'    public static let `{camel(code.name.lower())}` = "{code.name}"'
    yield "}"


FOLDER = "bindings-uniffi/swift/Sources/Quorumlite"
FILES = {f"{FOLDER}/Generated.swift": types, f"{FOLDER}/ErrorCode.swift": codes}
