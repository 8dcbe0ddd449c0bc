# packages: datasette==0.65.7
"""A server takes writes through a stored query, and serves tables, facets, searches and CSV."""

import contextlib
import json
import sqlite3
import subprocess
import time
from pathlib import Path

import httpx

from _scenario import digest, in_threads, report, scaled, steps

REVIEWS = scaled(100)
SCHEMA = """
PRAGMA journal_mode = WAL;
CREATE TABLE city(id INTEGER PRIMARY KEY, name TEXT);
INSERT INTO city VALUES (0, 'Lagos'), (1, 'Lima'), (2, 'Łódź');
CREATE TABLE review(id INTEGER PRIMARY KEY, city INTEGER REFERENCES city(id), body TEXT, tags TEXT);
CREATE VIRTUAL TABLE review_fts USING fts5(body, content="review");
CREATE TRIGGER review_added AFTER INSERT ON review BEGIN
    INSERT INTO review_fts(rowid, body) VALUES (new.id, new.body);
END;
CREATE VIEW totals AS SELECT city, count(*) AS reviews FROM review GROUP BY city;
"""
ADD = {"sql": "INSERT INTO review VALUES (:id, :city, :body, :tags)", "write": True}

with contextlib.closing(sqlite3.connect("app.db")) as db:
    db.executescript(SCHEMA)
Path("metadata.json").write_text(json.dumps({"databases": {"app": {"queries": {"add": ADD}}}}))
command = ["datasette", "app.db", "--metadata=metadata.json", "--uds=socket"]
# With the default limits, the results would depend on the machine's load.
for limit in "sql_time_limit_ms", "facet_time_limit_ms":
    command += ["--setting", limit, "30000"]
server = subprocess.Popen(command)
while not Path("socket").exists():
    assert server.poll() is None
    time.sleep(0.1)
transport = httpx.HTTPTransport(uds="socket", retries=3)
client = httpx.Client(transport=transport, base_url="http://localhost", timeout=60)


def get(path):
    return client.get(path).raise_for_status()


def visit(visitor):
    for n in steps(REVIEWS):
        body = f"visit {n} was {'sunny' if n % 2 else 'rainy'}"
        row = {"id": 4 * n + visitor, "city": n % 3, "body": body, "tags": f'["tag {n % 4}"]'}
        answer = client.post("/app/add?_json=1", data=row).json()
        assert answer["ok"], answer
        assert body in get(f"/app/review/{row['id']}").text
        get(["/", "/app", "/app/review?_facet=city", "/app/totals"][visitor])


in_threads(visit, 4)
facets = get("/app/review.json?_facet=city&_facet_array=tags").json()["facet_results"]
report(
    tables=sorted(
        (t["name"], t["columns"], t["hidden"]) for t in get("/app.json").json()["tables"]
    ),
    facets={name: [(r["label"], r["count"]) for r in f["results"]] for name, f in facets.items()},
    search=digest(get("/app/review.json?_search=sunny&_size=max").json()["rows"]),
    csv=digest(get("/app/review.csv?_stream=on&_labels=on").text.splitlines()),
    quoted=get('/app.json?sql=select id from city where name = "Lima"').json()["rows"],
    error=client.get("/app.json?sql=select * from missing").json()["error"],
    fts5="FTS5" in get("/-/versions.json").json()["sqlite"]["fts_versions"],
)
server.terminate()
server.wait()
