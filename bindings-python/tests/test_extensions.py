"""sqlite-vec is built in, and other extensions serve the reads of one connection."""

from __future__ import annotations

import os
import shutil
import subprocess
import sys
from contextlib import closing
from pathlib import Path

import pytest
import quorumlite
from conftest import RunPython, check
from quorumlite import dbapi2

SOURCE = """
#include "sqlite3ext.h"
SQLITE_EXTENSION_INIT1

static void twice(sqlite3_context *c, int n, sqlite3_value **v) {
  if (sqlite3_value_type(v[0]) == SQLITE_INTEGER)
    sqlite3_result_int(c, 2 * sqlite3_value_int(v[0]));
  else sqlite3_result_error(c, "not an integer", -1);
}
static void step(sqlite3_context *c, int n, sqlite3_value **v) {
  int *digits = sqlite3_aggregate_context(c, sizeof(int));
  *digits = *digits * 10 + sqlite3_value_int(v[0]);
}
static void finish(sqlite3_context *c) {
  sqlite3_result_int(c, *(int *)sqlite3_aggregate_context(c, sizeof(int)));
}
static int by_length(void *data, int m, const void *a, int n, const void *b) { return m - n; }

int sqlite3_sample_init(sqlite3 *db, char **error, const sqlite3_api_routines *api) {
  SQLITE_EXTENSION_INIT2(api);
  sqlite3_create_function(db, "twice", 1, SQLITE_UTF8, 0, twice, 0, 0);
  sqlite3_create_function(db, "digits", 1, SQLITE_UTF8, 0, 0, step, finish);
  return sqlite3_create_collation(db, "by_length", SQLITE_UTF8, 0, by_length);
}
int nothing(sqlite3 *db, char **error, const sqlite3_api_routines *api) { return SQLITE_OK; }
"""


@pytest.fixture(scope="module")
def library(tmp_path_factory: pytest.TempPathFactory) -> str:
    """The path of the compiled sample extension, without its suffix."""
    cargo = Path(os.environ.get("CARGO_HOME", Path.home() / ".cargo"))
    headers = next(cargo.glob("registry/src/*/libsqlite3-sys-*/sqlite3"), None)
    if sys.platform != "linux" or headers is None or shutil.which("cc") is None:
        pytest.skip("needs Linux, a C compiler and SQLite's headers")
    path = tmp_path_factory.mktemp("extension") / "sample"
    command = ["cc", "-shared", "-fPIC", f"-I{headers}", "-xc", "-", "-o", f"{path}.so"]
    subprocess.run(command, input=SOURCE, text=True, check=True)
    return str(path)


def use_sample(directory: Path | str, library: str) -> None:
    with closing(dbapi2.connect(directory)) as db, closing(dbapi2.connect(directory)) as other:
        db.enable_load_extension(True)
        db.load_extension(library)
        db.execute("INSERT INTO t VALUES (1, 'aa'), (2, 'b')")
        rows = db.execute("SELECT twice(id) FROM t ORDER BY v COLLATE by_length")
        assert rows.fetchall() == [(4,), (2,)]
        db.commit()
        db.create_function("negated", 1, lambda x: -x)
        assert db.execute("SELECT negated(digits(id)) FROM t").fetchall() == [(-12,)]
        assert db.execute("SELECT digits(id) FROM t WHERE 0").fetchall() == [(0,)]
        with pytest.raises(dbapi2.OperationalError, match="not an integer"):
            db.execute("SELECT twice(v) FROM t")
        with pytest.raises(dbapi2.OperationalError, match="no such function"):
            other.execute("SELECT twice(1)")
        with pytest.raises(quorumlite.ForbiddenError, match="extension's function twice"):
            db.execute("UPDATE t SET v = twice(id)")


@pytest.mark.usefixtures("node")
def test_an_extension_serves_only_reads(tmp_path: Path, library: str) -> None:
    use_sample(tmp_path / "node", library)


@pytest.mark.usefixtures("node")
def test_an_extension_works_in_a_client_process(run_python: RunPython, library: str) -> None:
    script = """
        import sys
        sys.path.insert(0, sys.argv[1])
        import test_extensions
        test_extensions.use_sample("node", sys.argv[2])
    """
    check(run_python(script, Path(__file__).parent, library))


def test_another_sqlite_in_the_process_does_not_share_the_library(library: str) -> None:
    with closing(dbapi2.connect(":memory:")) as db:
        db.enable_load_extension(True)
        db.load_extension(library)
        assert db.execute("SELECT twice(1)").fetchall() == [(2,)]
        assert library not in Path("/proc/self/maps").read_text()


def test_loading_is_opt_in_and_reports_failures(library: str) -> None:
    with closing(dbapi2.connect(":memory:")) as db:
        with pytest.raises(dbapi2.OperationalError, match="not authorized"):
            db.load_extension(library)
        db.enable_load_extension(True)
        with pytest.raises(dbapi2.OperationalError, match="missing"):
            db.load_extension("missing")
        with pytest.raises(dbapi2.OperationalError, match="no function or collation"):
            db.load_extension(library, entrypoint="nothing")


def test_probes_for_missing_features_get_an_operational_error() -> None:
    with closing(dbapi2.connect(":memory:")) as db:
        for sql in (
            "CREATE VIRTUAL TABLE probe USING spellfix1",
            "CREATE VIRTUAL TABLE temp.probe USING fts5(a)",
            "SELECT load_extension('missing')",
            "ATTACH ':memory:' AS other",
        ):
            with pytest.raises(dbapi2.OperationalError):
                db.execute(sql)


def test_a_vector_chunk_must_fit_in_a_value() -> None:
    with closing(dbapi2.connect(":memory:", isolation_level=None)) as db:
        db.execute("CREATE VIRTUAL TABLE large USING vec0(e float[4096])")
        with pytest.raises(dbapi2.DatabaseError, match="chunk_size"):
            db.execute("INSERT INTO large(e) VALUES (zeroblob(16384))")
        db.execute("CREATE VIRTUAL TABLE small USING vec0(e float[4096], chunk_size=8)")
        db.execute("INSERT INTO small(e) VALUES (zeroblob(16384))")


@pytest.mark.skipif(
    not Path("/usr/share/i18n/locales/de_DE").exists(), reason="needs glibc's locale sources"
)
def test_vectors_ignore_the_locale_and_callbacks_keep_it(
    tmp_path: Path, run_python: RunPython, monkeypatch: pytest.MonkeyPatch
) -> None:
    subprocess.run(["localedef", "-i", "de_DE", "-f", "ISO-8859-1", tmp_path / "de"], check=True)
    monkeypatch.setenv("LOCPATH", str(tmp_path))
    script = """
        import locale
        from quorumlite import dbapi2

        db = dbapi2.connect("node", isolation_level=None)
        locale.setlocale(locale.LC_NUMERIC, "de")
        db.enable_load_extension(True)
        db.load_extension("site-packages/sqlite_vec/vec0")
        db.execute("CREATE VIRTUAL TABLE v USING vec0(e float[3], chunk_size=8)")
        # Repeated statements move to the calling thread.
        for _ in range(4):
            db.execute("INSERT INTO v(e) VALUES ('[1,2,0.5]')")
            assert db.execute("SELECT vec_length('[1,2]')").fetchall() == [(2,)]
            db.execute("BEGIN")
            db.execute("INSERT INTO v(e) VALUES ('[1,2,0.5]')")
            assert db.execute("SELECT vec_length('[1,2]')").fetchall() == [(2,)]
            db.execute("COMMIT")
        db.create_function("half", 0, lambda: locale.str(0.5))
        print(db.execute("SELECT DISTINCT vec_to_json(e), half() FROM v").fetchall())
        db.close()
    """
    assert check(run_python(script)) == "[('[1.000000,2.000000,0.500000]', '0,5')]\n"
