"""Java: the classes in `future/`, derived from the public members of the Kotlin classes.

templates/Async.kt has the members that need code of their own. templates/Async.md has the comments
that differ from Kotlin's; any other member gets the first paragraph of Kotlin's.
"""

import re
import sys
from dataclasses import replace
from functools import cache, partial

from kotlin import FOLDER
from kotlin_syntax import Member, Parameter, read_class
from paths import ROOT, TEMPLATES
from style import block_comment, lower_first

HANDLES = ["Database", "Node", "Session", "Transaction", "Lock", "Feed", "QueuedWrite", "Outbox"]
# These have generated methods in a base class, and need no scope for their calls.
MAIN_HANDLES = {"Database", "Node"}
# Java has no named arguments. Each class holds the optional parameters of its first verb.
OPTIONS = {
    "WriteOptions": ["execute", "executeBatch", "executeMany", "enqueue"],
    "ReadOptions": ["query", "queryOne", "queryStream"],
    "FeedOptions": ["createFeed"],
    "TransactionOptions": ["transaction"],
    "SessionOptions": ["session"],
    "LockOptions": ["lock", "tryLock"],
    "BackupOptions": ["backup"],
}
OPTIONS_BY_VERB = {verb: options for options, verbs in OPTIONS.items() for verb in verbs}
KOTLIN_ONLY = {"withLock", "commits"}
RENAMED = {"await": "result", "awaitLost": "lost"}
PROPERTIES_AS_METHODS = {"inTransaction", "node", "outbox"}
# Arguments of `promise`. A handle that arrives after a cancellation must be released.
PROMISES = {
    "transaction": "(CoroutineStart.DEFAULT)",
    "lock": "<AsyncLock>(abandoned = { it.release() })",
    "tryLock": "<AsyncLock?>(abandoned = { it?.release() })",
    "feed": "<AsyncFeed>(abandoned = { it.close() })",
}
INDENT = "    "

# In the template, each class begins with a comment that is not indented.
IMPORTS, *CLASSES = re.split(r"(?m)^(?=/\*\*)", (TEMPLATES / "Async.kt").read_text("utf-8"))


def read_comments() -> dict[str, str]:
    """The sections of templates/Async.md, by their titles such as "Node.lock"."""
    comments = {}
    for section in re.split(r"(?m)^## ", (TEMPLATES / "Async.md").read_text("utf-8"))[1:]:
        title, _, text = section.partition("\n")
        comments[title] = text.strip()
    return comments


def is_for_java(member: Member) -> bool:
    """Java gets the public members, without the overloads that take a `List` or a `Map`."""
    if member.modifiers[:1] not in (["public"], ["override"]) or member.name in KOTLIN_ONLY:
        return False
    return all(each.is_vararg or each.name != "params" for each in member.parameters or [])


@cache
def members(handle: str) -> list[Member]:
    classes = [f"{handle}Verbs", handle] if handle in MAIN_HANDLES else [handle]
    found = [
        member for name in classes for member in read_class(ROOT / FOLDER / f"{name}.kt", name)
    ]
    return [member for member in found if is_for_java(member)]


def handle_of(verb: str) -> str:
    return "Database" if any(member.name == verb for member in members("Database")) else "Node"


def first_verb(options: str) -> Member:
    name = OPTIONS[options][0]
    return next(member for member in members(handle_of(name)) if member.name == name)


def option_fields(options: str) -> list[Parameter]:
    return [parameter for parameter in first_verb(options).parameters if parameter.default]


def in_java(parameter: Parameter) -> Parameter:
    if parameter.type == "suspend (Transaction) -> T":
        return replace(parameter, type="Function<AsyncTransaction, out CompletionStage<T>>")
    if callback := re.fullmatch(r"\((\w+)\) -> Unit", parameter.type):
        return replace(parameter, type=f"Consumer<{callback[1]}>?", default="null")
    return parameter


def to_kotlin(parameter: Parameter, value: str) -> str:
    if parameter.type.startswith("suspend"):
        return f"{{ runWork(it, {value}) }}"
    if "->" in parameter.type:
        return f"{{ {value}?.accept(it) }}"
    if parameter.type == "Duration?":
        return f"{value}.toKotlin()"
    return value


def signature(handle: str, member: Member) -> tuple[list[Parameter], list[str]]:
    """The parameters in Java, and the arguments that they become in Kotlin."""
    options = OPTIONS_BY_VERB.get(member.name) if handle in MAIN_HANDLES else None
    declared = {}
    arguments = []
    for parameter in member.parameters or []:
        if not (options and parameter.default):
            declared[parameter.name] = in_java(parameter)
            arguments.append(to_kotlin(parameter, parameter.name))
            continue
        declared["options"] = Parameter("options", options, f"{options}()")
        if any(field.name == parameter.name for field in option_fields(options)):
            arguments.append(to_kotlin(parameter, f"options.{parameter.name}"))
        else:
            arguments.append(parameter.default)
    return list(declared.values()), arguments


def delegate(handle: str, member: Member, comment: str):
    """A member that calls Kotlin's."""
    declared, arguments = signature(handle, member)
    call = f"{lower_first(handle)}.{member.name}"
    if member.parameters is not None:
        call += f"({', '.join(arguments)})"

    result = member.result
    if (returned := result.removesuffix("?")) in HANDLES:
        safe_call = "?" if result.endswith("?") else ""
        scope = "" if returned in MAIN_HANDLES else ", calls"
        call += f"{safe_call}.let {{ Async{returned}(it{scope}) }}"
        result = f"Async{result}"

    is_flow = result.startswith("Flow<")
    if is_flow:
        consumer = "each" if result == "Flow<Row>" else "listener"
        send = "streamTo" if result == "Flow<Row>" else "deliverTo"
        declared.append(Parameter(consumer, result.replace("Flow", "Consumer")))
        call += f".{send}({consumer})"
        result = "Unit"
    if is_flow or "suspend" in member.modifiers:
        if result == "Unit":
            call = f"calls.completion {{ {call} }}"
            result = "CompletableFuture<Void?>"
        else:
            call = f"calls.promise{PROMISES.get(member.name, '')} {{ {call} }}"
            result = f"CompletableFuture<{result}>"

    name = RENAMED.get(member.name, member.name)
    yield f"\n{comment}"
    if any(parameter.default for parameter in declared):
        yield "    @JvmOverloads"
    if member.parameters is None and member.name not in PROPERTIES_AS_METHODS:
        yield f"    public val {name}: {result} get() = {call}"
    else:
        parameters = ", ".join(map(str, declared))
        yield f"    {member.modifiers[0]} fun {member.generics}{name}({parameters}): {result} ="
        yield f"        {call}"


def sql_overloads(handle: str, member: Member, comment: str):
    """In Java, nothing can follow a `vararg`, so the form with options takes a `Statement`."""
    if not member.result.startswith("Flow<"):
        result = f"Async{member.result}" if member.result in HANDLES else member.result
        future = f"CompletableFuture<{result}>"
        yield f"\n{comment}"
        yield f"    public fun {member.name}(sql: String, vararg params: Any?): {future} ="
        yield f"        {member.name}(Statement(sql, params.asList()))"
        comment = block_comment("Takes a [Statement], which may have named parameters.", INDENT)
    _sql, _params, *options = member.parameters
    parameters = [Parameter("statement", "Statement"), *options]
    yield from delegate(handle, replace(member, parameters=parameters), comment)


def comment_for(handle: str, member: Member, written: str | None) -> str:
    if written:
        lines = [f"     * {line}".rstrip() for line in written.splitlines()]
        return "\n".join(["    /**", *lines, "     */"])
    summary = " ".join(member.doc.split("\n\n")[0].split())
    return block_comment(f"{summary} See [{handle}.{member.name}].", INDENT)


def async_class(handle: str):
    template = next(text for text in CLASSES if f" class Async{handle}" in text)
    header, own_members = template.split(" {\n", 1)
    comments = read_comments()
    yield f"{IMPORTS}{header} {{"
    for member in members(handle):
        # Only the first overload takes the written comment.
        comment = comment_for(handle, member, comments.pop(f"{handle}.{member.name}", None))
        if re.search(rf"(?m)^    public fun (<.+> )?{member.name}\(", own_members):
            continue
        if any(parameter.is_vararg for parameter in member.parameters or []):
            yield from sql_overloads(handle, member, comment)
        else:
            yield from delegate(handle, member, comment)
    yield f"\n{own_members}"


def option_doc(verb: Member, name: str) -> str:
    found = re.search(rf"@param {name} (.*(?:\n  .*)*)", verb.doc)
    if not found:
        sys.exit(f"{handle_of(verb.name)}.kt: `{verb.name}` must document `@param {name}`")
    # Links to methods lead to Java's.
    return re.sub(r"\[(?=[a-z]\w*])", f"[Async{handle_of(verb.name)}.", " ".join(found[1].split()))


def option_class(name: str):
    verb = first_verb(name)
    fields = [in_java(parameter) for parameter in option_fields(name)]
    link = f"[Async{handle_of(verb.name)}.{verb.name}]"
    yield f"/** Options for {link}. Each method returns a modified copy. */"
    yield f"public class {name} private constructor("
    for field in fields:
        yield f"    internal val {field.name}: {field.type},"
    yield ") {\n    /** The default options. */"
    yield f"    public constructor() : this({', '.join(field.default for field in fields)})"
    for field in fields:
        values = [other.name for other in fields]
        if field.type.startswith("List"):
            values[fields.index(field)] += ".toList()"  # The caller may change its list later.
        yield "\n" + block_comment(f"Sets `{field.name}`: {option_doc(verb, field.name)}", INDENT)
        yield f"    public fun {field.name}({field.name}: {field.type.rstrip('?')}): {name} ="
        yield f"        {name}({', '.join(values)})"
    yield "}\n"


def option_classes():
    yield IMPORTS
    for name in OPTIONS:
        yield from option_class(name)


FILES = {f"{FOLDER}/future/Async{name}.kt": partial(async_class, name) for name in HANDLES}
FILES[f"{FOLDER}/future/Options.kt"] = option_classes
