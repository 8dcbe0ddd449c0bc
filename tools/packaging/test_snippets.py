"""The snippet runner must notice each kind of mistake in a page."""

import pytest
import snippets
from project import PackagingError


def run(folder, *blocks):
    page = folder / "page.md"
    page.write_text("".join(f"```{block}\n```\n" for block in blocks), "utf-8")
    snippets.run(page)


def test_blocks_share_files_and_variables(tmp_path):
    run(
        tmp_path,
        "sh\nmkdir app; cd app; name=notes",
        "text file=notes\none",
        "text append=notes\ntwo",
        "sh retry\necho again >>notes; test $(wc -l <notes) = 4",
        "sh\ncat $name",
        "text output\none\nt…\nagain\nagain",
    )


@pytest.mark.parametrize(
    ("block", "message"),
    [
        ("sh\nfalse | cat\ntrue", "failed"),
        ("python\nundefined", "NameError"),
        ("sql\nSELECT * FROM missing;", "no such table"),
        ("text output\nhell", "printed:\nhello"),
        ("toml from=Cargo.toml\nnot there", "not an excerpt"),
        ("kotlin\nval x = 1", "nothing tests"),
        ("sh untseted\ntrue", "nothing tests"),
    ],
)
def test_a_mistake_is_reported_with_its_line(tmp_path, block, message):
    with pytest.raises(PackagingError, match=f"(?s)page.md:4: .*{message}"):
        run(tmp_path, "sh\necho hello", block)
