"""The declarations of the native modules for TypeScript and Python, read from their Rust code."""

import re
from dataclasses import dataclass

from definitions import CALLS, INPUTS, ROOT, TEMPLATES, summary
from python import docstring
from style import camel

NUMBERS = ["u32", "u64", "usize", "i32", "i64"]
# Templates by Rust type, with {} for its arguments. Any other type keeps its name.
TYPESCRIPT = dict.fromkeys([*NUMBERS, "f64"], "number") | dict.fromkeys(INPUTS | CALLS, "object")
TYPESCRIPT |= {"String": "string", "str": "string", "bool": "boolean", "[u8]": "Uint8Array"}
TYPESCRIPT |= {"()": "void", "(,)": "[{}]", "Vec": "Array<{}>", "Option": "{} | undefined"}
TYPESCRIPT |= {"Result": "{}", "Function": "Callback<{}>", "Unknown": "unknown"}
TYPESCRIPT |= {"Sql": "NativeSql", "Integer": "number | bigint"}
TYPESCRIPT |= {"Cancel": "Cancellation | undefined"}
PYTHON = dict.fromkeys(NUMBERS, "int") | dict.fromkeys(["Bound", "Py", "PyResult"], "{}")
PYTHON |= dict.fromkeys(["String", "OsString", "PathBuf"], "str") | {"[u8]": "bytes"}
PYTHON |= {"()": "None", "(,)": "tuple[{}]", "Vec": "list[{}]", "Option": "{} | None"}
PYTHON |= {"PyDict": "dict[str, Any]", "PyTuple": "tuple[Any, ...]", "PyAny": "Any"}
PYTHON |= {"Options": "Mapping[str, object]"}
# The native side checks such arguments.
PYTHON_ARGUMENTS = PYTHON | {"Any": "object", "PyAny": "object", "Vec": "Sequence[{}]"}

PREFIX = r"((?:^ *(?:///|#\[).*\n)*)"  # an item's doc comment and attributes
FUNCTION = re.compile(
    rf"{PREFIX}^( *)(?:pub\S* )?fn (\w+)(?:<'py>)?\(([^{{]*?)\)(?: -> ([^{{]*))? {{\n"
    r"((?s:.*?))^\2}",
    re.MULTILINE,
)


@dataclass
class Function:
    prefix: str
    name: str
    parameters: dict[str, str]  # without `self` and the handle of the interpreter
    result: str
    body: str


def split(text: str) -> list[str]:
    """Splits at the commas that are outside brackets."""
    parts, depth = [""], 0
    for character in text:
        depth += (character in "<(") - (character in ">)")
        if character == "," and depth == 0:
            parts.append("")
        else:
            parts[-1] += character
    return [part.strip() for part in parts if part.strip()]


def translate(rust: str, types: dict[str, str]) -> str:
    rust = re.sub(r"&('\w+ )?|\w+::", "", rust)
    name, inner = re.fullmatch(r"([^<(]*)(?:[<(](.*)[>)])?", rust).groups("")
    arguments = [translate(each, types) for each in split(inner) if not each.startswith("'")]
    return types.get(name or ("(,)" if arguments else "()"), name).format(", ".join(arguments))


def functions(source: str):
    for prefix, _, name, text, result, body in FUNCTION.findall(source):
        pairs = [each.split(": ", 1) for each in split(text) if ": " in each]
        parameters = {key: rust for key, rust in pairs if key not in ("py", "env", "slf")}
        yield Function(prefix, name, parameters, result or "()", body)


def read(binding: str, methods: str, function: str):
    """A module's source, the exported methods of each class, and its exported functions."""
    source = "".join(p.read_text("utf-8") for p in sorted(ROOT.glob(f"{binding}/src/*.rs")))
    impl = rf"(?ms)^#\[{methods}\]\nimpl (\w+) {{\n(.*?)^}}"
    classes = {name: [*functions(body)] for name, body in re.findall(impl, source)}
    free = [f for f in functions(re.sub(impl, "", source)) if f"#[{function}" in f.prefix]
    return source, classes, free


def typescript_member(f: Function) -> str:
    call = "Outcome" if "Call::now(" in f.body else "Pending"
    types = TYPESCRIPT | {"Option": "{} | null", "Call": f"{call}<{{}}>"}
    result = translate(re.sub(r"\bCall\b(?!<)", "Call<()>", f.result), types)
    if "napi(getter)" in f.prefix:
        return f"  readonly {camel(f.name)}: {result};"
    parameters = [f"{camel(key)}: {translate(v, TYPESCRIPT)}" for key, v in f.parameters.items()]
    return f"  {camel(f.name)}({', '.join(parameters)}): {result};"


def typescript():
    source, classes, free = read("bindings-node", "napi", "napi")
    interfaces = {"Native": [*map(typescript_member, free)]}
    for name, methods in classes.items():
        interfaces[name] = [typescript_member(f) for f in methods if f.name != "new"]
        if any(f.name == "new" for f in methods):
            interfaces["Native"].append(f"  {name}: new () => {name};")
    # The structs in generated.rs have the public types.
    written = source.replace((ROOT / "bindings-node/src/generated.rs").read_text("utf-8"), "")
    for name, body in re.findall(r"(?s)#\[napi\(object[^\n]*\npub struct (\w+) {(.*?)}", written):
        interfaces[name] = [
            f"  {camel(key)}{'?' * rust.startswith('Option')}: {translate(rust, TYPESCRIPT)};"
            for key, rust in re.findall(r"pub (\w+): (.*),", body)
        ]
    used = set(re.findall(r"\b[A-Z]\w+", str([*interfaces.values()]))) - {"Array", "Uint8Array"}
    shapes = (ROOT / "bindings-node/ts/native-types.ts").read_text("utf-8")
    private = used & set(re.findall(r"export (?:type|interface) (\w+)", shapes))
    for file, names in {"index": used - private - set(interfaces), "native-types": private}.items():
        yield f'import type {{ {", ".join(sorted(names))} }} from "../{file}.js";'
    for name, lines in interfaces.items():
        yield from [f"\nexport interface {name} {{", *lines, "}"]


def python_function(f: Function, owner: str | None = None, documented: bool = False):
    """A comment with "Returns `int`" gives the type that Rust's `Operation` or `PyAny` hides."""
    result = translate(f.result, PYTHON | {"Self": owner})
    stated = re.search(r"Returns `([^`]+)`", f.prefix)
    if result == "Operation":
        result = f"Operation[{stated[1] if stated else None}]"
    elif stated:
        result = stated[1]
    parameters = [f"{key}: {translate(v, PYTHON_ARGUMENTS)}" for key, v in f.parameters.items()]
    for key, default in re.findall(r"(\w+) = (true|false)", f.prefix):
        parameters[[*f.parameters].index(key)] += f" = {default.title()}"
    parameters += ["/"] * (", /))]" in f.prefix)
    name = re.search(r'name = "(\w+)"', f.prefix)
    indent, doc = "    " * bool(owner), summary(re.sub(r" *#\[.*\n", "", f.prefix))
    if "#[getter]" in f.prefix:
        yield f"{indent}@property"
    body = f"\n{docstring(doc, ' ' * 8)}" if documented and doc else " ..."
    parameters = ", ".join(["self"] * bool(owner) + parameters)
    yield f"{indent}def {name[1] if name else f.name}({parameters}) -> {result}:{body}"


def python():
    source, classes, free = read("bindings-python", "pymethods", "pyfunction")
    template = (TEMPLATES / "_quorumlite.pyi").read_text("utf-8")
    yield f"from collections.abc import Mapping\n{template}"
    for name, methods in classes.items():
        if f"\nclass {name}(" in template:
            continue
        struct = rf"(?m){PREFIX}^pub\(crate\) struct {name}(?:\(| {{\n([^}}]*))"
        prefix, fields = re.search(struct, source).groups("")
        is_public = 'module = "quorumlite")' in prefix
        yield f"@final\nclass {name}:"
        if is_public:
            yield docstring(summary(prefix.partition("#[")[0]))
        for key, rust in re.findall(r"#\[pyo3\(get\)\]\n *(\w+): (.*),", fields):
            yield from python_function(Function("#[getter]\n", key, {}, rust, ""), name)
        for f in methods:
            yield from python_function(f, name, is_public)
        yield ""
    for f in free:
        yield from python_function(f)


FILES = {
    "bindings-node/ts/generated/native.ts": typescript,
    "bindings-python/python/quorumlite/_quorumlite.pyi": python,
}
