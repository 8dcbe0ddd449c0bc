"""Kotlin: the public methods of `Node` that follow from the core's verbs and options.

An `internal override` in Node.kt takes a `Statement` or a struct of options. Its public forms have
the same comment, and take SQL with its parameters, and each option by name.
"""

import re

from definitions import CALLS, ROOT, VERBS, call_fields
from kotlin import FFI, FOLDER, STYLE, type_of
from style import block_comment, camel

HEAD = """
import kotlin.time.Duration
import kotlinx.coroutines.flow.Flow
import java.io.OutputStream

/** The generated methods of [Node]. */
public abstract class Verbs internal constructor() {
    internal abstract suspend fun <T> call(work: suspend (io.quorumlite.ffi.NativeNode) -> T): T"""
# By the core's type: the type of a verb's argument, and its check.
ARGUMENTS = {
    "&str": ("String", 'text({0}, "{0}")'),
    "bool": ("Boolean = false", "{0}"),
    "Option<Duration>": ("Duration? = null", 'seconds({0}, "{0}")'),
    "lifetime": ("Duration? = null", "{0}?.toDouble(kotlin.time.DurationUnit.SECONDS)"),
    "Option<Vec<String>>": ("List<String>? = null", '{0}?.let {{ addresses(it, "{0}") }}'),
    "Rights": ("Rights = Rights.READ", "{0}.toNative()"),
}
# What replaces a `Statement`, the argument that rebuilds it, and the overload's comment.
SQL_FORMS = [
    ("vararg params: Any?", "params.asList()", None),
    ("params: List<Any?>", "params", "    /** Takes the positional parameters as a list. */\n"),
    ("params: Map<String, Any?>", "params", "    /** Takes named parameters. */\n"),
]
OVERRIDE = (
    r"(?ms)^(    /\*\*(?:(?!\*/).)*\*/\n)    internal override (.*?(\w+))\((.*?)\): ([\w<>]+)"
)


def simple_verbs():
    for verb in VERBS:
        given = {camel(name): ARGUMENTS[rust] for name, rust in verb.parameters.items()}
        declared = ", ".join(f"{name}: {kotlin}" for name, (kotlin, _) in given.items())
        f, convert = verb.result, ""
        if f and f.kind == "struct":
            convert = ".map { it.toPublic() }" if f.repeated else "?" * f.optional + ".toPublic()"
        result = type_of(f) + "?" * f.optional if f else "Unit"
        errors = re.sub(r"`([A-Z][a-z]+)`", r"[QuorumliteException.\1]", STYLE.text(verb.errors))
        throws = f"\n\n@throws QuorumliteException {errors}" * bool(errors)
        yield f"\n{block_comment(STYLE.doc(verb) + throws, '    ')}"
        yield f"    public suspend fun {camel(verb.name)}({declared}): {result} {{"
        yield from (f"        val _{name} = {it[1].format(name)}" for name, it in given.items())
        arguments = ", ".join(f"_{name}" for name in given)
        yield f"        return call {{ it.{camel(verb.name)}({arguments}) }}{convert}\n    }}"


def overloads(comment: str, head: str, name: str, text: str, result: str):
    declared, passed, notes = [], [], ""
    for parameter in re.split(r",\s+", text.strip(", \n")):
        key, kotlin = parameter.split(": ", 1)
        if kotlin not in CALLS:
            declared.append(parameter + " = {}" * kotlin.endswith("-> Unit"))
            passed.append(key)
            continue
        fields = {camel(f.name): f for f in call_fields(kotlin, f"{name}({text})")}
        for key, f in fields.items():
            declared.append(f"{key}: {type_of(f)}{' = false' if f.kind == 'bool' else '? = null'}")
            notes += f"     * @param {key} {STYLE.doc(f)}\n"
        passed.append(f"{kotlin[0].lower()}{kotlin[1:]}({', '.join(f'{k} = {k}' for k in fields)})")
    comment = re.sub(r"(?m)^(?=     \*( @throws|/))", lambda _: notes, comment, count=1)
    signature, call = f"{head}({', '.join(declared)}): {result}", f"{name}({', '.join(passed)})"
    yield f"\n    internal abstract {head}({text}): {result}\n"
    if passed[0] != "s":
        yield f"{comment}    public {signature} =\n        {call}"
        return
    if notes:  # Java calls this one.
        yield f"    internal {re.sub(r' = (null|false)', '', signature)} =\n        {call}\n"
    for parameter, argument, brief in SQL_FORMS:
        public = signature.replace("s: Statement", f"sql: String, {parameter}", 1)
        yield f"{brief or comment}    public {public} ="
        yield f"        {call.replace('(s', f'(Statement(sql, {argument})', 1)}\n"


def verbs():
    yield "package io.quorumlite\n"
    yield "\n".join(f"import {FFI}.{name}" for name in CALLS) + HEAD
    for found in re.findall(OVERRIDE, (ROOT / FOLDER / "Node.kt").read_text("utf-8")):
        yield from overloads(*found)
    yield from simple_verbs()
    yield "}"


FILES = {f"{FOLDER}/Verbs.kt": verbs}
