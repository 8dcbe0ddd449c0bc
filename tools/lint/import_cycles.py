"""Fails if sibling modules of a Rust crate import each other, directly or through other siblings.

A module includes its submodules. The check reads the paths that start with `crate` or `super`, and
follows re-exports by name. It ignores tests, method calls, and items that a parent module defines.
"""

import re
import sys
from collections import defaultdict
from graphlib import CycleError, TopologicalSorter
from itertools import pairwise
from pathlib import Path


def read_modules(root):
    """Maps each module, such as ("core/http", "routes"), to its code without comments and tests."""
    modules = defaultdict(str)
    for pattern in ("*/src", "core/*/src", "core/*/*/src", "tests/*/src", "tools/*/src"):
        for src in sorted(root.glob(pattern)):
            for file in sorted(src.rglob("*.rs")):
                names = file.relative_to(src).with_suffix("").parts
                if any(name.endswith("tests") or name == "fuzz" for name in names):
                    continue
                # The files in a `windows` folder replace those beside that folder.
                names = [name for name in names if name not in ("lib", "main", "mod", "windows")]
                code = re.sub(r"(?m)//.*|^mod tests \{[\s\S]*?^\}", "", file.read_text("utf-8"))
                module = (src.parent.relative_to(root).as_posix(), *names)
                modules[module] += expand_groups(code)
    return dict(modules)


def expand_groups(code):
    """Rewrites `a::{b, c}` as `a::b, a::c`."""

    def expand(group):
        return ", ".join(group[1] + name.strip() for name in group[2].split(",") if name.strip())

    code, count = re.subn(r"\b([\w:]+::)\{([^{}]*)\}", expand, code)
    return expand_groups(code) if count else code


def resolve(modules, module, path):
    """Returns the module that defines `path`, which appears in `module`."""
    for position, name in enumerate(path.split("::")):
        if name in ("crate", "super", "self"):
            module = {"crate": module[:1], "super": module[:-1], "self": module}[name]
        elif (*module, name) in modules:
            module = (*module, name)
        else:
            export = rf"(?m)^(?:pub\S* )?use [^;]*?\b([\w:]+::{name})[,;]"
            found = position > 0 and re.search(export, modules.get(module, ""))
            return resolve(modules, module, found[1]) if found else module
    return module


def sibling_imports(modules):
    """Maps each import between siblings, such as "a::b -> a::c", to a path that causes it."""
    imports = {}
    for module, code in modules.items():
        for path in re.findall(r"\b(?:crate|super)(?:::\w+)+", code):
            target = resolve(modules, module, path)
            for depth in range(1, min(len(module), len(target)) + 1):
                if module[:depth] != target[:depth]:
                    edge = f"{'::'.join(module[:depth])} -> {'::'.join(target[:depth])}"
                    imports.setdefault(edge, f"{'::'.join(module)} uses {path}")
                    break
    return imports


def check(root):
    """Returns a description of the first problem, or None."""
    imports = sibling_imports(read_modules(root))
    graph = TopologicalSorter()
    for edge in sorted(imports):
        source, target = edge.split(" -> ")
        graph.add(target, source)
    try:
        graph.prepare()
    except CycleError as error:
        steps = [imports[f"{source} -> {target}"] for source, target in pairwise(error.args[1])]
        return "\n  ".join(["These imports form a cycle:", *steps])
    return None


if __name__ == "__main__":
    sys.exit(check(Path(__file__).resolve().parents[2]))
