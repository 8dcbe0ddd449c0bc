"""Kotlin: data classes with their conversions, Java's `ConfigBuilder`, and `ErrorCode`."""

import error_codes
from definitions import CALLS, CONFIG, ENUMS, INPUTS, OPTIONS, OUTPUTS, Field, Type
from style import Style, block_comment, camel

STYLE = Style(camel, "null", variant=str.upper)
FFI = "io.quorumlite.ffi"
TYPES = {"text": "String", "path": "String", "bool": "Boolean", "map": "Map<String, String>"}
TYPES |= {"u32": "Int", "u64": "Long", "i64": "Long", "time": "java.time.Instant"}
# Functions of Arguments.kt whose names differ from `Field.check`.
CHECKS = {"url": "text", "u32": "count", "duration": "seconds", "map": "texts", "index": "logIndex"}
FROM_NATIVE = {"u32": "toInt()", "u64": "toLong()", "enum": "toPublic()", "struct": "toPublic()"}
FROM_JAVA = {"duration": ".toKotlinDuration()", "addresses": ".toList()", "map": ".toMap()"}


def type_of(f: Field) -> str:
    name = TYPES.get(f.kind, f.type)
    return f"List<{name}>" if f.repeated else name


def default(f: Field) -> str | None:
    if f.kind == "enum":
        return f"{f.type}.{f.default.upper()}"
    empty = {"addresses": "emptyList()", "map": "emptyMap()"}
    return None if f.required else f.default or empty.get(f.check, "null")


def nullable(f: Field) -> str:
    return "?" if default(f) == "null" else ""


def parameter(f: Field) -> str:
    return f"{camel(f.name)}: {type_of(f)}{nullable(f)}" + (
        "" if f.required else f" = {default(f)}"
    )


def java_can_construct(struct: Type) -> bool:
    """Kotlin hides constructors that take its `Duration` from Java."""
    return all(f.kind != "duration" for f in struct.fields)


def option_class(struct: Type):
    overloads = " @JvmOverloads constructor" if java_can_construct(struct) else ""
    yield f"\n{block_comment(STYLE.doc(struct))}\npublic data class {struct.name}{overloads}("
    for f in struct.fields:
        yield f"{block_comment(STYLE.doc(f), '    ')}\n    val {parameter(f)},"
    yield ") {"
    shown = "..."
    if struct is CONFIG:
        yield "    /** The defaults for a directory. Use `copy` to set other options. */"
        yield "    public constructor(dir: java.nio.file.Path) : this(dir.toString())\n"
        shown = ", ".join(f"{camel(f.name)}=${camel(f.name)}" for f in struct.fields)
        shown = shown.replace("$secret", '${secret?.let { "..." }}')
        shown = shown.replace("$token", '${token?.let { "..." }}')
        shown = shown.replace("$acceptedSecrets", '${acceptedSecrets.map { "..." }}')
        shown = shown.replace("$credentials", "${credentials.keys}")
    yield "    /** Omits secrets, so that they cannot reach a log. */"
    yield f'    override fun toString(): String = "{struct.name}({shown})"\n}}'
    yield f"\ninternal fun {struct.name}.toNative() = {FFI}.{struct.name}("
    yield from (to_native(f, nullable(f)) for f in struct.fields)
    yield ")"


def to_native(f: Field, nullable: str) -> str:
    name = camel(f.name)
    call = f'.let {{ {CHECKS.get(f.check, f.check)}(it, "{name}") }}'
    if f.kind in ("enum", "struct", "time"):
        call = ".toNative()"
    return f"    {name} = {name}{'' if f.kind == 'bool' else nullable + call},"


def types():
    yield "package io.quorumlite\n\nimport kotlin.time.Duration"
    for name, enum in ENUMS.items():
        yield f"\n{block_comment(STYLE.doc(enum))}\npublic enum class {name} {{"
        for f in enum.fields:
            yield f"{block_comment(STYLE.doc(f), '    ')}\n    {f.name.upper()},"
        yield f"}}\n\ninternal fun {name}.toNative() = {FFI}.{name}.entries[ordinal]"
        yield f"\ninternal fun {FFI}.{name}.toPublic() = {name}.entries[ordinal]"
    for struct in INPUTS.values():
        yield from option_class(struct)
    for name, struct in CALLS.items():
        yield f"\ninternal fun {name[0].lower()}{name[1:]}("
        yield from (f"    {camel(f.name)}: {type_of(f)}? = null," for f in struct.fields)
        yield from [f") = {FFI}.{name}(", *(to_native(f, "?") for f in struct.fields), ")"]
    for name, struct in OUTPUTS.items():
        yield f"\n{block_comment(STYLE.doc(struct))}\npublic data class {name}("
        for f in struct.fields:
            yield block_comment(STYLE.doc(f), "    ")
            yield f"    val {camel(f.name)}: {type_of(f)}{'?' * f.optional},"
        yield f")\n\ninternal fun {FFI}.{name}.toPublic() = {name}("
        for f in struct.fields:
            value = camel(f.name)
            if call := FROM_NATIVE.get(f.kind):
                value += f".map {{ it.{call} }}" if f.repeated else f"{'?' * f.optional}.{call}"
            yield f"    {camel(f.name)} = {value},"
        yield ")"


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


def builder():
    def from_java(f: Field) -> str:
        return camel(f.name) + (nullable(f) + FROM_JAVA[f.check] if f.check in FROM_JAVA else "")

    yield BUILDER
    for f in OPTIONS:
        yield "\n" + block_comment(STYLE.doc(f), "    ")
        parameters, value = f"value: {type_of(f)}", "value" + FROM_JAVA.get(f.check, "")
        if f.kind == "struct" and not java_can_construct(INPUTS[f.type]):
            parameters = ", ".join(map(parameter, INPUTS[f.type].fields))
            value = f"{f.type}({', '.join(map(from_java, INPUTS[f.type].fields))})"
            yield "    @JvmOverloads"
        yield f"    public fun {camel(f.name)}({parameters}): ConfigBuilder ="
        yield f"        apply {{ config = config.copy({camel(f.name)} = {value}) }}"
    yield "}"


def codes():
    yield f"package io.quorumlite\n\n{block_comment(error_codes.DOC)}\npublic object ErrorCode {{"
    for code in error_codes.CODES:
        yield block_comment(code.doc, "    ")
        yield f'    public const val {code.name}: String = "{code.name}"'
    yield "}"


def jdbc():
    names = [f'            "{f.name}"' for f in OPTIONS if f.kind not in ("struct", "map")]
    yield "package io.quorumlite.jdbc;\n\nimport java.util.List;\n\nfinal class Generated {"
    yield "    /** The options of a node that a connection's properties may set. */"
    yield "    static final List<String> NODE_OPTIONS = List.of("
    yield ",\n".join(names) + ");\n}"


FOLDER = "bindings-uniffi/kotlin/src/main/kotlin/io/quorumlite"
FILES = {
    f"{FOLDER}/Generated.kt": types,
    f"{FOLDER}/future/ConfigBuilder.kt": builder,
    f"{FOLDER}/ErrorCode.kt": codes,
    "bindings-uniffi/jdbc/src/main/java/io/quorumlite/jdbc/Generated.java": jdbc,
}
