"""Writes the conformance cases as JSON, for which Swift needs no package: cases.py OUT"""

import json
import sys
import tomllib
from pathlib import Path

CASES = Path(__file__).resolve().parents[3] / "tests" / "conformance" / "cases"

files = {
    path.name: tomllib.loads(path.read_text("utf-8"))
    for path in sorted(CASES.glob("*.toml"))
}
if not files:
    sys.exit(f"no cases in {CASES}")
Path(sys.argv[1]).write_text(json.dumps(files), "utf-8")
