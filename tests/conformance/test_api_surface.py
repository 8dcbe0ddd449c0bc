"""Every language has every verb of the core's handles, and every field of the outbox's records.

The sources are read as text, so this needs no compiler. Names are compared in snake case.
"""

import re
from dataclasses import dataclass
from functools import cache
from pathlib import Path

import pytest

ROOT = Path(__file__).resolve().parents[2]
KOTLIN = "bindings-uniffi/kotlin/src/main/kotlin/io/quorumlite"
PYTHON = "bindings-python/python/quorumlite"
HANDLES = ["Database", "Node", "Session", "Transaction", "Lock", "Feed", "QueuedWrite", "Outbox"]


@dataclass(frozen=True)
class Language:
    files: str
    # The first line of a type's declaration or extension, with TYPE for its name.
    header: str
    # A public member in that declaration. Its group is the name.
    member: str


PYTHON_MEMBER = r"^    (?:async )?def ([a-z]\w*)"
KOTLIN_MEMBER = (
    r"public (?:suspend )?(?:inline )?(?:fun|val) (?:<[^>]+> )?`?(\w+)|override fun (\w+)"
)
CORE = Language("core/src/**/*.rs", r"impl TYPE ", r"(?<!hidden\)\])\n    pub (?:async )?fn (\w+)")
LANGUAGES = {
    "python": Language(f"{PYTHON}/_sync/*.py", r"class TYPE\b", PYTHON_MEMBER),
    "asyncio": Language(f"{PYTHON}/_async/*.py", r"class AsyncTYPE\b", PYTHON_MEMBER),
    "node": Language(
        "bindings-node/ts/**/*.ts",
        r"export (?:class|interface) TYPE\b",
        r"^  (?:async |get |readonly )*\*?([a-z]\w*)[(<:]",
    ),
    "kotlin": Language(f"{KOTLIN}/*.kt", r"public (?:abstract |open )?class TYPE\b", KOTLIN_MEMBER),
    "java": Language(f"{KOTLIN}/future/*.kt", r"public (?:open )?class AsyncTYPE\b", KOTLIN_MEMBER),
    "swift": Language(
        "bindings-uniffi/swift/Sources/Quorumlite/*.swift",
        r"(?:public (?:final class|class|struct)|extension) TYPE\b",
        r"^ {2,4}(?:@\w+ )?public (?:func|var|let) (\w+)",
    ),
}


# Other names for a verb, where the core's is reserved or against a language's conventions.
SPELLINGS = {
    "close": "shutdown",
    "guard": "guard_sql",
    "is_closed": "closed",
    "is_held": "held",
    "lost": "wait_lost await_lost signal",
    "next_lock_holder": "watch_lock",
    "savepoint": "in_savepoint",
    "wait": "await result",
}

# Rust has no optional arguments or overloads: `query_with` and `load_from` are `query` and `load`.
OVERLOAD = re.compile("_(with|from|to)$")

# The verbs that a language may lack, by reason.
EXCEPTIONS = {
    "a function of the package": {"Node": "open"},
    "a step of a verb that takes a block or a stream": {
        "Database": "attempts begin begin_backup begin_load load_warnings migrator",
        "Node": "database_creator databases_migrator",
        "Transaction": "commit rollback begin_savepoint end_savepoint release_savepoint "
        "rollback_to_savepoint",
    },
    "another way to await the same result": {
        "Database": "try_query_blocking try_query_inline",
        "Session": "try_query_blocking try_query_inline",
        "Feed": "into_stream",
        "QueuedWrite": "is_done outcome",
    },
    "for the adapters of database libraries": {
        "Database": "serialize written_tables",
        "Session": "execute_many execute_streaming has_temporary query_stream",
    },
    "the other languages have it in their own SQLite driver": {
        "Session": "create_aggregate create_collation create_function load_extension",
    },
    "for the HTTP server and the command line tool": {
        "Database": "ack_feed read_feed",
        "Node": "restored stored_backups sync_database",
    },
}


@cache
def source(language: Language) -> str:
    return "\n".join(path.read_text("utf-8") for path in sorted(ROOT.glob(language.files)))


@cache
def verbs(language: Language, handle: str) -> dict[str, re.Match[str]]:
    """The first declaration of each public member of a type, including inherited members."""
    # A declaration continues over indented and blank lines, and the end of a parameter list.
    declaration = rf"^{language.header.replace('TYPE', handle)}.*\n(?:(?:[ )].*)?\n)*"
    body = "".join(re.findall(declaration, source(language), re.MULTILINE))
    found = {}
    for member in re.finditer(language.member, body, re.MULTILINE):
        name = re.sub("(?<=[a-z])(?=[A-Z])", "_", "".join(member.groups(""))).lower()
        found.setdefault(name, member)
    bases = re.match(r"class \w+\(([^)]*)|export class .* extends (\w+)|(?s:[^{]*) : (\w+)\(", body)
    for base in re.findall(r"(?:Async)?(\w+)", "".join(bases.groups(""))) if bases else []:
        found = verbs(language, base) | found
    return found


def missing(language: Language, handle: str) -> set[str]:
    present = set(verbs(language, handle))
    wanted = {OVERLOAD.sub("", verb) for verb in verbs(CORE, handle)}
    assert wanted, f"the core has no {handle}"
    return {verb for verb in wanted if present.isdisjoint([verb, *SPELLINGS.get(verb, "").split()])}


def excepted(handle: str) -> set[str]:
    return {verb for group in EXCEPTIONS.values() for verb in group.get(handle, "").split()}


@pytest.mark.parametrize("handle", HANDLES)
@pytest.mark.parametrize("language", LANGUAGES)
def test_no_verb_is_missing(language: str, handle: str) -> None:
    lacking = missing(LANGUAGES[language], handle) - excepted(handle)
    assert not lacking, f"{handle} lacks {sorted(lacking)} in {language}"


@pytest.mark.parametrize("handle", HANDLES)
def test_every_exception_is_needed(handle: str) -> None:
    needed = {verb for language in LANGUAGES.values() for verb in missing(language, handle)}
    assert not excepted(handle) - needed


# The files that declare the records of the outbox, and a field of one. Its group is the name.
RECORD_FIELDS = {
    "python": (f"{PYTHON}/_results.py", r"^    (\w+): "),
    "node": ("bindings-node/ts/outbox.ts", r"^  readonly (\w+):"),
    "kotlin": (f"{KOTLIN}/Outbox.kt", r"^    (?:public )?val (\w+):"),
    "swift": ("bindings-uniffi/swift/Sources/Quorumlite/Outbox.swift", r"^    public let (\w+):"),
}
RECORD_HEADER = r"(?:\w+ )*(?:class|interface|struct) TYPE\b"


@pytest.mark.parametrize("record", ["OutboxWrite", "OutboxRow"])
@pytest.mark.parametrize("language", RECORD_FIELDS)
def test_no_field_of_the_outbox_is_missing(language: str, record: str) -> None:
    files, field = RECORD_FIELDS[language]
    core = verbs(Language(CORE.files, "pub struct TYPE ", r"^    pub (\w+):"), record)
    assert core
    # The other languages keep the names of the columns with the values.
    assert set(verbs(Language(files, RECORD_HEADER, field), record)) == set(core) - {"columns"}
