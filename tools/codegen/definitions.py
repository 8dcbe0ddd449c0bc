"""Reads the core's Rust types, which define the options and the status for every language.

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
}
# Enums that may gain variants, and are therefore strings outside Rust.
LABEL_FILES = {"EventKind": "base/src/events.rs", "Severity": "cluster/src/check.rs"}
# Structs that an application passes to `open`. The first field is required.
INPUT_FILES = {
    "Config": "cluster/src/config.rs",
    "Backups": "cluster/src/archive/options.rs",
    "Restore": "cluster/src/archive/options.rs",
}
# The options of single calls, each with the fields that only Rust has.
CALL_FILES = {
    "ReadOptions": ("src/local/options.rs", {"cancel", "max_bytes"}),
    "WriteOptions": ("src/local/options.rs", set()),
    "TransactionOptions": ("src/connection/options.rs", {"long_running"}),
    "SessionOptions": ("src/session/options.rs", {"settings"}),
    "BackupOptions": ("src/backup/make.rs", {"cancel", "tables"}),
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
}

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
    **dict.fromkeys([*ENUM_FILES, "BackupFormat", "TransactionMode"], "enum"),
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


def snake(name: str) -> str:
    return re.sub(r"(?<=.)(?=[A-Z])", "_", name).lower()


def summary(comment: str) -> str:
    """The first paragraph of a doc comment, without links. Later paragraphs are for Rust only."""
    paragraph = re.sub(r"(?m)^ */// ?", "", comment).split("\n\n")[0]
    return re.sub(r"\[([^]]+)\](\([^)]*\))?", r"\1", " ".join(paragraph.split()))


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


ENUMS = {name: read_enum(name, file) for name, file in ENUM_FILES.items()}
LABELS = {name: read_enum(name, file) for name, file in LABEL_FILES.items()}
INPUTS = {name: read_input(name, file) for name, file in INPUT_FILES.items()}
OUTPUTS = {name: read_struct(name, file) for name, file in OUTPUT_FILES.items()}
CALLS = {name: read_struct(name, *where) for name, where in CALL_FILES.items()}
CONFIG = INPUTS["Config"]
OPTIONS = CONFIG.fields[1:]
