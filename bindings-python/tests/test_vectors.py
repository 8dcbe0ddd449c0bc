"""sqlite-vec is built into the native API."""

import platform
import subprocess
from pathlib import Path

import pytest
from conftest import RunPython, check
from skips import skip_without


@pytest.mark.skipif(platform.libc_ver()[0] != "glibc", reason="builds a locale of glibc")
def test_vectors_ignore_the_locale(
    tmp_path: Path, run_python: RunPython, monkeypatch: pytest.MonkeyPatch
) -> None:
    if not Path("/usr/share/i18n/locales/de_DE").exists():
        skip_without("glibc's locale sources")
    subprocess.run(["localedef", "-i", "de_DE", "-f", "ISO-8859-1", tmp_path / "de"], check=True)
    monkeypatch.setenv("LOCPATH", str(tmp_path))
    script = """
        import locale, quorumlite

        with quorumlite.open("node") as node, node.session() as session:
            locale.setlocale(locale.LC_NUMERIC, "de")
            node.execute("CREATE VIRTUAL TABLE v USING vec0(e float[3], chunk_size=8)")
            for writer in node, session:
                writer.execute("INSERT INTO v(e) VALUES ('[1,2,0.5]')")
            print(*node.query("SELECT DISTINCT vec_to_json(e) FROM v")[0], locale.str(0.5))
    """
    assert check(run_python(script)) == "[1.000000,2.000000,0.500000] 0,5\n"
