"""The notes of `fastapi_notes.py`, served by several worker processes of one server.

    pip install quorumlite fastapi uvicorn
    uvicorn fastapi_workers:app --workers 3

    curl -d text=hello http://127.0.0.1:8000/notes
    curl http://127.0.0.1:8000/notes

All workers open the same directory and share its node. See docs/guides/deployment.md.
"""

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import Any

from fastapi import FastAPI, Request
from quorumlite import aio


@asynccontextmanager
async def lifespan(app: FastAPI) -> AsyncIterator[None]:
    """Close the node here: after a signal, uvicorn exits without running exit handlers."""
    async with aio.open("data/notes") as node:
        await node.execute("CREATE TABLE IF NOT EXISTS note(id INTEGER PRIMARY KEY, text TEXT)")
        app.state.node = node
        yield


app = FastAPI(lifespan=lifespan)


@app.get("/notes")
async def notes(request: Request) -> list[dict[str, Any]]:
    """List the notes from all processes."""
    node: aio.AsyncNode = request.app.state.node
    return [dict(row) for row in await node.query("SELECT * FROM note")]


@app.post("/notes", status_code=201)
async def add(request: Request) -> dict[str, int]:
    """Create a note from the request body."""
    text = (await request.body()).decode().removeprefix("text=")
    node: aio.AsyncNode = request.app.state.node
    written = await node.execute("INSERT INTO note(text) VALUES (?)", [text])
    return {"id": written.last_insert_rowid, "owner": node.status().owner_pid}
