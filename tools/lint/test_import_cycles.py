import pytest
from import_cycles import check


@pytest.mark.parametrize(
    ("code", "is_cycle"),
    [
        ("use crate::a::A;", True),
        ("use crate::{\n    a::{self, A},\n    c,\n};", True),
        ("fn f() { super::super::a::f() }", True),
        ("use crate::A;", True),
        ("use crate::Other;", False),
        ("/// See [`crate::a`].\n#[cfg(test)]\nmod tests {\n    use crate::a::A;\n}", False),
    ],
)
def test_finds_a_cycle(tmp_path, code, is_cycle):
    src = tmp_path / "app/src"
    (src / "b").mkdir(parents=True)
    files = {"lib": "pub use a::A;", "a": "use crate::b::B;", "b/mod": "", "b/inner": code}
    for name, text in files.items():
        (src / f"{name}.rs").write_text(text)
    assert ("app::b::inner uses" in (check(tmp_path) or "")) == is_cycle
