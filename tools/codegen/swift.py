"""Swift: structs with their conversions, and `ErrorCode`."""

import error_codes
from definitions import ENUMS, INPUTS, OUTPUTS, Field, Type
from style import Style, camel, wrap

TYPES = {
    "text": "String",
    "path": "String",
    "bool": "Bool",
    "map": "[String: String]",
    "u32": "UInt32",
    "u64": "UInt64",
    "i64": "Int64",
    "duration": "TimeInterval",
    "time": "Date",
}
TO_NATIVE = {"enum": ".native", "struct": "?.native", "time": "?.timeIntervalSince1970"}
EMPTY = {"addresses": "[]", "map": "[:]"}
AUTOMATIC_DOC = (
    "Chooses no level, so that the default applies. It takes the place of `nil`, because `.none` "
    "of an optional `Consistency` would mean `nil` and not that level."
)


def rename(name: str) -> str:
    return "directory" if name == "dir" else camel(name)


STYLE = Style(rename, "nil", "seconds", variant=camel)


def doc(item: Field | Type) -> str:
    return wrap(STYLE.doc(item), "    /// " if isinstance(item, Field) else "/// ")


def has_automatic(type_name: str) -> bool:
    """Whether this is an enum with the case `none`, which therefore must never be optional."""
    cases = ENUMS[type_name].fields if type_name in ENUMS else []
    return any(camel(case.name) == "none" for case in cases)


def default(option: Field) -> str | None:
    if option.required:
        return None
    if has_automatic(option.type):
        return ".automatic"
    if option.kind == "enum" and option.default:
        return f".{camel(option.default)}"
    return option.default or EMPTY.get(option.check, "nil")


def type_of(field: Field, optional: bool) -> str:
    name = TYPES.get(field.kind, field.type)
    if field.repeated:
        name = f"[{name}]"
    return f"{name}?" if optional else name


def declaration(field: Field, optional: bool) -> str:
    return f"{rename(field.name)}: {type_of(field, optional)}"


def public_enum(enum: Type):
    yield f"\n{doc(enum)}\npublic enum {enum.name}: String, Sendable, Hashable, CaseIterable {{"
    cases = ""
    for variant in enum.fields:
        name = camel(variant.name)
        yield f"{doc(variant)}\n    case {name}"
        cases += f"        case .{name}: .{name}\n"
    if has_automatic(enum.name):
        yield f"{wrap(AUTOMATIC_DOC, '    /// ')}\n    case automatic"
        yield f"\n    var native: QuorumliteFFI.{enum.name}? {{"
        present = cases.replace(": .", f": QuorumliteFFI.{enum.name}.")
        yield f"        switch self {{\n{present}        case .automatic: nil\n        }}\n    }}"
    else:
        yield f"\n    var native: QuorumliteFFI.{enum.name} {{"
        yield f"        switch self {{\n{cases}        }}\n    }}"
    yield f"\n    init(_ native: QuorumliteFFI.{enum.name}) {{"
    yield f"        self = switch native {{\n{cases}        }}\n    }}\n}}"


def input_struct(struct: Type):
    parameters = []
    arguments = []
    yield f"\n{doc(struct)}\npublic struct {struct.name}: Sendable, Hashable {{"
    for field in struct.fields:
        declared = declaration(field, optional=default(field) == "nil")
        yield f"{doc(field)}\n    public var {declared}"
        parameters.append(declared if field.required else f"{declared} = {default(field)}")
        value = rename(field.name) + TO_NATIVE.get(field.kind, "")
        arguments.append(f"{camel(field.name)}: {value}")
    yield "\n    public init("
    yield ",\n".join(f"        {parameter}" for parameter in parameters)
    yield "    ) {"
    for field in struct.fields:
        yield f"        self.{rename(field.name)} = {rename(field.name)}"
    yield f"    }}\n\n    var native: QuorumliteFFI.{struct.name} {{\n        .init("
    yield ",\n".join(f"            {argument}" for argument in arguments)
    yield "        )\n    }\n}"


def from_native(field: Field) -> str:
    value = f"native.{camel(field.name)}"
    if field.kind not in ("enum", "struct"):
        return value
    if field.optional or field.repeated:
        return f"{value}.map {{ {field.type}($0) }}"
    return f"{field.type}({value})"


def output_struct(struct: Type):
    yield f"\n{doc(struct)}\npublic struct {struct.name}: Sendable, Hashable {{"
    for field in struct.fields:
        yield f"{doc(field)}\n    public let {declaration(field, field.optional)}"
    yield f"}}\n\nextension {struct.name} {{\n    init(_ native: QuorumliteFFI.{struct.name}) {{"
    for field in struct.fields:
        yield f"        {rename(field.name)} = {from_native(field)}"
    yield "    }\n}"


def types():
    yield "import Foundation\ninternal import QuorumliteFFI"
    for enum in ENUMS.values():
        yield from public_enum(enum)
    for struct in INPUTS.values():
        yield from input_struct(struct)
    for struct in OUTPUTS.values():
        yield from output_struct(struct)


def codes():
    yield f"/// {error_codes.DOC}\npublic enum ErrorCode {{"
    for code in error_codes.CODES:
        yield wrap(code.doc, "    /// ")
        yield f'    public static let `{camel(code.name.lower())}` = "{code.name}"'
    yield "}"


FOLDER = "bindings-uniffi/swift/Sources/Quorumlite"
FILES = {f"{FOLDER}/Generated.swift": types, f"{FOLDER}/ErrorCode.swift": codes}
