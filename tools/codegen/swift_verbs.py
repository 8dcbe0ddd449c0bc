"""Swift: the public methods of `Database` and `Node` that follow from the core's verbs and options.

A documented internal method in Database.swift or Node.swift takes a struct of options. Its public
form has the same comment, and takes each option by name, and SQL with its parameters instead of a
`Statement`.
"""

from definitions import VERBS_BY_HANDLE, Field, Verb, call_fields
from paths import ROOT
from style import camel, lower_first, rename_error_kinds, wrap
from swift import FOLDER, STYLE, declaration, has_automatic, type_of
from swift_syntax import Method, read_internal_methods

# By the core's type: a verb's parameter.
ARGUMENTS = {
    "&str": "_ {}: String",
    "bool": "{}: Bool = false",
    "Option<Duration>": "{}: TimeInterval? = nil",
    "lifetime": "{}: TimeInterval? = nil",
    "Option<Vec<String>>": "{}: [String]? = nil",
    "Rights": "{}: Rights = .read",
    "Option<Rights>": "{}: Rights? = nil",
}
# What follows an argument that the native module takes as another type.
CONVERSIONS = {"Rights": ".native", "Option<Rights>": "?.native"}


def simple_verb(verb: Verb):
    name = camel(verb.name)
    declared = []
    arguments = []
    for parameter, rust in verb.parameters.items():
        label = camel(parameter)
        declared.append(ARGUMENTS[rust].format(label))
        arguments.append(f"{label}: {label}{CONVERSIONS.get(rust, '')}")
    if name.startswith("transfer"):
        declared[0] = declared[0].replace("_", "to")

    call = (
        f"try await detachable({{ [native] in try await native.{name}({', '.join(arguments)}) }})"
    )
    if verb.returns_struct and verb.is_read:
        call += f".map {{ {verb.result.type}($0) }}"
    elif verb.returns_struct:
        call = f"{verb.result.type}({call})"

    doc = STYLE.doc(verb)
    if verb.errors:
        errors = rename_error_kinds(STYLE.text(verb.errors), lambda kind: f"`{lower_first(kind)}`")
        doc += f"\n\n- Throws: {errors}"
    yield "\n" + wrap(doc, "    /// ")
    if name.startswith("wait"):
        yield "    @discardableResult"
    result = f" -> {type_of(verb.result, verb.result.optional)}" if verb.result else ""
    yield f"    public func {name}({', '.join(declared)}) async throws{result} {{"
    yield f"        {call}\n    }}"


def option_parameter(field: Field) -> str:
    if has_automatic(field.type):
        return f"{declaration(field, optional=False)} = .automatic"
    if field.kind == "bool":
        return f"{declaration(field, optional=False)} = false"
    return f"{declaration(field, optional=True)} = nil"


def option_argument(field: Field) -> str:
    name = camel(field.name)
    if has_automatic(field.type):
        return f"{name}: {name}.native"
    if field.kind == "enum":
        return f"{name}: {name}?.native"
    return f"{name}: {name}"


def option_note(field: Field) -> str:
    note = f"- Parameter {camel(field.name)}: {STYLE.doc(field)}"
    return wrap(note, "    /// ", "    ///   ") + "\n"


def public_form(method: Method):
    declared = []
    arguments = []
    notes = ""
    for parameter in method.parameters:
        if parameter.type == "Statement":
            declared.append("_ sql: String, _ params: Params = []")
            value = "Statement(sql, params)"
        elif parameter.name == "options":
            names = [each.name for each in method.parameters]
            fields = call_fields(parameter.type, method.name, names)
            declared.extend(map(option_parameter, fields))
            notes = "".join(map(option_note, fields))
            value = f"{parameter.type}({', '.join(map(option_argument, fields))})"
        else:
            declared.append(parameter.code)
            value = parameter.name
        arguments.append(value if parameter.label == "_" else f"{parameter.label}: {value}")

    comment = "".join(f"    {line}\n" for line in method.comment)
    before, throws, after = comment.partition("    /// - Throws")
    yield f"\n{before}{notes}{throws}{after}".rstrip()
    for attribute in method.attributes:
        yield f"    {attribute}"
    effects = "".join(f" {effect}" for effect in method.effects)
    result = f" -> {method.result}" if method.result else ""
    head = f"public func {method.name}{method.generics}"
    yield f"    {head}({', '.join(declared)}){effects}{result} {{"
    call = f"{method.name}({', '.join(arguments)})"
    if "async" in method.effects:
        call = f"await {call}"
    if "throws" in method.effects:
        call = f"try {call}"
    yield f"        {call}\n    }}"


def verbs():
    yield "import Foundation\ninternal import QuorumliteFFI"
    for handle, simple_verbs in VERBS_BY_HANDLE.items():
        yield f"\nextension {handle} {{"
        for method in read_internal_methods(ROOT / FOLDER / f"{handle}.swift"):
            yield from public_form(method)
        for verb in simple_verbs:
            yield from simple_verb(verb)
        yield "}"


FILES = {f"{FOLDER}/Verbs.swift": verbs}
