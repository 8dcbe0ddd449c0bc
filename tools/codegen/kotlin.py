"""Kotlin: data classes with their conversions, Java's `ConfigBuilder`, and `ErrorCode`."""

import error_codes
from definitions import CALLS, CONFIG, ENUMS, INPUTS, OPTIONS, OUTPUTS, Field, Type
from style import Style, block_comment, camel, lower_first

STYLE = Style(camel, "null", variant=str.upper)
FFI = "io.quorumlite.ffi"
INDENT = "    "
TYPES = {
    "text": "String",
    "path": "String",
    "bool": "Boolean",
    "map": "Map<String, String>",
    "u32": "Int",
    "u64": "Long",
    "i64": "Long",
    "time": "java.time.Instant",
}
EMPTY = {"addresses": "emptyList()", "map": "emptyMap()"}
# Functions of Arguments.kt whose names differ from `Field.check`.
CHECKS = {"url": "text", "u32": "count", "duration": "seconds", "map": "texts", "index": "logIndex"}
FROM_NATIVE = {"u32": "toInt()", "u64": "toLong()", "enum": "toPublic()", "struct": "toPublic()"}
FROM_JAVA = {"duration": ".toKotlinDuration()", "addresses": ".toList()", "map": ".toMap()"}
# How `Config.toString` shows the options that hold secrets.
REDACTED = {
    "secret": 'secret?.let { "..." }',
    "token": 'token?.let { "..." }',
    "acceptedSecrets": 'acceptedSecrets.map { "..." }',
    "credentials": "credentials.keys",
}


def doc(item: Field | Type) -> str:
    return block_comment(STYLE.doc(item), INDENT if isinstance(item, Field) else "")


def type_of(field: Field) -> str:
    name = TYPES.get(field.kind, field.type)
    return f"List<{name}>" if field.repeated else name


def result_type(field: Field) -> str:
    return f"{type_of(field)}?" if field.optional else type_of(field)


def default(option: Field) -> str | None:
    if option.required:
        return None
    if option.kind == "enum" and option.default:
        return f"{option.type}.{option.default.upper()}"
    return option.default or EMPTY.get(option.check, "null")


def null_mark(option: Field) -> str:
    return "?" if default(option) == "null" else ""


def parameter(option: Field) -> str:
    declared = f"{camel(option.name)}: {type_of(option)}{null_mark(option)}"
    return declared if option.required else f"{declared} = {default(option)}"


def java_can_construct(struct: Type) -> bool:
    """Kotlin hides constructors that take its `Duration` from Java."""
    return all(field.kind != "duration" for field in struct.fields)


def native_argument(option: Field, mark: str) -> str:
    """Checks and converts an option. `mark` is "?" if it can be null."""
    name = camel(option.name)
    if option.kind == "bool":
        return f"    {name} = {name},"
    if option.kind in ("enum", "struct", "time"):
        return f"    {name} = {name}{mark}.toNative(),"
    check = CHECKS.get(option.check, option.check)
    return f'    {name} = {name}{mark}.let {{ {check}(it, "{name}") }},'


def to_public(field: Field) -> str:
    """The call that converts a native value, if it needs one."""
    call = FROM_NATIVE.get(field.kind)
    if not call:
        return ""
    if field.repeated:
        return f".map {{ it.{call} }}"
    return f"?.{call}" if field.optional else f".{call}"


def enum_class(enum: Type):
    yield f"\n{doc(enum)}\npublic enum class {enum.name} {{"
    for variant in enum.fields:
        yield f"{doc(variant)}\n    {variant.name.upper()},"
    yield f"}}\n\ninternal fun {enum.name}.toNative() = {FFI}.{enum.name}.entries[ordinal]"
    yield f"\ninternal fun {FFI}.{enum.name}.toPublic() = {enum.name}.entries[ordinal]"


def input_class(struct: Type):
    overloads = " @JvmOverloads constructor" if java_can_construct(struct) else ""
    yield f"\n{doc(struct)}\npublic data class {struct.name}{overloads}("
    for field in struct.fields:
        yield f"{doc(field)}\n    val {parameter(field)},"
    yield ") {"
    shown = f'"{struct.name}(...)"'
    if struct is CONFIG:
        yield "    /** The defaults for a directory. Use `copy` to set other options. */"
        yield "    public constructor(dir: java.nio.file.Path) : this(dir.toString())\n"
        names = [camel(field.name) for field in struct.fields]
        # The values are boxed, because R8 9.5 can write invalid bytecode for a string template
        # with a primitive field that it has found to be constant.
        pairs = ", ".join(f'"{name}" to {REDACTED.get(name, name)}' for name in names)
        shown = f'mapOf({pairs}).entries.joinToString(prefix = "Config(", postfix = ")")'
    yield "    /** Omits secrets, so that they cannot reach a log. */"
    yield f"    override fun toString(): String = {shown}\n}}"
    yield f"\ninternal fun {struct.name}.toNative() = {FFI}.{struct.name}("
    for field in struct.fields:
        yield native_argument(field, null_mark(field))
    yield ")"


def call_options(struct: Type):
    yield f"\ninternal fun {lower_first(struct.name)}("
    for field in struct.fields:
        yield f"    {camel(field.name)}: {type_of(field)}? = null,"
    yield f") = {FFI}.{struct.name}("
    for field in struct.fields:
        yield native_argument(field, "?")
    yield ")"


def output_class(struct: Type):
    yield f"\n{doc(struct)}\npublic data class {struct.name}("
    for field in struct.fields:
        yield f"{doc(field)}\n    val {camel(field.name)}: {result_type(field)},"
    yield f")\n\ninternal fun {FFI}.{struct.name}.toPublic() = {struct.name}("
    for field in struct.fields:
        yield f"    {camel(field.name)} = {camel(field.name)}{to_public(field)},"
    yield ")"


def types():
    yield "package io.quorumlite\n\nimport kotlin.time.Duration"
    for enum in ENUMS.values():
        yield from enum_class(enum)
    for struct in INPUTS.values():
        yield from input_class(struct)
    for struct in CALLS.values():
        yield from call_options(struct)
    for struct in OUTPUTS.values():
        yield from output_class(struct)


BUILDER = """\
package io.quorumlite.future

import io.quorumlite.*
import java.time.Duration
import kotlin.time.toKotlinDuration

/**
 * Builds a [Config] in Java: `new ConfigBuilder("data/n1").listen("127.0.0.1:7001").build()`.
 *
 * @param dir the data directory. It is created if it does not exist.
 */
public class ConfigBuilder(dir: String) {
    private var config = Config(dir)

    /** Returns the configuration for [AsyncNode.open]. */
    public fun build(): Config = config"""


def from_java(option: Field) -> str:
    if option.check in FROM_JAVA:
        return camel(option.name) + null_mark(option) + FROM_JAVA[option.check]
    return camel(option.name)


def builder():
    yield BUILDER
    for option in OPTIONS:
        yield f"\n{doc(option)}"
        if option.kind == "struct" and not java_can_construct(INPUTS[option.type]):
            fields = INPUTS[option.type].fields
            parameters = ", ".join(map(parameter, fields))
            value = f"{option.type}({', '.join(map(from_java, fields))})"
            yield "    @JvmOverloads"
        else:
            parameters = f"value: {type_of(option)}"
            value = "value" + FROM_JAVA.get(option.check, "")
        yield f"    public fun {camel(option.name)}({parameters}): ConfigBuilder ="
        yield f"        apply {{ config = config.copy({camel(option.name)} = {value}) }}"
    yield "}"


def codes():
    yield f"package io.quorumlite\n\n{block_comment(error_codes.DOC)}\npublic object ErrorCode {{"
    for code in error_codes.CODES:
        yield block_comment(code.doc, INDENT)
        yield f'    public const val {code.name}: String = "{code.name}"'
    yield "}"


def jdbc():
    names = [option.name for option in OPTIONS if option.kind not in ("struct", "map")]
    yield "package io.quorumlite.jdbc;\n\nimport java.util.List;\n\nfinal class Generated {"
    yield "    /** The options of a node that a connection's properties may set. */"
    yield "    static final List<String> NODE_OPTIONS = List.of("
    yield ",\n".join(f'            "{name}"' for name in names) + ");\n}"


FOLDER = "bindings-uniffi/kotlin/src/main/kotlin/io/quorumlite"
FILES = {
    f"{FOLDER}/Generated.kt": types,
    f"{FOLDER}/future/ConfigBuilder.kt": builder,
    f"{FOLDER}/ErrorCode.kt": codes,
    "bindings-uniffi/jdbc/src/main/java/io/quorumlite/jdbc/Generated.java": jdbc,
}
