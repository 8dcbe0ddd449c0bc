"""The native functions of the verbs whose arguments and results need only conversions."""

import re
import sys

from definitions import OUTPUTS, ROOT

# Cancellation stops these. Any other verb runs to completion.
READS = ["databases", "feeds", "tokens"]
VERBS = [
    *READS,
    *["content_hash", "drop_feed", "flush", "issue_token", "members", "resume_feed"],
    *["revoke_token", "wait_for_leader"],
]
# Only UniFFI needs functions for these. Python and Node.js pass their names to `Node::admin`.
ADMIN = ["demote", "drop_database", "leave", "promote", "remove_member", "reset_clock"]
ADMIN += ["transfer_leadership"]

SOURCE = "".join(p.read_text("utf-8") for p in sorted(ROOT.glob("core/src/node/*.rs")))
# By the core's type: the type that UniFFI takes and its conversion, and the conversion in Python.
ARGUMENTS = {
    "&str": ("String", "", 'convert::required_text("{0}", {0})?'),
    "bool": ("bool", "", 'convert::boolean("{0}", {0})?'),
    "Option<Duration>": ("Option<f64>", 'seconds("{0}", {0})?', 'convert::seconds("{0}", {0})?'),
    "Option<Vec<String>>": ("Option<Vec<String>>", "", "{0}.extract()?"),
    "Rights": ("Rights", "{0}.into()", 'options::parsed("{0}", {0})?'),
}


def read(verb: str) -> tuple[dict[str, str], str]:
    """The parameters and the result of a method of the core's `Node`."""
    found = re.search(rf"pub (?:async )?fn {verb}\b[^(]*\(([^)]*)\) -> (.*) {{", SOURCE)
    if not found:
        sys.exit(f"core/src/node has no `{verb}`: update {__file__}")
    parameters = dict(re.findall(r"(\w+): ([^,\n]+)", found[1].replace("&'a ", "&")))
    for rust in set(parameters.values()) - set(ARGUMENTS):
        sys.exit(f"`{verb}` takes {rust}; the generator supports {', '.join(ARGUMENTS)}")
    return parameters, re.search(r"Result<(.*)>", found[2].removesuffix("> + Send"))[1]


def work(verb: str, conversion, wrap: str = "{}") -> str:
    """The future that converts the arguments, calls the core on `node` and converts the result."""
    parameters, result = read(verb)
    arguments = [
        "&" * (rust == "&str") + conversion(name, rust) for name, rust in parameters.items()
    ]
    call = f"node.{verb}({', '.join(arguments)}).await"
    inner = re.sub(r"Vec<(.*)>", r"\1", result)
    if inner in OUTPUTS:
        each = f"|all| Vec::from_iter(all.into_iter().map({inner}::from))"
        call += f".map({inner}::from)" if inner == result else f".map({each})"
    return f"async move {{ {wrap.format(call)} }}"


def from_uniffi(name: str, rust: str) -> str:
    return ARGUMENTS[rust][1].format(name) or name


def uniffi():
    yield '#![allow(missing_docs, reason = "the core documents these methods")]\n'
    yield "use crate::config::seconds;\nuse crate::generated::*;\nuse crate::node::NativeNode;"
    yield "use crate::operation::{Result, cancellable, detachable};"
    yield "\n#[uniffi::export] impl NativeNode {"
    for verb in VERBS + ADMIN:
        parameters, result = read(verb)
        declared = "".join(f", {name}: {ARGUMENTS[rust][0]}" for name, rust in parameters.items())
        run = "cancellable" if verb in READS else "detachable"
        yield f"pub async fn {verb}(&self{declared}) -> Result<{result}> {{"
        yield f"let node = self.node.clone(); {run}({work(verb, from_uniffi)}).await }}\n"
    yield "}"


def node():
    def conversion(name: str, rust: str) -> str:
        return f"{name}.parse()?" if rust == "Rights" else from_uniffi(name, rust)

    yield "use napi_derive::napi;\n\nuse crate::config::seconds;\nuse crate::generated::*;"
    yield "use crate::node::NativeNode;\nuse crate::operation::{Call, Cancel};"
    for verb in VERBS:
        parameters, result = read(verb)
        declared = "".join(f"{name}: {ARGUMENTS[rust][0]}, " for name, rust in parameters.items())
        declared = declared.replace(": Rights", ": String")
        run = "abandoned" if verb in READS else "detached"
        yield f"\n#[napi] pub fn {verb}(node: &NativeNode, {declared}cancel: Cancel<'_>)"
        yield f"-> Call<{result}> {{ let node = node.node.clone();"
        yield f"Call::{run}(cancel, {work(verb, conversion)}) }}"


def python():
    yield "use pyo3::prelude::*;\n\nuse crate::convert::{self, Any};\nuse crate::generated::*;"
    yield "use crate::{node::NativeNode, operation::Operation, options, outcome::Success};"
    for verb in VERBS:
        parameters, result = read(verb)
        declared = "".join(f", {name}: Any<'_, '_>" for name in parameters)
        hint = re.sub(r"Vec<(.*)>", r"list[\1]", result).replace("String", "str")
        hint = re.sub(r"[A-Z]\w+", "dict[str, Any]", hint).replace("()", "None")
        yield f"\n/// Returns `{hint}`.\n#[pyfunction]"
        yield f"fn {verb}(py: Python<'_>, node: &NativeNode{declared}) -> PyResult<Operation> {{"
        yield "let (call, node) = node.begin(py)?;"
        for name, rust in parameters.items():
            # Unlike a timeout, a lifetime may exceed a day.
            how = "convert::lifetime({0})?" if name == "expires" else ARGUMENTS[rust][2]
            yield f"let {name} = {how.format(name)};"
        wrap = "{}.map(|()| Success::Done)" if result == "()" else "{}.map(Success::new)"
        start = "start_inline" if verb in READS else "start_detached"
        yield f"Operation::{start}(py, &call, {work(verb, lambda name, _: name, wrap)}) }}"
    yield "\npub(crate) fn add_verbs(module: &Bound<'_, PyModule>) -> PyResult<()> {"
    yield from (f"module.add_function(wrap_pyfunction!({verb}, module)?)?;" for verb in VERBS)
    yield "Ok(()) }"


FILES = {f"bindings-{target.__name__}/src/verbs.rs": target for target in (uniffi, node, python)}
