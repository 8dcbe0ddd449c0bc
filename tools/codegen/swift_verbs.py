"""Swift: the public methods of `Node` that follow from the core's verbs and options.

A documented internal method in Node.swift takes a struct of options. Its public form has the same
comment, and takes each option by name, and SQL with its parameters instead of a `Statement`.
"""

import re

from declarations import split
from definitions import ROOT, VERBS, call_fields
from style import camel, wrap
from swift import FOLDER, STYLE, declaration

# By the core's type: a verb's parameter.
ARGUMENTS = {
    "&str": "_ {}: String",
    "bool": "{}: Bool = false",
    "Option<Duration>": "{}: TimeInterval? = nil",
    "lifetime": "{}: TimeInterval? = nil",
    "Option<Vec<String>>": "{}: [String]? = nil",
    "Rights": "{}: Rights = .read",
}
INTERNAL = r"(?m)((?:^    ///.*\n)+)(    @.*\n)?    func ((\w+)[^(]*)\(((?s:.*?))\)( [^{\n]*)\{$"


def simple_verbs():
    for verb in VERBS:
        given = {camel(name): rust for name, rust in verb.parameters.items()}
        declared = ", ".join(ARGUMENTS[rust].format(name) for name, rust in given.items())
        declared = declared.replace("_", "to") if verb.name.startswith("transfer") else declared
        passed = ", ".join(
            f"{key}: {key}{'.native' * (it == 'Rights')}" for key, it in given.items()
        )
        name, f = camel(verb.name), verb.result
        call = f"try await detachable({{ [native] in try await native.{name}({passed}) }})"
        if f and f.kind == "struct":
            call = f"{call}.map {{ {f.type}($0) }}" if verb.is_read else f"{f.type}({call})"
        errors = re.sub(r"`[A-Z][a-z]+`", lambda kind: kind[0].lower(), STYLE.text(verb.errors))
        yield "\n" + wrap(STYLE.doc(verb) + f"\n\n- Throws: {errors}" * bool(errors), "    /// ")
        if name.startswith("wait"):
            yield "    @discardableResult"
        result = " ->" + declaration(f, f.optional).partition(":")[2] if f else ""
        yield f"    public func {name}({declared}) async throws{result} {{\n        {call}\n    }}"


def public(
    has_level: bool, comment: str, attribute: str, head: str, name: str, text: str, tail: str
):
    """The level has its own overload, because `.none` would otherwise mean `Optional.none`."""
    declared, passed, notes = [], [], ""
    for parameter in split(text.replace("->", "→")):
        label, key, swift = re.match(r"(?:(\w+) )?(\w+): (.*)", parameter).groups()
        if swift == "Statement":
            parameter, key = "_ sql: String, _ params: Params = []", "Statement(sql, params)"
        elif key == "options":
            fields = call_fields(swift, f"{name}({text})")
            fields = [f for f in fields if has_level or f.type != "Consistency"]
            options, values = [], []
            for f in fields:
                default = {"Consistency": "", "bool": " = false"}.get(f.type, "? = nil")
                options.append(declaration(f, False) + default)
                native = "?" * ("?" in default) + ".native" if f.kind == "enum" else ""
                values.append(f"{camel(f.name)}: {camel(f.name)}{native}")
                notes += (
                    wrap(f"- Parameter {camel(f.name)}: {STYLE.doc(f)}", "    /// ", "    ///   ")
                    + "\n"
                )
            label, parameter, key = key, ", ".join(options), f"{swift}({', '.join(values)})"
        declared.append(parameter.replace("→", "->"))
        passed.append(key if label == "_" else f"{label or key}: {key}")
    before, throws, after = comment.partition("    /// - Throws")
    prefix = "try " * ("throws" in tail) + "await " * ("async" in tail)
    yield f"\n{before}{notes}{throws}{after}{attribute}".rstrip()
    yield f"    public func {head}({', '.join(declared)}){tail}{{"
    yield f"        {prefix}{name}({', '.join(passed)})\n    }}"


def verbs():
    yield "import Foundation\ninternal import QuorumliteFFI\n\nextension Node {"
    for found in re.findall(INTERNAL, (ROOT / FOLDER / "Node.swift").read_text("utf-8")):
        # The two forms are equal if the options have no level.
        yield from dict.fromkeys("\n".join(public(it, *found)) for it in (False, True))
    yield from simple_verbs()
    yield "}"


FILES = {f"{FOLDER}/Verbs.swift": verbs}
