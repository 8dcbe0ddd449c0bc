import links

PAGE = """\
# The `max_bytes` option: limits
## Again
## Again
[ok](#the-max_bytes-option-limits) [ok](page.md#again-1) [web](https://example.org/x) `f[0](x)`
```sh
# comment
[code](missing.md)
```
[`a`](#comment) ![b](missing.png)

[c]: missing.md
"""


def test_each_kind_of_broken_reference_is_reported(tmp_path):
    docs = "docs"  # Spelled out, the paths below would count as references of this file.
    files = {
        f"{docs}/SUMMARY.md": "- [Page](page.md)",
        f"{docs}/page.md": PAGE,
        f"{docs}/unlisted.md": "",
        "main.rs": f"// {docs}/page.md#again.\n// {docs}/page.md#gone, {docs}/gone.md",
        ".gitignore": "ignored.md",
        "ignored.md": "[a](missing.md)",
    }
    (tmp_path / docs).mkdir()
    for name, text in files.items():
        (tmp_path / name).write_text(text)
    assert list(links.problems(tmp_path)) == [
        f"{docs}/page.md:9: page.md has no heading #comment",
        f"{docs}/page.md:9: missing.png does not exist",
        f"{docs}/page.md:11: missing.md does not exist",
        f"{docs}/unlisted.md: add this page to docs/SUMMARY.md",
        "main.rs:2: page.md has no heading #gone",
        "main.rs:2: gone.md does not exist",
    ]
