"""A highly available notes API: three processes with one replicated database.

    pip install quorumlite fastapi uvicorn
    python fastapi_notes.py 1          # and 2, and 3, each in a terminal of its own

    curl -d text=hello http://127.0.0.1:8001/notes
    curl http://127.0.0.1:8003/notes

Put a proxy in front, or let each machine of an application run one. For several workers on one
machine, see `fastapi_workers.py`.
"""

import os
import sys
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Annotated, Any

import uvicorn
from fastapi import Depends, FastAPI, HTTPException, Request
from quorumlite import aio

HTTP = int(os.environ.get("HTTP_PORT", "8000"))
RAFT = int(os.environ.get("RAFT_PORT", "7100"))
PEERS = [f"127.0.0.1:{RAFT + number}" for number in (1, 2, 3)]


@asynccontextmanager
async def lifespan(app: FastAPI) -> AsyncIterator[None]:
    """The node is open for as long as the server runs."""
    number = app.state.number
    # The same peers everywhere: the three find each other in whatever order they start.
    async with aio.open(
        Path("data") / f"n{number}",
        listen=PEERS[number - 1],
        peers=PEERS,
        secret=os.environ.get("SECRET"),
    ) as node:
        await node.execute(
            """CREATE TABLE IF NOT EXISTS note(
                id INTEGER PRIMARY KEY, text TEXT NOT NULL, at TEXT DEFAULT CURRENT_TIMESTAMP
            )"""
        )
        app.state.node = node
        yield


app = FastAPI(lifespan=lifespan)


def opened(request: Request) -> aio.AsyncNode:
    """The FastAPI dependency that provides the node."""
    node: aio.AsyncNode = request.app.state.node
    return node


Node = Annotated[aio.AsyncNode, Depends(opened)]


@app.get("/notes")
async def notes(node: Node) -> list[dict[str, Any]]:
    """List the notes from all processes."""
    rows = await node.query("SELECT * FROM note ORDER BY id")
    return [dict(row) for row in rows]


@app.post("/notes", status_code=201)
async def add(request: Request, node: Node) -> dict[str, Any]:
    """Create a note from the request body."""
    text = (await request.body()).decode().removeprefix("text=")
    written = await node.execute("INSERT INTO note(text) VALUES (?) RETURNING *", [text])
    return dict(written.rows[0])


@app.delete("/notes/{number}", status_code=204)
async def remove(number: int, node: Node) -> None:
    """Delete a note."""
    if not (await node.execute("DELETE FROM note WHERE id = ?", [number])).rows_affected:
        raise HTTPException(404)


if __name__ == "__main__":
    app.state.number = int(sys.argv[1])
    uvicorn.run(app, port=HTTP + app.state.number)
