"""The native functions of the verbs whose arguments and results need only conversions."""

from collections.abc import Callable
from dataclasses import dataclass

from definitions import VERBS, Verb


@dataclass
class Argument:
    """How the native modules take an argument. In a conversion, {0} stands for its name."""

    type: str  # in UniFFI and Node.js
    conversion: str  # from that type
    python_conversion: str


# By the core's type.
ARGUMENTS = {
    "&str": Argument("String", "{0}", 'convert::required_text("{0}", {0})?'),
    "bool": Argument("bool", "{0}", 'convert::boolean("{0}", {0})?'),
    "Option<Duration>": Argument(
        "Option<f64>", 'seconds("{0}", {0})?', 'convert::seconds("{0}", {0})?'
    ),
    "lifetime": Argument("Option<f64>", 'seconds("{0}", {0})?', "convert::lifetime({0})?"),
    "Option<Vec<String>>": Argument("Option<Vec<String>>", "{0}", "{0}.extract()?"),
    "Rights": Argument("Rights", "{0}.into()", 'options::parsed("{0}", {0})?'),
    "Option<Rights>": Argument(
        "Option<Rights>",
        "{0}.map(Into::into)",
        '(!{0}.is_none()).then(|| options::parsed("{0}", {0})).transpose()?',
    ),
}


def result_type(verb: Verb) -> str:
    if not verb.result:
        return "()"
    if verb.result.repeated:
        return f"Vec<{verb.result.type}>"
    return f"Option<{verb.result.type}>" if verb.result.optional else verb.result.type


def result_conversion(verb: Verb) -> str:
    if not verb.returns_struct:
        return ""
    convert = f"{verb.result.type}::from"
    if verb.result.repeated:
        return f".map(|all| Vec::from_iter(all.into_iter().map({convert})))"
    return f".map(|found| found.map({convert}))" if verb.result.optional else f".map({convert})"


def declared(verb: Verb) -> str:
    return "".join(f"{name}: {ARGUMENTS[rust].type}, " for name, rust in verb.parameters.items())


def work(verb: Verb, convert: Callable[[str, str], str], finish: str = "") -> str:
    """The future that converts the arguments, calls the core on `node` and converts the result."""
    arguments = []
    for name, rust in verb.parameters.items():
        argument = convert(name, rust)
        arguments.append(f"&{argument}" if rust == "&str" else argument)
    call = f"node.{verb.method}({', '.join(arguments)}).await"
    return f"async move {{ {call}{result_conversion(verb)}{finish} }}"


def from_uniffi(name: str, rust: str) -> str:
    return ARGUMENTS[rust].conversion.format(name)


def from_node(name: str, rust: str) -> str:
    if rust == "Option<Rights>":
        return f"{name}.as_deref().map(str::parse).transpose()?"
    return f"{name}.parse()?" if rust == "Rights" else from_uniffi(name, rust)


def uniffi():
    yield '#![allow(missing_docs, reason = "the core documents these methods")]\n'
    yield "use crate::config::seconds;\nuse crate::generated::*;\nuse crate::node::NativeNode;"
    yield "use crate::operation::{Result, cancellable, detachable};"
    yield "\n#[uniffi::export] impl NativeNode {"
    for verb in VERBS:
        run = "cancellable" if verb.is_read else "detachable"
        yield f"pub async fn {verb.name}(&self, {declared(verb)})"
        yield f"-> Result<{result_type(verb)}> {{"
        yield f"let node = self.node.clone(); {run}({work(verb, from_uniffi)}).await }}\n"
    yield "}"


def node():
    yield "use napi_derive::napi;\n\nuse crate::config::seconds;\nuse crate::generated::*;"
    yield "use crate::node::NativeNode;\nuse crate::operation::{Call, Cancel};"
    for verb in VERBS:
        parameters = declared(verb).replace("Rights", "String")
        run = "abandoned" if verb.is_read else "detached"
        yield f"\n#[napi] pub fn {verb.name}(node: &NativeNode, {parameters}cancel: Cancel<'_>)"
        yield f"-> Call<{result_type(verb)}> {{ let node = node.node.clone();"
        yield f"Call::{run}(cancel, {work(verb, from_node)}) }}"


def python():
    yield "use pyo3::prelude::*;\n\nuse crate::convert::{self, Any};\nuse crate::generated::*;"
    yield "use crate::{node::NativeNode, operation::Operation, options, outcome::Success};"
    for verb in VERBS:
        parameters = "".join(f", {name}: Any<'_, '_>" for name in verb.parameters)
        yield '\n#[cfg_attr(false, returns = "Any")]'
        yield f"#[pyfunction] fn {verb.name}(py: Python<'_>, "
        yield f"node: &NativeNode{parameters}) -> PyResult<Operation> {{"
        yield "let (call, node) = node.begin(py)?;"
        for name, rust in verb.parameters.items():
            yield f"let {name} = {ARGUMENTS[rust].python_conversion.format(name)};"
        finish = ".map(Success::new)" if verb.result else ".map(|()| Success::Done)"
        start = "start_inline" if verb.is_read else "start_detached"
        yield f"Operation::{start}(py, &call, {work(verb, lambda name, _: name, finish)}) }}"
    yield "\npub(crate) fn add_verbs(module: &Bound<'_, PyModule>) -> PyResult<()> {"
    for verb in VERBS:
        yield f"module.add_function(wrap_pyfunction!({verb.name}, module)?)?;"
    yield "Ok(()) }"


FILES = {
    "bindings-uniffi/src/verbs.rs": uniffi,
    "bindings-node/src/verbs.rs": node,
    "bindings-python/src/verbs.rs": python,
}
