"""Python: the stub file of the native module, read from its Rust code.

templates/_quorumlite.pyi has the classes whose types Rust cannot express, such as generic ones.
"""

import re

import rust_syntax
from definitions import summary
from paths import ROOT, TEMPLATES
from python import docstring
from rust_syntax import Block, Function
from style import translate

RESULT_TYPES = {
    **dict.fromkeys(["u32", "u64", "usize", "i32", "i64"], "int"),
    **dict.fromkeys(["Answer", "Bound", "Py", "PyResult"], "{}"),
    **dict.fromkeys(["String", "OsString", "PathBuf"], "str"),
    "[]": "bytes",
    "unit": "None",
    "Done": "None",
    "Written": "Any",
    "Described": "tuple[Any, ...]",
    "()": "tuple[{}]",
    "Vec": "list[{}]",
    "Option": "{} | None",
    "PyDict": "dict[str, Any]",
    "PyTuple": "tuple[Any, ...]",
    "PyAny": "Any",
    "Options": "Mapping[str, object]",
}
# The native side checks such arguments.
ARGUMENT_TYPES = RESULT_TYPES | {"Any": "object", "PyAny": "object", "Vec": "Sequence[{}]"}


def pyo3_settings(function: Function) -> rust_syntax.Arguments:
    return function.attributes.get("pyfunction", {}) | function.attributes.get("pyo3", {})


def result_type(function: Function, owner: str | None = None) -> str:
    """`#[cfg_attr(false, returns = "int")]` gives the type that `Operation` or `PyAny` hides."""
    declared = translate(function.result, RESULT_TYPES | {"Self": owner})
    stated = function.attributes.get("cfg_attr", {}).get("returns")
    if declared == "Operation":
        return f"Operation[{stated or 'None'}]"
    return stated or declared


def parameters(function: Function):
    signature = pyo3_settings(function).get("signature", {})
    for name, rust in function.parameters.items():
        if name in ("py", "slf"):
            continue
        default = f" = {signature[name].title()}" if signature.get(name) else ""
        yield f"{name}: {translate(rust, ARGUMENT_TYPES)}{default}"
    if "/" in signature:
        yield "/"


def head(function: Function, owner: str | None = None) -> str:
    name = pyo3_settings(function).get("name", function.name)
    declared = ["self", *parameters(function)] if owner else parameters(function)
    return f"def {name}({', '.join(declared)}) -> {result_type(function, owner)}:"


def python_class(struct: Block, methods: list[Function]):
    is_public = struct.attributes["pyclass"].get("module") == "quorumlite"
    yield f"@final\nclass {struct.name}:"
    if is_public:
        yield docstring(summary(struct))
    for member in struct.members:
        if "get" in member.attributes.get("pyo3", {}):
            yield "    @property"
            yield f"    def {member.name}(self) -> {translate(member.type, RESULT_TYPES)}: ..."
    for method in methods:
        if "getter" in method.attributes:
            yield "    @property"
        if is_public and method.doc:
            yield f"    {head(method, struct.name)}"
            yield docstring(summary(method), " " * 8)
        else:
            yield f"    {head(method, struct.name)} ..."
    yield ""


def declarations():
    module = rust_syntax.read(*sorted(ROOT.glob("bindings-python/src/*.rs")))
    template = (TEMPLATES / "_quorumlite.pyi").read_text("utf-8")
    yield f"from collections.abc import Mapping\n{template}"
    by_hand = re.findall(r"^class (\w+)", template, re.M)
    for impl in module.impls:
        if "pymethods" in impl.attributes and impl.name not in by_hand:
            yield from python_class(module.structs[impl.name], impl.functions)
    for function in module.functions:
        if "pyfunction" in function.attributes:
            yield f"{head(function)} ..."


FILES = {"bindings-python/python/quorumlite/_quorumlite.pyi": declarations}
