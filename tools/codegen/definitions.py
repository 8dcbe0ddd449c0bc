"""Reads the core's Rust types, which define the options, results and verbs for every language.

The patterns rely on rustfmt's layout. An item that they cannot read stops the generator.
"""

import re
import sys
from dataclasses import dataclass
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
TEMPLATES = Path(__file__).resolve().parent / "templates"

# Enums that are enums in Kotlin and Swift too.
ENUM_FILES = {
    "Role": "base/src/role.rs",
    "Consistency": "base/src/consistency.rs",
    "Rights": "base/src/token.rs",
    "TransactionMode": "src/connection/options.rs",
    "BackupFormat": "src/api/backup/make.rs",
}
# Enums that may gain variants, and are therefore strings outside Rust.
LABEL_FILES = {"EventKind": "base/src/events.rs", "Severity": "cluster/src/check.rs"}
# Structs that an application passes to `open`. The first field is required.
INPUT_FILES = {
    "Config": "cluster/src/config/mod.rs",
    "Backups": "archive/src/options.rs",
    "Restore": "archive/src/options.rs",
}
# The options of single calls, each with the fields that only Rust has.
CALL_FILES = {
    "ReadOptions": ("src/options.rs", {"cancel", "max_bytes"}),
    "WriteOptions": ("src/options.rs", set()),
    "TransactionOptions": ("src/connection/options.rs", {"long_running"}),
    "SessionOptions": ("src/api/session/options.rs", {"settings"}),
    "BackupOptions": ("src/api/backup/make.rs", {"cancel", "tables"}),
}
# Structs that the core returns.
OUTPUT_FILES = {
    "Status": "base/src/status.rs",
    "Member": "base/src/status.rs",
    "SnapshotProgress": "base/src/status.rs",
    "FeedInfo": "base/src/status.rs",
    "TokenInfo": "base/src/token.rs",
    "ContentHash": "base/src/status.rs",
    "MigrationProgress": "base/src/status.rs",
    "Event": "base/src/events.rs",
    "CheckReport": "cluster/src/check.rs",
    "Finding": "cluster/src/check.rs",
    "Recovery": "cluster/src/recover.rs",
    "ScriptSummary": "src/api/script.rs",
    "BackupSummary": "src/api/backup/make.rs",
    "BackupProgress": "src/api/backup/make.rs",
    "LockHolder": "src/api/lock/watch.rs",
}

# Any other asynchronous method of `Node` is generated for every language, if its types allow that.
OWN_VERBS = {"close", "load_warnings", "sync_database"}
ARGUMENTS = {"&str", "bool", "Option<Duration>", "Option<Vec<String>>", "Rights"}

# The supported Rust types. Each target has a table with one entry for each of these kinds.
KINDS = {
    "String": "text",
    "&'static str": "text",
    "PathBuf": "path",
    "bool": "bool",
    "u32": "u32",
    "u64": "u64",
    "i64": "i64",
    "Duration": "duration",
    "SystemTime": "time",
    "BTreeMap<String, String>": "map",
    **dict.fromkeys(ENUM_FILES, "enum"),
    **dict.fromkeys(LABEL_FILES, "text"),
    **dict.fromkeys(INPUT_FILES | OUTPUT_FILES, "struct"),
}

# A doc comment (captured) and the attributes after it.
DOC = r"((?:^ *///.*\n)+)(?: *#\[.*\n)* *"


@dataclass
class Field:
    name: str
    doc: str
    type: str  # the Rust type, without Option or Vec
    optional: bool = False
    repeated: bool = False
    required: bool = False  # an option that has no default
    default: str | None = None  # of a bool or enum option: "true", "voter"

    @property
    def kind(self) -> str:
        return KINDS[self.type]

    @property
    def choices(self) -> list[str]:
        """The possible strings: an enum's variants, or the list after "One of" in the doc."""
        if self.type in ENUMS | LABELS:
            return [variant.name for variant in (ENUMS | LABELS)[self.type].fields]
        return re.findall(r"`(\w+)`", self.doc.partition("One of ")[2])

    @property
    def default_note(self) -> str:
        """A sentence with the default, unless the doc already gives it."""
        return f" Default: `{self.default}`." if self.default and "default" not in self.doc else ""

    @property
    def check(self) -> str:
        """Names the check that a binding applies to this option's value."""
        if self.kind == "u64":
            return "index" if self.name.endswith(("index", "after")) else "bytes"
        return "addresses" if self.repeated else "url" if self.name == "url" else self.kind


@dataclass
class Type:
    name: str
    doc: str
    fields: list[Field]  # or an enum's variants


@dataclass
class Verb:
    name: str
    doc: str  # all paragraphs, without examples
    errors: str
    parameters: dict[str, str]  # one of ARGUMENTS or "lifetime", by name
    result: Field | None

    @property
    def is_read(self) -> bool:
        """Cancellation stops a read. Any other verb runs to completion."""
        return bool(self.result and (self.result.repeated or self.result.optional))


def snake(name: str) -> str:
    return re.sub(r"(?<=.)(?=[A-Z])", "_", name).lower()


def paragraphs(comment: str) -> list[str]:
    """The paragraphs of a doc comment, without links and examples."""
    text = re.sub(r"(?s)```.*?```\n*", "", re.sub(r"(?m)^ */// ?", "", comment))
    text = re.sub(r"\[([^]]+)\](\([^)]*\))?", r"\1", text)
    return [" ".join(paragraph.split()) for paragraph in text.split("\n\n")]


def summary(comment: str) -> str:
    """The first paragraph. For a type or a field, the later ones are for Rust only."""
    return paragraphs(comment)[0]


def block(file: str, head: str) -> tuple[str, str]:
    """The summary and the body of the documented item that starts with `head`."""
    source = (ROOT / "core" / file).read_text("utf-8")
    found = re.search(rf"(?m){DOC}{head} {{\n((?:.*\n)*?)}}", source)
    if not found:
        sys.exit(f"core/{file} has no documented `{head}`: update {__file__}")
    return summary(found[1]), found[2]


def members(file: str, body: str, start: str, rest: str) -> list[tuple[str, ...]]:
    """Parses every line that begins with `start`, so that none is dropped silently."""
    found = re.findall(rf"(?m){DOC}{start}{rest}", body)
    for name in set(re.findall(rf"(?m)^ {{4}}{start}", body)) - {item[1] for item in found}:
        sys.exit(f"core/{file}: `{name}` has no doc comment or an unsupported form")
    return found


def parse_field(comment: str, name: str, rust: str) -> Field:
    rust = re.sub(r"impl Into<(\w+)>", r"\1", rust).replace("impl IntoIterator<Item = ", "Vec<")
    inner = re.sub(r"^(?:Option|Vec)<(.*)>$", r"\1", rust)
    if inner not in KINDS:
        sys.exit(f"`{name}` has the type {rust}; the generator supports {', '.join(KINDS)}")
    return Field(name, summary(comment), inner, rust.startswith("Option<"), rust.startswith("Vec<"))


def read_enum(name: str, file: str) -> Type:
    doc, body = block(file, f"pub enum {name}")
    variants = members(file, body, r"(\w+)", ",")
    return Type(name, doc, [Field(snake(v), summary(comment), name) for comment, v in variants])


def read_struct(name: str, file: str, omit=()) -> Type:
    doc, body = block(file, f"pub struct {name}")
    if name != "Config":
        found = members(file, body, r"pub (\w+)", r": (.*),")
    else:
        _, setters = block(file, "impl Config")
        found = [("The data directory. It is created if it does not exist.", "dir", "PathBuf")]
        found += members(file, setters, r"pub fn (\w+)", r"\(mut self, \w+: (.*)\) -> Self")
    return Type(name, doc, [parse_field(*item) for item in found if item[1] not in omit])


def read_input(name: str, file: str) -> Type:
    """Reads a struct, and its defaults from its `new`."""
    struct = read_struct(name, file)
    struct.fields[0].required = True
    new = (ROOT / "core" / file).read_text("utf-8").partition(f"impl {name} {{")[2]
    for f in struct.fields:
        if f.kind in ("bool", "enum"):
            field = f.name.removeprefix("http_")  # these are fields of HttpOptions
            default = re.search(rf"\b{field}: (?:{f.type}::(\w+)|(true|false)),", new)
            if not default:
                sys.exit(f"core/{file}: `{name}::new` must set `{f.name}` to a literal")
            f.default = snake(default[1] or default[2])
    return struct


def read_verbs():
    source = "".join(p.read_text("utf-8") for p in sorted(ROOT.glob("core/src/api/node/*.rs")))
    source = "".join(re.findall(r"(?ms)^impl Node {.*?^}", source))
    head = r"(?<!hidden\)\]\n    )pub (?:async )?fn (\w+)[^(]*\(([^)]*)\)"
    for comment, name, text, result in re.findall(rf"(?m){DOC}{head} -> (.*) {{", source):
        parameters = dict(re.findall(r"(\w+): ([^,\n]+)", text.replace("&'a ", "&")))
        is_async = "Future" in result or f"async fn {name}(" in source
        found = re.search(
            r"Result<((?:Vec<|Option<)?([\w()]+)>?)>$", result.removesuffix("> + Send")
        )
        is_supported = found and found[2] in ("()", "String", *OUTPUT_FILES)
        if (
            is_async
            and is_supported
            and {*parameters.values()} <= ARGUMENTS
            and name not in OWN_VERBS
        ):
            doc, _, errors = "\n\n".join(paragraphs(comment)).partition("\n\n# Errors ")
            # Unlike a timeout, a lifetime may exceed a day.
            parameters |= {"expires": "lifetime"} if "expires" in parameters else {}
            result = None if found[1] == "()" else parse_field("", "", found[1])
            yield Verb(name, doc, errors.removeprefix("`Closed`."), parameters, result)


def call_fields(options: str, signature: str) -> list[Field]:
    """The options of a method. Some apply only to streams, and some only to files."""
    unused = {"idle_timeout"} if re.match(r"query\b", signature) else set()
    unused |= set() if "path" in signature else {"overwrite"}
    return [f for f in CALLS[options].fields if f.name not in unused]


ENUMS = {name: read_enum(name, file) for name, file in ENUM_FILES.items()}
LABELS = {name: read_enum(name, file) for name, file in LABEL_FILES.items()}
INPUTS = {name: read_input(name, file) for name, file in INPUT_FILES.items()}
OUTPUTS = {name: read_struct(name, file) for name, file in OUTPUT_FILES.items()}
CALLS = {name: read_struct(name, *where) for name, where in CALL_FILES.items()}
VERBS = [*read_verbs()]
CONFIG = INPUTS["Config"]
OPTIONS = CONFIG.fields[1:]
