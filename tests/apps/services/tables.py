"""Writes the rows of the tables in docs/reference/applications.md, and keeps the other rows."""


def update(path, heading, cells):
    """Sets one row of the table whose second column is `heading`.

    The first cell identifies the row, and a cell that is None keeps its text.
    """
    lines = path.read_text().splitlines()
    start = end = 2 + next(n for n, line in enumerate(lines) if split(line)[1:2] == [heading])
    while end < len(lines) and lines[end].startswith("|"):
        end += 1
    rows = {split(line)[0]: split(line) for line in lines[start:end]}
    earlier = rows.get(cells[0], ["not run"] * len(cells))
    rows[cells[0]] = [old if new is None else new for new, old in zip(cells, earlier, strict=True)]
    lines[start:end] = [f"| {' | '.join(rows[key])} |" for key in sorted(rows, key=str.lower)]
    path.write_text("\n".join(lines) + "\n")


def split(line):
    return [cell.strip() for cell in line.split("|")[1:-1]]


def link(application):
    return f"[{application.title}](../../tests/apps/{application.__module__.replace('.', '/')}.py)"


def record_outcomes(path, application, version, outcomes):
    """`outcomes` has True or False for each mode that has run, and None for the others."""
    words = [{True: "passed", False: "**failed**", None: None}[outcome] for outcome in outcomes]
    if application.refused:
        words[1:] = ["refused" if word == "passed" else word for word in words[1:]]
    features = ", ".join(application.features()).capitalize() or "None"
    cells = [link(application), version, application.language, *words, features]
    update(path, "Version", [*cells, application.instances])
    update(path, "Command line", [link(application), f"`{application.command_line()}`"])
