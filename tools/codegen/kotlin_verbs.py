"""Kotlin: the methods of `Database` and `Node` that follow from the core's verbs and options.

An `internal override` in Database.kt takes a `Statement` or a struct of options. Its public forms
have the same comment, and take SQL with its parameters, and each option by name. A last parameter
`Class<T>` becomes a reified type.
"""

import re
from dataclasses import replace

from definitions import CALLS, VERBS_BY_HANDLE, Verb, call_fields
from kotlin import FFI, FOLDER, INDENT, STYLE, result_type, to_public, type_of
from kotlin_syntax import Member, Parameter, read_class
from paths import ROOT
from style import block_comment, camel, lower_first, rename_error_kinds

DATABASE_HEAD = """
import kotlin.time.Duration
import kotlinx.coroutines.flow.Flow
import java.io.OutputStream

/** The generated methods of [Database]. */
public abstract class DatabaseVerbs internal constructor() {
    internal abstract suspend fun <T> call(work: suspend (io.quorumlite.ffi.NativeNode) -> T): T"""
NODE_HEAD = """\
package io.quorumlite

import io.quorumlite.ffi.NativeNode
import kotlin.time.Duration

/** The generated methods of [Node]. */
public abstract class NodeVerbs internal constructor(node: NativeNode) : Database(node, null) {"""
# By the core's type: the type of a verb's argument, and its check.
ARGUMENTS = {
    "&str": ("String", 'text({0}, "{0}")'),
    "bool": ("Boolean = false", "{0}"),
    "Option<Duration>": ("Duration? = null", 'seconds({0}, "{0}")'),
    "lifetime": ("Duration? = null", "{0}?.toDouble(kotlin.time.DurationUnit.SECONDS)"),
    "Option<Vec<String>>": ("List<String>? = null", '{0}?.let {{ addresses(it, "{0}") }}'),
    "Rights": ("Rights = Rights.READ", "{0}.toNative()"),
    "Option<Rights>": ("Rights? = null", "{0}?.toNative()"),
}
# What follows `sql` in place of a `Statement`, its value in one, and the overload's comment.
SQL_FORMS = [
    (Parameter("params", "Any?", is_vararg=True), "params.asList()", None),
    (
        Parameter("params", "List<Any?>"),
        "params",
        "/** Takes the positional parameters as a list. */",
    ),
    (Parameter("params", "Map<String, Any?>"), "params", "/** Takes named parameters. */"),
]


def simple_verb(verb: Verb):
    doc = STYLE.doc(verb)
    if verb.errors:
        errors = STYLE.text(verb.errors)
        errors = rename_error_kinds(errors, lambda kind: f"[QuorumliteException.{kind}]")
        doc += f"\n\n@throws QuorumliteException {errors}"
    name = camel(verb.name)
    given = {camel(parameter): ARGUMENTS[rust] for parameter, rust in verb.parameters.items()}
    declared = ", ".join(f"{parameter}: {kotlin}" for parameter, (kotlin, _) in given.items())
    result = result_type(verb.result) if verb.result else "Unit"
    yield f"\n{block_comment(doc, INDENT)}"
    yield f"    public suspend fun {name}({declared}): {result} {{"
    for parameter, (_, check) in given.items():
        yield f"        val _{parameter} = {check.format(parameter)}"
    arguments = ", ".join(f"_{parameter}" for parameter in given)
    conversion = to_public(verb.result) if verb.result else ""
    yield f"        return call {{ it.{name}({arguments}) }}{conversion}\n    }}"


def signature(member: Member, parameters: list[Parameter]) -> str:
    keywords = "inline fun" if "reified" in member.generics else "fun"
    if "suspend" in member.modifiers:
        keywords = f"suspend {keywords}"
    declared = ", ".join(map(str, parameters))
    return f"{keywords} {member.generics}{member.name}({declared}): {member.result}"


def forward(visibility: str, member: Member, parameters: list[Parameter], arguments: list[str]):
    yield f"    {visibility} {signature(member, parameters)} ="
    yield f"        {member.name}({', '.join(arguments)})"


def overloads(member: Member):
    declared = []
    arguments = []
    notes = ""
    for parameter in member.parameters:
        if parameter.type not in CALLS:
            is_listener = parameter.type.endswith("-> Unit")
            declared.append(replace(parameter, default="{}") if is_listener else parameter)
            arguments.append(parameter.name)
            continue
        named = []
        names = [each.name for each in member.parameters]
        for field in call_fields(parameter.type, member.name, names):
            name = camel(field.name)
            if field.kind == "bool":
                declared.append(Parameter(name, type_of(field), "false"))
            else:
                declared.append(Parameter(name, f"{type_of(field)}?", "null"))
            named.append(f"{name} = {name}")
            notes += f"     * @param {name} {STYLE.doc(field)}\n"
        arguments.append(f"{lower_first(parameter.type)}({', '.join(named)})")
    # The options are documented before the errors, or else at the end.
    comment = re.sub(r"(?m)^(?=     \*( @throws|/))", lambda _: notes, member.comment, count=1)

    yield f"\n    internal abstract {signature(member, member.parameters)}\n"
    if declared[0].type == "Statement":
        yield from sql_overloads(member, comment, declared, arguments)
    else:
        yield f"    {comment}"
        yield from forward("public", member, declared, arguments)


def sql_overloads(member: Member, comment: str, declared: list[Parameter], arguments: list[str]):
    """`declared` and `arguments` begin with the `Statement`."""
    options = declared[1:]
    values = arguments[1:]
    is_typed = declared[-1].type == "Class<T>"
    if options:  # Java and the inline forms call this one.
        visibility = "@PublishedApi internal" if is_typed else "internal"
        without_defaults = [replace(parameter, default=None) for parameter in declared]
        yield from forward(visibility, member, without_defaults, arguments)
        yield ""
    if is_typed:
        member = replace(member, generics=member.generics.replace("<", "<reified "))
        options = options[:-1]
        values = [*(option.name for option in options), "T::class.java"]
    for params, value, brief_comment in SQL_FORMS:
        parameters = [Parameter("sql", "String"), params, *options]
        yield f"    {brief_comment or comment}"
        yield from forward("public", member, parameters, [f"Statement(sql, {value})", *values])
        yield ""


def database_verbs():
    yield "package io.quorumlite\n"
    yield "\n".join(f"import {FFI}.{name}" for name in CALLS) + DATABASE_HEAD
    for member in read_class(ROOT / FOLDER / "Database.kt", "Database"):
        if member.modifiers[:2] == ["internal", "override"]:
            yield from overloads(member)
    for verb in VERBS_BY_HANDLE["Database"]:
        yield from simple_verb(verb)
    yield "}"


def node_verbs():
    yield NODE_HEAD
    for verb in VERBS_BY_HANDLE["Node"]:
        yield from simple_verb(verb)
    yield "}"


FILES = {f"{FOLDER}/DatabaseVerbs.kt": database_verbs, f"{FOLDER}/NodeVerbs.kt": node_verbs}
