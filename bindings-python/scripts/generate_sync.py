"""Generate the synchronous classes in ``quorumlite/_sync`` from ``quorumlite/_async``.

Run it with a Python that has ruff. ``--check`` writes nothing and fails if a file is out of date.
"""

import ast
import re
import subprocess
import sys
from pathlib import Path

PACKAGE = Path(__file__).resolve().parent.parent / "python" / "quorumlite"

# ``Wrapper[x]`` and ``Wrapper(x)`` become ``x``.
WRAPPERS = {"Awaitable", "MaybeAwaitable", "Request", "WatchRequest", "maybe_await"}

# Applied in this order to code, docstrings and messages.
RENAMES = {
    r"\b(async|await) ": "",
    r"Async(?=[A-Z])": "",
    r"__a(enter|exit|iter|next)__": r"__\1__",
    r"\basynccontextmanager\b": "contextmanager",
    r"\basynchronous\b": "synchronous",
    r"\basyncio\.CancelledError\b": "BaseException",
    r"\bquorumlite\.aio\.": "quorumlite.",
    r"(?<!import )\bAwaitableStr\b": "str",
}


class ToSync(ast.NodeTransformer):
    """The rewrites that depend on the structure of the code."""

    def visit_If(self, node: ast.If) -> ast.AST | list[ast.stmt]:
        """Keep only the ``else`` branch of ``if IS_ASYNC``."""
        self.generic_visit(node)
        return node.orelse if ast.unparse(node.test) == "IS_ASYNC" else node

    def visit_Subscript(self, node: ast.Subscript) -> ast.AST:
        """Unwrap a type."""
        self.generic_visit(node)
        return node.slice if ast.unparse(node.value) in WRAPPERS else node

    def visit_Call(self, node: ast.Call) -> ast.AST:
        """Unwrap a value, or make a native call block.

        ``run(start, *args, **options)`` becomes ``start(*args).wait()``, and ``call`` or
        ``call_sql`` with the same arguments becomes ``start(*args, True)``.
        """
        self.generic_visit(node)
        name = ast.unparse(node.func)
        if name in ("call", "call_sql"):
            return ast.Call(node.args[0], [*node.args[1:], ast.Constant(True)], [])
        if name == "run":
            operation = ast.Call(node.args[0], node.args[1:], [])
            return ast.Call(ast.Attribute(operation, "wait"), [], [])
        return node.args[0] if name in WRAPPERS else node


def generate(source: Path, target: Path) -> str:
    """Return the formatted synchronous version of one module."""
    code = ast.unparse(ToSync().visit(ast.parse(source.read_text(encoding="utf-8"))))
    for pattern, replacement in RENAMES.items():
        code = re.sub(pattern, replacement, code)
    for command in (["check", "--fix-only", "--quiet", "--select", "F401,I,UP"], ["format"]):
        ruff = [sys.executable, "-m", "ruff", *command, "--stdin-filename", str(target), "-"]
        code = subprocess.check_output(ruff, input=code, encoding="utf-8", cwd=PACKAGE)
    return f"# @generated from _async/{source.name} by scripts/generate_sync.py.\n{code}"


def main() -> None:
    """Write or check every module."""
    for source in sorted((PACKAGE / "_async").glob("*.py")):
        target = PACKAGE / "_sync" / source.name
        code = generate(source, target)
        if "--check" not in sys.argv:
            target.write_text(code, encoding="utf-8")
        elif code != target.read_text(encoding="utf-8"):
            sys.exit(f"{target} is out of date: run make generate")


if __name__ == "__main__":
    main()
