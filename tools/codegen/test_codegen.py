"""Runs the generator on an edited copy of the repository."""

import shutil
import subprocess
import sys
from pathlib import Path

import pytest

ROOT = Path(__file__).resolve().parents[2]
STATUS = "core/engine/base/src/status.rs", "pub struct Status {\n"
CONFIG = "core/engine/cluster/src/config/mod.rs", "/// # Options\nimpl Config {\n"
NO_SECTION = "guides/changes.md#naps"
BUSY_CODES = "core/engine/base/src/error/code.rs", "    Busy {\n"


@pytest.fixture
def copy(tmp_path):
    skip = shutil.ignore_patterns(
        ".*", "target", "node_modules", "Generated", "native", "dist", "test*", "suites", "*.so"
    )
    for folder in ("core", "docs", "tools", "bindings-node", "bindings-python", "bindings-uniffi"):
        shutil.copytree(ROOT / folder, tmp_path / folder, ignore=skip)
    shutil.copy(ROOT / "rustfmt.toml", tmp_path)
    return tmp_path


def insert(root, place, text):
    path, after = root / place[0], place[1]
    path.write_text(path.read_text("utf-8").replace(after, f"{after}    {text}\n"), "utf-8")


def generate(root, *flags):
    command = [sys.executable, root / "tools/codegen", *flags]
    return subprocess.run(command, capture_output=True, text=True)


def test_a_new_option_and_status_field_reach_every_language(copy):
    setter = "pub fn nap_time(mut self, time: Duration) -> Self { self }"
    insert(copy, CONFIG, f"/// A nap.\n    ///\n    /// Rust only.\n    {setter}")
    insert(copy, STATUS, "/// See `Config::nap_time`.\n    pub nap_count: Option<u64>,")
    stale = generate(copy, "--check")
    assert stale.returncode == 1
    assert "docs/reference/options.md is out of date" in stale.stderr

    written = [line.removeprefix("wrote ") for line in generate(copy).stdout.splitlines()]
    text = "".join((copy / name).read_text("utf-8") for name in written)
    for expected in [
        "nap_time: float | None = None",
        "nap_count: int | None",
        "/** A nap. Given in milliseconds. */\n  napTimeMs?: number",
        "/** See `napTimeMs`. */\n  napCount: number | null",
        "val napTime: Duration? = null",
        "val napCount: Long?",
        "fun napTime(value: Duration)",
        "napTime: TimeInterval? = nil",
        "let napCount: UInt64?",
    ]:
        assert expected in text
    assert text.count("out = out.nap_time(v);") == 4  # three native modules and the tool
    assert "Rust only" not in text
    assert generate(copy, "--check").returncode == 0


def test_a_comment_does_not_decide_a_type(copy):
    insert(copy, STATUS, "/// One of `short` or `long`.\n    pub nap_kind: String,")
    written = [line.removeprefix("wrote ") for line in generate(copy).stdout.splitlines()]
    text = "".join((copy / name).read_text("utf-8") for name in written)
    assert "nap_kind: str" in text
    assert "napKind: string" in text


def test_a_consistency_level_is_never_optional_in_swift(copy):
    """Otherwise `.none` would mean `nil`."""
    place = "core/src/options.rs", "pub struct WriteOptions {\n"
    insert(copy, place, "/// A level.\n    pub nap_level: Option<Consistency>,")
    generate(copy)
    sources = (copy / "bindings-uniffi/swift/Sources/Quorumlite").glob("*.swift")
    text = "".join(path.read_text("utf-8") for path in sources)
    assert "napLevel: Consistency = .automatic" in text
    assert "public var consistency: Consistency\n" in text
    assert ": Consistency?" not in text


def test_a_new_call_option_reaches_every_language(copy):
    place = "core/src/options.rs", "pub struct ReadOptions {\n"
    insert(copy, place, "/// A nap.\n    pub nap_time: Option<Duration>,")
    written = [line.removeprefix("wrote ") for line in generate(copy).stdout.splitlines()]
    text = "".join((copy / name).read_text("utf-8") for name in written)
    assert text.count("out.nap_time = Some(v);") == 3
    for expected in [
        "out.nap_time = Some(from_micros(v));",  # between processes
        '["napTimeMs", "napTime", "duration"]',
        "napTimeMs?: number",
        "nap_time: float | None",
        "fun query(sql: String, vararg params: Any?, napTime: Duration? = null",
        "<reified T : Any> queryValue(sql: String, vararg params: Any?, napTime: Duration? = null",
        "fun napTime(napTime: Duration): ReadOptions",
        "func query(_ sql: String, _ params: Params = [], napTime: TimeInterval? = nil",
    ]:
        assert expected in text


def test_a_new_verb_reaches_every_language(copy):
    method = "pub async fn nap(&self, timeout: Option<Duration>) -> Result<Vec<Member>> {\n    }"
    doc = "/// Naps.\n    ///\n    /// # Errors\n    /// `Busy` if it cannot."
    insert(copy, ("core/src/api/node/repair.rs", "impl Node {\n"), f"{doc}\n    {method}")
    written = [line.removeprefix("wrote ") for line in generate(copy).stdout.splitlines()]
    text = "".join((copy / name).read_text("utf-8") for name in written)
    assert text.count("node.nap(") == 4  # three native modules and Java
    for expected in [
        "async def nap(self, timeout: float | None = None) -> list[Member]:",
        "Error: ``BusyError`` if it cannot.",
        "async nap(options?: types.CallOptions): Promise<types.Member[]>",
        "public suspend fun nap(timeout: Duration? = null): List<Member>",
        "public fun nap(timeout: Duration? = null): CompletableFuture<List<Member>>",
        "public func nap(timeout: TimeInterval? = nil) async throws -> [Member]",
    ]:
        assert expected in text


def test_a_new_method_reaches_java_and_the_declarations(copy):
    kotlin = "bindings-uniffi/kotlin/src/main/kotlin/io/quorumlite/Node.kt", ", AutoCloseable {\n"
    insert(copy, kotlin, "/** Naps. */\n    public suspend fun nap(time: Duration?): Long = 0")
    node = "bindings-node/src/node.rs", "#[napi]\nimpl NativeNode {\n"
    insert(copy, node, "#[napi]\n    pub fn nap(&self, time: Option<f64>) -> Call<f64> {\n    }")
    python = "bindings-python/src/node.rs", "#[pymethods]\nimpl NativeNode {\n"
    head = '/// Returns `str`.\n    #[cfg_attr(false, returns = "int")]'
    insert(copy, python, f"{head}\n    fn nap(&self) -> PyResult<Operation> {{\n    }}")
    written = [line.removeprefix("wrote ") for line in generate(copy).stdout.splitlines()]
    text = "".join((copy / name).read_text("utf-8") for name in written)
    assert "public fun nap(time: Duration?): CompletableFuture<Long>" in text
    assert "nap(time: number | undefined): Pending<number>;" in text
    assert "def nap(self) -> Operation[int]: ..." in text


@pytest.mark.parametrize(
    ("place", "text", "message"),
    [
        (STATUS, "pub bare: u64,", "`bare` has no doc comment"),
        (STATUS, "/// Odd.\n    pub odd: char,", "`odd` has the type char"),
        (STATUS, "pub pub", "core/engine/base/src/status.rs:"),
        (BUSY_CODES, '/// It naps.\nNaps = "NAPS",', "NAPS needs two paragraphs"),
        (BUSY_CODES, f'/// A.\n///\n/// `docs/{NO_SECTION}`\nA = "A",', f"{NO_SECTION} does not"),
    ],
)
def test_an_invalid_definition_is_reported(copy, place, text, message):
    insert(copy, place, text)
    result = generate(copy, "--check")
    assert result.returncode == 1
    assert message in result.stderr


def test_a_new_error_code_reaches_every_language(copy):
    doc = "/// It naps.\n///\n/// Wake it. See `docs/guides/changes.md#losing-a-lock`."
    insert(copy, BUSY_CODES, f'{doc}\nBusyNapping = "BUSY_NAPPING",')
    result = generate(copy)
    assert "no source uses BUSY_NAPPING" in result.stderr
    written = [line.removeprefix("wrote ") for line in result.stdout.splitlines()]
    text = "".join((copy / name).read_text("utf-8") for name in written)
    for expected in [
        'BUSY_NAPPING: Final = "BUSY_NAPPING"\n    """It naps."""',
        '/** It naps. */\n  BUSY_NAPPING: "BUSY_NAPPING",',
        'const val BUSY_NAPPING: String = "BUSY_NAPPING"',
        'let `busyNapping` = "BUSY_NAPPING"',
    ]:
        assert expected in text
    page = (copy / "docs/reference/errors.md").read_text("utf-8")
    section = page.partition("\n## Busy\n")[2].partition("\n#")[0]
    link = "[Losing a lock](../guides/changes.md#losing-a-lock)"
    assert f"| `BUSY_NAPPING` | It naps. | Wake it. See {link}. |" in section


def test_the_layout_of_a_definition_does_not_matter(copy):
    field = "/// Naps.\n#[allow(\n    unused,\n)]\n// }\npub nap_count:\n    Option<\n u64 >,"
    insert(copy, STATUS, field)
    assert generate(copy).returncode == 0
    assert "| `nap_count` | integer | Naps. |" in (copy / "docs/reference/options.md").read_text(
        "utf-8"
    )
