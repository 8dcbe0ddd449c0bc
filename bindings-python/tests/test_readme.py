"""Runs the programs of the top-level README, and compares its Kotlin with the Android example."""

import re
import subprocess
import sys
from collections.abc import Callable
from contextlib import ExitStack
from pathlib import Path

README = Path(__file__).resolve().parents[2] / "README.md"


def programs(language: str = "python") -> list[str]:
    return re.findall(rf"^```{language}\n(.*?)^```$", README.read_text("utf-8"), re.M | re.S)


def unindented(code: str) -> str:
    return "".join(f"\n{line.strip()}" for line in code.splitlines()) + "\n"


def test_kotlin_is_from_the_android_example() -> None:
    """`make example-test-android` compiles and runs that example."""
    example = README.parent / "examples/android/src/main/kotlin/TodoStore.kt"
    (block,) = programs("kotlin")
    for excerpt in block.split("\n\n"):
        assert unindented(excerpt) in unindented(example.read_text("utf-8"))


def test_first_program(tmp_path: Path) -> None:
    first, _ = programs()
    printed = subprocess.check_output([sys.executable, "-c", first], cwd=tmp_path, text=True)
    assert printed == "hello\n"


def test_cluster_survives_a_kill(tmp_path: Path, free_port: Callable[[], int]) -> None:
    program = re.sub(r":700\d", lambda _: f":{free_port()}", programs()[1])
    messages: list[str] = []

    def start(i: int) -> subprocess.Popen[str]:
        command, pipe = [sys.executable, "-uc", program, str(i)], subprocess.PIPE
        member = subprocess.Popen(command, cwd=tmp_path, stdin=pipe, stdout=pipe, text=True)
        stack.enter_context(member)
        stack.callback(member.kill)
        return member

    def type_into(member: subprocess.Popen[str]) -> None:
        messages.append(f"message {len(messages)}")
        print(messages[-1], file=member.stdin, flush=True)
        assert member.stdout
        assert member.stdout.readline() == f"> {messages}\n"

    with ExitStack() as stack:
        members = [start(i) for i in range(3)]
        for member in members:
            type_into(member)
        members[0].kill()
        members[0].wait()
        type_into(members[1])
        type_into(start(0))
