"""Java: the classes in `future/`, derived from the public members of the Kotlin classes.

templates/Async.kt has the members that need code of their own. templates/Async.md has the comments
that differ from Kotlin's; any other member gets the first paragraph of Kotlin's.
"""

import re
import sys
from dataclasses import dataclass, replace
from functools import partial

from definitions import ROOT, TEMPLATES
from kotlin import FOLDER
from style import block_comment

HANDLES = ["Node", "Session", "Transaction", "Lock", "Feed", "QueuedWrite", "Outbox"]
# Java has no named arguments. Each class holds the optional parameters of its first verb.
OPTIONS = {
    "WriteOptions": ["execute", "executeBatch", "enqueue"],
    "ReadOptions": ["query", "queryStream"],
    "FeedOptions": ["createFeed"],
    "TransactionOptions": ["transaction"],
    "SessionOptions": ["session"],
    "LockOptions": ["lock", "tryLock"],
    "BackupOptions": ["backup"],
}
KOTLIN_ONLY = {"withLock", "commits"}
RENAMED = {"await": "result", "awaitLost": "lost"}
PROPERTIES_AS_METHODS = {"inTransaction", "outbox"}
# Arguments of `promise`. A handle that arrives after a cancellation must be released.
PROMISES = {
    "transaction": "(CoroutineStart.DEFAULT)",
    "lock": "<AsyncLock>(abandoned = { it.release() })",
    "tryLock": "<AsyncLock?>(abandoned = { it?.release() })",
    "feed": "<AsyncFeed>(abandoned = { it.close() })",
}
MEMBER = re.compile(
    r"^    /\*\*((?:(?!\*/).)*)\*/\n    (public|override) (suspend )?(fun|val) (<T> )?(\w+)"
    r"(?:\((.*?)\)(?=: | \{| =))?(?:: ([\w<>?]+))?",
    re.MULTILINE | re.DOTALL,
)
IMPORTS, *CLASSES = re.split(r"(?m)^(?=/\*\*)", (TEMPLATES / "Async.kt").read_text("utf-8"))
COMMENTS = dict(re.findall(r"## (\S+)\n\n((?:(?!## ).*\n)*)", (TEMPLATES / "Async.md").read_text()))


@dataclass
class Parameter:
    name: str
    type: str
    default: str | None = None

    def in_java(self) -> "Parameter":
        if self.type == "suspend (Transaction) -> T":
            return replace(self, type="Function<AsyncTransaction, out CompletionStage<T>>")
        if callback := re.fullmatch(r"\((\w+)\) -> Unit", self.type):
            return replace(self, type=f"Consumer<{callback[1]}>?", default="null")
        return self

    def to_kotlin(self, value: str) -> str:
        if self.type.startswith("suspend"):
            return f"{{ runWork(it, {value}) }}"
        if "->" in self.type:
            return f"{{ {value}?.accept(it) }}"
        return f"{value}.toKotlin()" if self.type == "Duration?" else value

    def __str__(self) -> str:
        return f"{self.name}: {self.type}" + (f" = {self.default}" if self.default else "")


def members(handle: str):
    """The documented public members, without the overloads that take a `List` or a `Map`."""
    source = (ROOT / FOLDER / f"{handle}.kt").read_text("utf-8")
    body = re.search(rf"(?ms)^public class {handle}\b.*?^}}", source)[0]
    if handle == "Node":
        body = (ROOT / FOLDER / "Verbs.kt").read_text("utf-8") + body
    for doc, *head, name, text, result in MEMBER.findall(body):
        found = re.findall(r"(\w[\w ]*): (.+?)(?: = (.+?))?(?:,\s*(?=\w[\w ]*: |$)|$)", text)
        parameters = [Parameter(*each) for each in found]
        if name not in KOTLIN_ONLY and all(p.name != "params" for p in parameters):
            yield re.sub(r"(?m)^ *\* ?", "", doc).strip(), head, name, parameters, result or "Unit"


def option_fields(options: str) -> tuple[str, list[Parameter]]:
    doc, _, _, parameters, _ = next(m for m in members("Node") if m[2] == OPTIONS[options][0])
    return doc, [p for p in parameters if p.default]


def signature(handle: str, name: str, parameters: list[Parameter]) -> tuple[list[Parameter], str]:
    """The parameters in Java, and the arguments that they become in Kotlin."""
    options = next((c for c, verbs in OPTIONS.items() if name in verbs and handle == "Node"), None)
    declared, arguments = {}, []
    for p in parameters:
        if options and p.default:
            declared["options"] = Parameter("options", options, f"{options}()")
            is_field = p.name in [field.name for field in option_fields(options)[1]]
            arguments.append(p.to_kotlin(f"options.{p.name}") if is_field else p.default)
        else:
            declared[p.name] = p.in_java()
            arguments.append(p.to_kotlin(p.name))
    return [*declared.values()], ", ".join(arguments)


def member(handle: str, comment: str, head: list[str], name: str, parameters, result: str):
    visibility, suspends, keyword, generic = head
    java, is_flow = RENAMED.get(name, name), result.startswith("Flow<")
    if any(p.name == "vararg params" for p in parameters):
        parameters = [Parameter("statement", "Statement"), *parameters[2:]]
        if not is_flow:
            future = f"CompletableFuture<{'Async' * (result in HANDLES)}{result}>"
            yield f"\n{comment}"
            yield f"    public fun {java}(sql: String, vararg params: Any?): {future} ="
            yield f"        {java}(Statement(sql, params.asList()))"
            comment = block_comment(
                "Takes a [Statement], which may have named parameters.", " " * 4
            )
    declared, arguments = signature(handle, name, parameters)
    call = f"{handle[0].lower()}{handle[1:]}.{name}" + f"({arguments})" * (keyword == "fun")
    if (wrapped := result.rstrip("?")) in HANDLES:
        scope = "" if wrapped == "Node" else ", calls"
        call += f"{'?' * (wrapped != result)}.let {{ Async{wrapped}(it{scope}) }}"
        result = f"Async{result}"
    if is_flow:
        consumer, how = ("each", "streamTo") if result == "Flow<Row>" else ("listener", "deliverTo")
        declared.append(Parameter(consumer, result.replace("Flow", "Consumer")))
        call, result = f"{call}.{how}({consumer})", "Unit"
    if suspends or is_flow:
        start = "completion" if result == "Unit" else "promise" + PROMISES.get(name, "")
        call = f"calls.{start} {{ {call} }}"
        result = f"CompletableFuture<{'Void?' if result == 'Unit' else result}>"
    yield f"\n{comment}" + "\n    @JvmOverloads" * any(p.default for p in declared)
    if keyword == "val" and name not in PROPERTIES_AS_METHODS:
        yield f"    public val {java}: {result} get() = {call}"
    else:
        yield f"    {visibility} fun {generic}{java}({', '.join(map(str, declared))}): {result} ="
        yield f"        {call}"


def async_class(handle: str):
    template = next(text for text in CLASSES if f"public class Async{handle}" in text)
    header, rest = template.split(" {\n", 1)
    comments = dict(COMMENTS)  # Only the first overload takes its entry.
    yield f"{IMPORTS}{header} {{"
    for doc, head, name, parameters, result in members(handle):
        if lines := comments.pop(f"{handle}.{name}", "").strip().splitlines():
            comment = "\n".join(["    /**", *(f"     * {x}".rstrip() for x in lines), "     */"])
        else:
            summary = " ".join(doc.split("\n\n")[0].split())
            comment = block_comment(f"{summary} See [{handle}.{name}].", "    ")
        if not re.search(rf"(?m)^    public fun {name}\(", rest):
            yield from member(handle, comment, head, name, parameters, result)
    yield f"\n{rest}"


def option_classes():
    yield IMPORTS
    for name, verbs in OPTIONS.items():
        doc, fields = option_fields(name)
        fields = [p.in_java() for p in fields]
        yield f"/** Options for [AsyncNode.{verbs[0]}]. Each method returns a modified copy. */"
        yield f"public class {name} private constructor("
        yield from (f"    internal val {p.name}: {p.type}," for p in fields)
        yield ") {\n    /** The default options. */"
        yield f"    public constructor() : this({', '.join(p.default for p in fields)})"
        for p in fields:
            if not (found := re.search(rf"@param {p.name} (.*(?:\n  .*)*)", doc)):
                sys.exit(f"Node.kt: `{verbs[0]}` must document `@param {p.name}`")
            text = re.sub(r"\[(?=[a-z]\w*])", "[AsyncNode.", " ".join(found[1].split()))
            copy = ".toList()" * p.type.startswith("List")
            values = ", ".join(other.name + copy * (other is p) for other in fields)
            yield "\n" + block_comment(f"Sets `{p.name}`: {text}", "    ")
            yield f"    public fun {p.name}({p.name}: {p.type.rstrip('?')}): {name} ="
            yield f"        {name}({values})"
        yield "}\n"


FILES = {f"{FOLDER}/future/Async{name}.kt": partial(async_class, name) for name in HANDLES}
FILES[f"{FOLDER}/future/Options.kt"] = option_classes
