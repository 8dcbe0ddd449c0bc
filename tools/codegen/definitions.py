"""Reads the core's Rust types, which define the options, results and verbs for every language."""

import re
import sys
from collections.abc import Collection, Iterator
from dataclasses import dataclass
from functools import cache

import rust_syntax
from paths import ROOT
from rust_syntax import UNIT, RustType

# Enums that are enums in Kotlin and Swift too.
ENUM_FILES = {
    "Role": "engine/base/src/role.rs",
    "Consistency": "engine/base/src/consistency.rs",
    "Rights": "engine/base/src/token.rs",
    "TransactionMode": "src/connection/options.rs",
    "BackupFormat": "src/api/backup/make.rs",
}
# Enums that may gain variants, and are therefore strings outside Rust.
LABEL_FILES = {
    "EventKind": "engine/base/src/events.rs",
    "Severity": "engine/cluster/src/check.rs",
    "ProblemSeverity": "engine/base/src/problem.rs",
}
# The values of the fields that are a `&str` in Rust too.
CHOICES = {"state": ["leader", "follower", "candidate", "learner", "stopped"]}
# Structs that an application passes to `open`. The first field is required.
INPUT_FILES = {
    "Config": "engine/cluster/src/config/mod.rs",
    "Backups": "engine/archive/src/options.rs",
    "Restore": "engine/archive/src/options.rs",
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
    "Status": "engine/base/src/status.rs",
    "Problem": "engine/base/src/problem.rs",
    "Member": "engine/base/src/status.rs",
    "SnapshotProgress": "engine/base/src/status.rs",
    "FeedInfo": "engine/base/src/status.rs",
    "TokenInfo": "engine/base/src/token.rs",
    "ContentHash": "engine/base/src/status.rs",
    "MigrationProgress": "engine/base/src/status.rs",
    "Event": "engine/base/src/events.rs",
    "CheckReport": "engine/cluster/src/check.rs",
    "Finding": "engine/cluster/src/check.rs",
    "Recovery": "engine/cluster/src/recover.rs",
    "ScriptSummary": "src/api/script.rs",
    "BackupSummary": "src/api/backup/make.rs",
    "BackupProgress": "src/api/backup/make.rs",
    "LockHolder": "src/api/lock/watch.rs",
}

# Any other asynchronous method of these is generated for every language, if its types allow that.
VERB_FILES = {"Database": "core/src/api/database/*.rs", "Node": "core/src/api/node/*.rs"}
OWN_VERBS = {"close", "load_warnings", "sync_database"}
ARGUMENTS = {"&str", "bool", "Option<Duration>", "Option<Vec<String>>", "Rights", "Option<Rights>"}

# The supported Rust types. Each target has a table with one entry for each of these kinds.
KINDS = {
    "String": "text",
    "&str": "text",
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


@dataclass
class Field:
    """A struct's field, an enum's variant, or a verb's result."""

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
        """The possible strings: an enum's variants, or those in CHOICES."""
        if enum := (ENUMS | LABELS).get(self.type):
            return [variant.name for variant in enum.fields]
        return CHOICES.get(self.name, []) if self.type == "&str" else []

    @property
    def default_note(self) -> str:
        """A sentence with the default, if that is a literal."""
        return f" Default: `{self.default}`." if self.default else ""

    @property
    def check(self) -> str:
        """Names the check that a binding applies to this option's value."""
        if self.kind == "u64":
            return "index" if self.name.endswith(("index", "after")) else "bytes"
        if self.repeated:
            return "addresses"
        return "url" if self.name == "url" else self.kind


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
    method: str  # the name in the core

    @property
    def is_read(self) -> bool:
        """Cancellation stops a read. Any other verb runs to completion."""
        result = self.result
        return bool(result and (result.repeated or result.optional or result.kind == "bool"))

    @property
    def returns_struct(self) -> bool:
        return bool(self.result and self.result.kind == "struct")


def snake(name: str) -> str:
    return re.sub(r"(?<=.)(?=[A-Z])", "_", name).lower()


def paragraphs(doc: str) -> list[str]:
    """The paragraphs of a doc comment, each on one line, without links and examples."""
    without_examples = re.sub(r"(?s)```.*?```\n*", "", doc)
    without_links = re.sub(r"\[([^]]+)\](\([^)]*\))?", r"\1", without_examples)
    return [" ".join(paragraph.split()) for paragraph in without_links.split("\n\n")]


def summary(item: rust_syntax.Item) -> str:
    """The first paragraph. For a type or a field, the later ones are for Rust only."""
    if not item.doc:
        sys.exit(f"`{item.name}` has no doc comment")
    return paragraphs(item.doc)[0]


@cache
def core_module(file: str) -> rust_syntax.Module:
    return rust_syntax.read(ROOT / "core" / file)


def find(blocks: dict[str, rust_syntax.Block], name: str, file: str) -> rust_syntax.Block:
    if name not in blocks:
        sys.exit(f"core/{file} does not define `{name}`: update {__file__}")
    return blocks[name]


def make_field(name: str, doc: str, rust: RustType) -> Field:
    # A setter takes `impl Into<T>` for a `T`, and `impl IntoIterator` for a `Vec`.
    inner = str(rust.unwrap("Option", "Vec", "IntoIterator").unwrap("Into"))
    if inner not in KINDS:
        sys.exit(f"`{name}` has the type {rust}; the generator supports {', '.join(KINDS)}")
    is_repeated = rust.name in ("Vec", "IntoIterator")
    return Field(name, doc, inner, optional=rust.name == "Option", repeated=is_repeated)


def read_enum(name: str, file: str) -> Type:
    enum = find(core_module(file).enums, name, file)
    variants = []
    for variant in enum.members:
        if variant.type:
            sys.exit(f"`{name}::{variant.name}` has data, which the generator does not support")
        variants.append(Field(snake(variant.name), summary(variant), name))
    return Type(name, summary(enum), variants)


def read_struct(name: str, file: str, omit: Collection[str] = ()) -> Type:
    struct = find(core_module(file).structs, name, file)
    if name == "Config":
        return Type(name, summary(struct), list(read_config_options(file)))
    members = [member for member in struct.members if member.is_public and member.name not in omit]
    fields = [make_field(member.name, summary(member), member.type) for member in members]
    return Type(name, summary(struct), fields)


def read_config_options(file: str) -> Iterator[Field]:
    """The fields of `Config` are private. Its options are the `impl` that lacks `new`."""
    yield Field("dir", "The data directory. It is created if it does not exist.", "PathBuf")
    impls = [impl for impl in core_module(file).impls if impl.name == "Config"]
    [options] = [impl for impl in impls if all(each.name != "new" for each in impl.functions)]
    for setter in options.functions:
        if not setter.is_public:
            continue
        if len(setter.parameters) != 1:
            sys.exit(f"`Config::{setter.name}` must take one argument, like every option")
        [argument] = setter.parameters.values()
        yield make_field(setter.name, summary(setter), argument)


def read_input(name: str, file: str) -> Type:
    """Reads a struct, and its defaults from its `new`."""
    struct = read_struct(name, file)
    struct.fields[0].required = True
    [new] = [method for method in core_module(file).methods(name) if method.name == "new"]
    for field in struct.fields:
        # The default of `consistency` depends on the kind of node.
        if field.kind not in ("bool", "enum") or new.initializers.get(field.name) == "None":
            continue
        # The options with this prefix are fields of HttpOptions.
        code = new.initializers.get(field.name.removeprefix("http_"), "")
        field.default = snake(code.removeprefix(f"{field.type}::"))
        if field.default not in (field.choices if field.kind == "enum" else ["true", "false"]):
            sys.exit(f"core/{file}: `{name}::new` must set `{field.name}` to a literal")
    return struct


def is_verb(method: rust_syntax.Function) -> bool:
    is_hidden = "hidden" in method.attributes.get("doc", {})
    if not method.is_public or is_hidden or method.name in OWN_VERBS:
        return False
    is_async = method.is_async or method.result.name == "Future"
    outcome = method.result.unwrap("Future")
    if not is_async or outcome.name != "Result":
        return False
    value = outcome.unwrap("Result").unwrap("Vec", "Option")
    arguments = {str(rust) for rust in method.parameters.values()}
    return str(value) in ("()", "bool", "String", *OUTPUT_FILES) and arguments <= ARGUMENTS


def read_verb(method: rust_syntax.Function) -> Verb:
    doc, _, errors = "\n\n".join(paragraphs(method.doc)).partition("\n\n# Errors ")
    parameters = {name: str(rust) for name, rust in method.parameters.items()}
    if "expires" in parameters:
        parameters["expires"] = "lifetime"  # Unlike a timeout, it may exceed a day.
    value = method.result.unwrap("Future").unwrap("Result")
    result = None if value == UNIT else make_field("", "", value)
    name = method.name.removesuffix("_with")
    return Verb(name, doc, errors.removeprefix("`Closed`."), parameters, result, method.name)


def read_verbs(handle: str) -> list[Verb]:
    """Rust has no optional arguments, so its `x_with` is the `x` of the other languages."""
    module = rust_syntax.read(*sorted(ROOT.glob(VERB_FILES[handle])))
    methods = {method.name: method for method in module.methods(handle) if is_verb(method)}
    return [read_verb(method) for name, method in methods.items() if f"{name}_with" not in methods]


def call_fields(options: str, method: str, parameters: Collection[str] = ()) -> list[Field]:
    """The options of a method. Some apply only to streams, and some only to files."""
    unused = set()
    if method in ("query", "queryOne", "queryValue"):
        unused.add("idle_timeout")
    if "path" not in parameters:
        unused.add("overwrite")
    return [field for field in CALLS[options].fields if field.name not in unused]


ENUMS = {name: read_enum(name, file) for name, file in ENUM_FILES.items()}
LABELS = {name: read_enum(name, file) for name, file in LABEL_FILES.items()}
INPUTS = {name: read_input(name, file) for name, file in INPUT_FILES.items()}
OUTPUTS = {name: read_struct(name, file) for name, file in OUTPUT_FILES.items()}
CALLS = {name: read_struct(name, file, omit) for name, (file, omit) in CALL_FILES.items()}
VERBS_BY_HANDLE = {handle: read_verbs(handle) for handle in VERB_FILES}
VERBS = [verb for verbs in VERBS_BY_HANDLE.values() for verb in verbs]
CONFIG = INPUTS["Config"]
OPTIONS = CONFIG.fields[1:]
