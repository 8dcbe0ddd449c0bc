"""A notes API on several gunicorn workers that share one node. See docs/guides/deployment.md.

    pip install quorumlite flask gunicorn
    gunicorn --workers 3 gunicorn_notes:app        # with or without --preload

    curl -d text=hello http://127.0.0.1:8000/notes
    curl http://127.0.0.1:8000/notes

`kill -HUP` on the master replaces the workers without failing a request.
"""

import os
from contextlib import closing

from flask import Flask, request
from quorumlite import dbapi2

DATA = "data/notes"
app = Flask(__name__)

# With --preload this runs in the master. Close the connection, so that a worker runs the node.
with closing(dbapi2.connect(DATA)) as setup:
    setup.execute("CREATE TABLE IF NOT EXISTS note(id INTEGER PRIMARY KEY, text TEXT)")


@app.get("/notes")
def notes() -> list[dict[str, object]]:
    """List all notes."""
    with closing(dbapi2.connect(DATA)) as db:
        db.row_factory = dbapi2.Row
        return [dict(row) for row in db.execute("SELECT * FROM note")]


@app.post("/notes")
def add() -> tuple[dict[str, object], int]:
    """Create a note from the form field `text`."""
    with closing(dbapi2.connect(DATA)) as db, db:
        cursor = db.execute("INSERT INTO note(text) VALUES (?)", [request.form["text"]])
        return {"id": cursor.lastrowid, "worker": os.getpid()}, 201
