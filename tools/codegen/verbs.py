"""The native functions of the verbs whose arguments and results need only conversions."""

from definitions import VERBS, Verb

# By the core's type: the type that UniFFI takes and its conversion, and the conversion in Python.
ARGUMENTS = {
    "&str": ("String", "", 'convert::required_text("{0}", {0})?'),
    "bool": ("bool", "", 'convert::boolean("{0}", {0})?'),
    "Option<Duration>": ("Option<f64>", 'seconds("{0}", {0})?', 'convert::seconds("{0}", {0})?'),
    "lifetime": ("Option<f64>", 'seconds("{0}", {0})?', "convert::lifetime({0})?"),
    "Option<Vec<String>>": ("Option<Vec<String>>", "", "{0}.extract()?"),
    "Rights": ("Rights", "{0}.into()", 'options::parsed("{0}", {0})?'),
}


def result(verb: Verb, repeated="Vec<{}>", optional="Option<{}>") -> str:
    if not (f := verb.result):
        return "()"
    return (repeated if f.repeated else optional if f.optional else "{}").format(f.type)


def declared(verb: Verb) -> str:
    return "".join(f"{name}: {ARGUMENTS[rust][0]}, " for name, rust in verb.parameters.items())


def work(verb: Verb, conversion, wrap: str = "") -> str:
    """The future that converts the arguments, calls the core on `node` and converts the result."""
    arguments = [
        "&" * (it == "&str") + conversion(name, it) for name, it in verb.parameters.items()
    ]
    if verb.result and verb.result.kind == "struct":
        each = "|all| Vec::from_iter(all.into_iter().map({}::from))"
        convert = result(verb, each, "|found| found.map({}::from)")
        wrap = f".map({convert}{'::from' * convert.isalpha()}){wrap}"
    return f"async move {{ node.{verb.name}({', '.join(arguments)}).await{wrap} }}"


def from_uniffi(name: str, rust: str) -> str:
    return ARGUMENTS[rust][1].format(name) or name


def uniffi():
    yield '#![allow(missing_docs, reason = "the core documents these methods")]\n'
    yield "use crate::config::seconds;\nuse crate::generated::*;\nuse crate::node::NativeNode;"
    yield "use crate::operation::{Result, cancellable, detachable};"
    yield "\n#[uniffi::export] impl NativeNode {"
    for verb in VERBS:
        run = "cancellable" if verb.is_read else "detachable"
        yield f"pub async fn {verb.name}(&self, {declared(verb)}) -> Result<{result(verb)}> {{"
        yield f"let node = self.node.clone(); {run}({work(verb, from_uniffi)}).await }}\n"
    yield "}"


def node():
    def conversion(name: str, rust: str) -> str:
        return f"{name}.parse()?" if rust == "Rights" else from_uniffi(name, rust)

    yield "use napi_derive::napi;\n\nuse crate::config::seconds;\nuse crate::generated::*;"
    yield "use crate::node::NativeNode;\nuse crate::operation::{Call, Cancel};"
    for verb in VERBS:
        parameters = declared(verb).replace(": Rights", ": String")
        run = "abandoned" if verb.is_read else "detached"
        yield f"\n#[napi] pub fn {verb.name}(node: &NativeNode, {parameters}cancel: Cancel<'_>)"
        yield f"-> Call<{result(verb)}> {{ let node = node.node.clone();"
        yield f"Call::{run}(cancel, {work(verb, conversion)}) }}"


def python():
    yield "use pyo3::prelude::*;\n\nuse crate::convert::{self, Any};\nuse crate::generated::*;"
    yield "use crate::{node::NativeNode, operation::Operation, options, outcome::Success};"
    for verb in VERBS:
        parameters = "".join(f", {name}: Any<'_, '_>" for name in verb.parameters)
        yield f"\n/// Returns `Any`.\n#[pyfunction] fn {verb.name}(py: Python<'_>, "
        yield f"node: &NativeNode{parameters}) -> PyResult<Operation> {{"
        yield "let (call, node) = node.begin(py)?;"
        for name, rust in verb.parameters.items():
            yield f"let {name} = {ARGUMENTS[rust][2].format(name)};"
        wrap = ".map(Success::new)" if verb.result else ".map(|()| Success::Done)"
        start = "start_inline" if verb.is_read else "start_detached"
        yield f"Operation::{start}(py, &call, {work(verb, lambda name, _: name, wrap)}) }}"
    yield "\npub(crate) fn add_verbs(module: &Bound<'_, PyModule>) -> PyResult<()> {"
    yield from (f"module.add_function(wrap_pyfunction!({v.name}, module)?)?;" for v in VERBS)
    yield "Ok(()) }"


FILES = {f"bindings-{target.__name__}/src/verbs.rs": target for target in (uniffi, node, python)}
