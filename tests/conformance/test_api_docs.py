"""Rules for the documentation of the handles, in every language, that no linter checks.

The Rust documentation is the reference: if it lists errors for a verb, so must the other languages.
Of several overloads, the first carries the documentation.
"""

import re

import pytest
from test_api_surface import CORE, HANDLES, LANGUAGES, ROOT, SPELLINGS, verbs

ALL = {"rust": CORE, **LANGUAGES}
PYTHON = ["python", "asyncio"]
MAIN_VERBS = (
    "execute execute_batch execute_script enqueue query query_stream transaction session watch "
    "feed lock migrate backup load status events"
)
ERRORS = {
    "rust": "# Errors",
    "python": "Raises:",
    "asyncio": "Raises:",
    "node": "@throws",
    "kotlin": "@throws",
    # Futures fail instead of throwing, so Java links to the Kotlin method.
    "java": rf"\[(Quorumlite|{'|'.join(HANDLES)})\.\w+\]",
    "swift": "- Throws:|iteration throws",
}


def comment_before(member: re.Match[str]) -> str:
    lines = member.string[: member.end()].splitlines()[:-1]
    comment = ""
    while (line := lines.pop().strip()).startswith(("/", "*", "@", "#[")):
        if line.startswith(("///", "/**", "*")):
            comment = f"{line}\n{comment}"
    return comment


def signature_and_docstring(member: re.Match[str]) -> str:
    # Ruff checks that the docstring exists.
    return "".join(member.string[member.start() :].split('"""', 2)[:2])


def documentation(language: str) -> dict[tuple[str, str], str]:
    """The documentation of each member, by handle and name."""
    read = signature_and_docstring if language in PYTHON else comment_before
    return {
        (handle, verb): read(member)
        for handle in HANDLES
        for verb, member in verbs(ALL[language], handle).items()
        if verb not in ("constructor", "make_async_iterator", "to_string")
        # Kotlin documents the properties on the class's first line with the class.
        and "\n" in member.string[: member.end()]
    }


@pytest.mark.parametrize("language", sorted(ALL.keys() - PYTHON))
def test_every_member_is_documented(language: str) -> None:
    assert [name for name, text in documentation(language).items() if not text] == []


@pytest.mark.parametrize("language", ALL)
def test_main_verbs_have_an_example(language: str) -> None:
    docs = documentation(language)
    main = {verb: docs.get(("Database", verb)) or docs["Node", verb] for verb in MAIN_VERBS.split()}
    assert [verb for verb, text in main.items() if not re.search("```|>>> ", text)] == []


def test_rust_futures_list_their_errors() -> None:
    """Clippy's missing_errors_doc does not look inside `impl Future`."""
    for handle in HANDLES:
        for verb, member in verbs(CORE, handle).items():
            if re.match(r"[^{]*Output = Result<", member.string[member.end() :]):
                assert ERRORS["rust"] in comment_before(member), (handle, verb)


@pytest.mark.parametrize("language", LANGUAGES)
def test_fallible_verbs_list_their_errors(language: str) -> None:
    docs, lacking = documentation(language), []
    for (handle, verb), reference in documentation("rust").items():
        # Every call may fail with Closed, which the class's documentation says once.
        if reference.partition(ERRORS["rust"])[2].strip("/ \n") in ("", "`Closed`."):
            continue
        names = [(handle, name) for name in [verb, *SPELLINGS.get(verb, "").split()]]
        text = "".join(docs.get(name, "") for name in names)
        if text and not re.search(ERRORS[language], text):
            lacking.append((handle, verb))
    assert lacking == []


@pytest.mark.parametrize("language", ALL)
def test_error_codes_exist(language: str) -> None:
    code = re.compile(r"`([A-Z]+(?:_[A-Z0-9]+)+)`")
    known = set(code.findall((ROOT / "docs/reference/errors.md").read_text("utf-8")))
    named = set(code.findall("".join(documentation(language).values())))
    assert named
    assert named - known - {"CURRENT_TIMESTAMP", "DRAIN_TIMEOUT", "SQLITE_ERROR"} == set()


def test_python_durations_have_a_unit() -> None:
    """The other languages have the unit in the type or in the name."""
    durations = {name: text for name, text in documentation("python").items() if ": float" in text}
    assert durations
    assert [name for name, text in durations.items() if "seconds" not in text.lower()] == []
