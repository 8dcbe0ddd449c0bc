"""Turns the results of `make bench` into the tables and the plots of docs/performance.md.

python3 benchmarks/report.py targets RESULTS.json...           prints the targets, met or not
python3 benchmarks/report.py tables RESULTS.json...            prints all tables
python3 benchmarks/report.py write DOCS_FOLDER RESULTS.json... puts them and the plots into the page
python3 benchmarks/report.py growth GROWTH.json [DOCS_FOLDER]  the same for `make bench-growth`

The first results are shown in full; further ones, of another disk, beside the targets and in short.
"""

import sys
from pathlib import Path

from figures import BASELINE, COSTS, NAMES, TIMES, Results, number, table
from growth import growth
from plots import over_callers, over_time
from targets import targets

BEGIN, END = "<!-- {0}: made by benchmarks/report.py -->\n", "<!-- end of {0} -->\n"
LONG_PLOT = "performance-long.svg"


def cell(found, *names, form="{}"):
    if "failed" in found and "per_second" not in found and "seconds" not in found:
        return "failed"
    values = [number(found.get(name)) for name in names]
    return form.format(*values) if all(values) else ""


def grid(results, measure, key, values, form, *names, heading, **what):
    """A table with a row per system and a column per value of one property."""
    rows = []
    for system in results.systems(measure):
        cells = [
            cell(results.find(measure, system=system, **{key: v}, **what), *names, form=form)
            for v in values
        ]
        if any(cells):
            rows.append([NAMES[system], *cells])
    return table([heading, *(f"{v:,}" if isinstance(v, int) else v for v in values)], rows)


def tables(results, *others):
    yield results.environment()
    yield "### Wanted and measured\n"
    yield "Y is the baseline of the same run.\n"
    yield targets([results, *others])
    yield from one_run(results)
    for other in others:
        if callers := other.values("write", "callers"):
            yield f"### Another run: writes a second ({TIMES} its baseline), p50 in µs\n"
            yield other.environment()
            names = ("per_second", "per_second_ratio", "p50_us")
            form = "{} ({}" + TIMES + "), {}"
            yield grid(other, "write", "callers", callers, form, *names, heading="callers")
        yield from omissions(other)


def one_run(results):
    baseline = results.find("write", system=BASELINE, callers=1)
    if baseline.get("per_second"):
        yield (
            f"The baseline: {number(baseline['per_second'])} writes a second, p50"
            f" {number(baseline['p50_us'])} µs, p99 {number(baseline['p99_us'])} µs.\n"
        )
        callers = results.values("write", "callers")
        yield "### Writes: throughput, as a multiple of the baseline's\n"
        yield grid(results, "write", "callers", callers, "{}" + TIMES, "per_second_ratio",
                   heading="callers")  # fmt: skip
        yield "### Writes a second\n"
        yield grid(results, "write", "callers", callers, "{}", "per_second", heading="callers")
        yield "### Writes: latency, p50 / p99 in microseconds\n"
        yield grid(results, "write", "callers", callers, "{} / {}", "p50_us", "p99_us",
                   heading="callers")  # fmt: skip
        yield from costs(results, "write", "a write", callers_of)
        yield from against_hiqlite(results)
    yield from long_run(results)
    if results.of("batch"):
        yield "### Batches: rows a second, one caller, by rows in a transaction\n"
        yield grid(results, "batch", "rows", results.values("batch", "rows"), "{}", "per_second",
                   heading="rows")  # fmt: skip
        yield from costs(results, "batch", "a row of a batch", lambda m: f"{m['rows']:,} rows")
    if results.of("read"):
        yield from reads(results)
        yield from costs(results, "read", "a read", lambda m: f"`{m['level']}`, {callers_of(m)}")
    if results.of("transaction"):
        yield from transactions(results)
        for measure, one in (("add", "an UPDATE"), ("transaction", "a transaction")):
            yield from costs(results, measure, one, counters_of)
    if results.of("restart"):
        sizes = results.values("restart", "bytes")
        heading = "database of, in MB"
        yield "### Ready after SIGKILL, in seconds\n"
        yield megabytes(grid(results, "restart", "bytes", sizes, "{}", "seconds", heading=heading))
        missed = [m for m in results.of("restart") if m.get("first_answer_missed")]
        for m in missed:
            yield (
                f"{NAMES[m['system']]} with {m['bytes'] // 1_000_000} MB first gave a linearizable"
                f" answer after {number(m['first_answer_seconds'])} s, which missed"
                f" {m['first_answer_missed']:,.0f} acknowledged rows.\n"
            )
        yield "### Disk after writing, in MB (as a multiple of the database)\n"
        form = "{} ({}" + TIMES + ")"
        names = ("disk_mb", "disk_ratio")
        yield megabytes(grid(results, "disk", "bytes", sizes, form, *names, heading=heading))
    yield from memory(results)
    yield from small_and_large(results)
    if results.of("catch-up"):
        behind = results.values("catch-up", "bytes")
        yield "### A follower that was away, in seconds until it had everything\n"
        yield megabytes(grid(results, "catch-up", "bytes", behind, "{}", "seconds",
                             heading="MB missed"))  # fmt: skip
    for m in results.of("snapshot"):
        if "failed" in m:
            continue
        yield "### Writes while a member receives everything\n"
        yield (
            f"{NAMES[m['system']]}, {number(m['database_mb'])} MB, {m['callers']} callers. The new"
            f" copy was complete after {number(m['seconds'])} s; the sender needed"
            f" {number(max(m['sender_peak_mb'], 0))} MB of disk beyond what the writes themselves"
            " take.\n"
        )
        yield table(
            ["", "p50 in µs", "p99 in µs", "a second"],
            [
                ["without", *(number(m[f"alone_{k}"]) for k in ("p50_us", "p99_us", "per_second"))],
                ["meanwhile", *(number(m[k]) for k in ("p50_us", "p99_us", "per_second"))],
                ["ratio", *(number(m[f"{k}_ratio"]) + TIMES for k in ("p50", "p99")), ""],
            ],
        )
    yield from omissions(results)


def omissions(results):
    reasons = {}
    for missing in results.all["not_found"]:
        system, _, reason = missing.partition(": ")
        reasons.setdefault(reason, []).append(system)
    for reason, systems in reasons.items():
        yield f"Not measured ({reason}): {', '.join(systems)}.\n"
    for m in results.medians:
        if "failed" in m:
            yield f"Failed: {m['measure']} of {m['system']}: {m['failed']}.\n"


def callers_of(m):
    words = "1 caller" if m["callers"] == 1 else f"{m['callers']:,} callers"
    return words + (" at a follower" if "through" in m else "")


def counters_of(m):
    words = callers_of(m) + (", the same row" if m["counters"] == "one" else "")
    return words + (f", {m['idle']} open transactions" if m["idle"] else "")


def costs(results, measure, one, words):
    """A collapsed table of every throughput with its resource use."""
    rows = [
        [f"{NAMES[system]}: {words(m)}", *(number(m.get(name)) for name in COSTS)]
        for system in results.systems(measure)
        for m in results.of(measure)
        if m["system"] == system and "cpu_us" in m
    ]
    if rows:
        yield f"<details><summary>What {one} takes of the machine, on all nodes</summary>\n"
        yield table(["", *COSTS.values()], rows)
        yield "</details>\n"


def long_run(results):
    latencies = {"p50_us": "p50", "p99_us": "p99", "p999_us": "p99.9", "longest_us": "longest"}
    if found := [m for m in results.of("long") if m.get("p50_us")]:
        yield f"### Writes of 64 callers for {found[0]['seconds']:g} s; latencies in µs\n"
        columns = latencies | COSTS
        rows = [[NAMES[m["system"]], *(number(m.get(name)) for name in columns)] for m in found]
        yield table(["", *columns.values()], rows)
        yield f"![Latencies over time]({LONG_PLOT})\n"


def memory(results):
    """A line for each process that holds nodes."""
    columns = {
        "resident_mib": "resident",
        "anonymous_mib": "of which anonymous",
        "threads": "threads",
    }
    for measure, title, more in (
        ("memory", "The idle process", {"wakeups_per_second": "wake-ups a second"}),
        ("million", "After {writes:,} writes of 64 callers", {}),
        ("disk", "After writing a database", {"database_mb": "MB of the database"}),
    ):
        if found := [m for m in results.of(measure) if "resident_mib" in m]:
            yield f"### {title.format(**found[0])}: memory in MiB\n"
            rows = [
                [
                    NAMES[m["system"]] + (f", number {m['node'] + 1}" if "node" in m else ""),
                    *(number(m.get(name)) for name in columns | more),
                ]
                for m in found
            ]
            yield table(["", *(columns | more).values()], rows)


def small_and_large(results):
    for m in results.of("size"):
        if "failed" not in m:
            yield "### A small database and a large one\n"
            names = ("per_second", "cpu_us", "read_p50_us")
            rows = [
                [f"{mb:,} MB", *(number(m[f"{size}_{name}"]) for name in names)]
                for size, mb in (("small", 10), ("large", m["bytes"] // 1_000_000))
            ]
            yield table(["", "inserts a second, 64 callers", "µs of CPU", "read p50 in µs"], rows)


def megabytes(text):
    """Sizes in the head of a table, in MB."""
    head, rest = text.split("\n", 1)
    cells = head.strip("| ").split(" | ")
    cells[1:] = [f"{int(c.replace(',', '')) // 1_000_000:,}" for c in cells[1:]]
    return "| " + " | ".join(cells) + " |\n" + rest


def against_hiqlite(results):
    rows = []
    for nodes in (1, 3):
        for kind in ("fsync", "default"):
            cells = []
            for callers in results.values("write", "callers"):
                ours = results.find("write", system=f"quorumlite-{nodes}", callers=callers)
                name = f"hiqlite-{nodes}-{kind}"
                theirs = results.find("write", system=name, callers=callers)
                known = ours.get("per_second") and theirs.get("per_second")
                cells.append(
                    f"{number(ours['per_second'] / theirs['per_second'])}{TIMES}" if known else ""
                )
            if any(cells):
                answer = "after fsync" if kind == "fsync" else "before fsync, its default"
                rows.append([f"{nodes} node{'s' * (nodes > 1)}; it answers {answer}", *cells])
    if rows:
        callers = [f"{c:,}" for c in results.values("write", "callers")]
        yield "### Writes: Quorumlite's throughput as a multiple of hiqlite's\n"
        yield table(["callers", *callers], rows)


def reads(results):
    levels = [
        level
        for level in ("none", "session", "weak", "linearizable", "strong")
        if any(m.get("level") == level for m in results.of("read"))
    ]
    for callers, what in ((1, "one caller"), (16, "16 callers")):
        yield f"### Point reads a second, {what}, by consistency\n"
        yield grid(
            results, "read", "level", levels, "{}", "per_second", heading="", callers=callers
        )
    plain = results.find("read", system=BASELINE, level="none", callers=1)
    ours = results.find("read", system="quorumlite-1", level="session", callers=1)
    if plain.get("p50_us") and ours.get("p50_us"):
        yield (
            f"One local read (`session`) takes {number(ours['p50_us'])} µs, one of rusqlite with a"
            f" cached statement {number(plain['p50_us'])} µs:"
            f" {number(ours['p50_us'] / plain['p50_us'])}{TIMES}.\n"
        )
    found = results.find(
        "read", system="quorumlite-3", level="linearizable", callers=1, through="follower"
    )
    if found.get("p50_us"):
        yield (
            f"Linearizable, from a follower's own copy, one caller: {number(found['p50_us'])} µs.\n"
        )


def transactions(results):
    """Counter increments by one statement and by read-modify-write."""
    rows = []
    for system in results.systems("transaction"):
        for callers, counters, words in (
            (1, "own", "one caller"),
            (64, "own", "64 callers, a row each"),
            (64, "one", "64 callers, the same row"),
        ):
            what = {"system": system, "callers": callers, "counters": counters, "idle": 0}
            plain, ours = (results.find(measure, **what) for measure in ("add", "transaction"))
            cells = [cell(plain, "per_second"), cell(ours, "per_second")]
            cells.append(cell(plain, "p50_us") + " / " + cell(ours, "p50_us"))
            known = plain.get("p50_us") and ours.get("p50_us")
            cells.append(f"{number(ours['p50_us'] / plain['p50_us'])}{TIMES}" if known else "")
            if ours:
                rows.append([f"{NAMES[system]}, {words}", *cells])
    yield "### Transactions that read a row and write it, beside an UPDATE alone\n"
    head = ["", "UPDATEs a second", "transactions a second", "p50 of both in µs", "times as long"]
    yield table(head, rows)
    for system in results.systems("add"):
        what = {"system": system, "callers": 1, "counters": "own"}
        alone, beside = (results.find("add", **what, idle=idle) for idle in (0, 16))
        if alone.get("p50_us") and beside.get("p50_us"):
            yield (
                f"{NAMES[system]}: beside 16 transactions that are open and idle an UPDATE takes"
                f" {number(beside['p50_us'])} µs, without them {number(alone['p50_us'])} µs.\n"
            )


def put(document, name, parts):
    """Replaces the text between the named markers."""
    begin, end = BEGIN.format(name), END.format(name)
    before, found, rest = document.read_text(encoding="utf-8").partition(begin)
    _, ended, after = rest.partition(end)
    if not found or not ended:
        sys.exit(f"{document}: the markers around the {name} are missing")
    text = "\n".join(parts)
    document.write_text(f"{before}{begin}\n{text}\n{end}{after}", encoding="utf-8")


def write(folder, results, *others):
    put(folder / "performance.md", "figures", tables(results, *others))
    for name, plot in (("performance.svg", over_callers), (LONG_PLOT, over_time)):
        if plotted := plot(results):
            (folder / name).write_text(plotted, encoding="utf-8")


def main():
    match sys.argv[1:]:
        case ["targets", *paths] if paths:
            print(targets([Results(path) for path in paths]))
        case ["tables", *paths] if paths:
            print("\n".join(tables(*map(Results, paths))))
        case ["write", folder, *paths] if paths:
            write(Path(folder), *map(Results, paths))
        case ["growth", path]:
            print("\n".join(growth(Results(path))))
        case ["growth", path, folder]:
            put(Path(folder) / "performance.md", "growth", growth(Results(path)))
        case _:
            sys.exit(__doc__)


if __name__ == "__main__":
    main()
