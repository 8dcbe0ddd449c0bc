"""The notes of `fastapi_notes.py`, served by several worker processes of one server.

    pip install quorumlite fastapi uvicorn
    uvicorn fastapi_workers:app --workers 3

    curl -d text=hello http://127.0.0.1:8000/notes
    curl http://127.0.0.1:8000/notes

Each worker has a node of its own, and together they are a cluster on this machine: three of them go
on while one is restarted. (One worker is simpler, and fast enough for most: calls do not block each
other.) Gunicorn needs the package uvicorn-worker:

    gunicorn --workers 3 --worker-class uvicorn_worker.UvicornWorker fastapi_workers:app
"""

from __future__ import annotations

import asyncio
import os
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import Any

import quorumlite
from fastapi import FastAPI, Request
from quorumlite import aio

RAFT = int(os.environ.get("RAFT_PORT", "7300"))
# As many as there are workers.
ADDRESSES = [f"127.0.0.1:{RAFT + number}" for number in (1, 2, 3)]


async def open_free() -> aio.AsyncNode:
    """Open the first directory that no other worker has: servers do not number their workers."""
    while True:
        for number, address in enumerate(ADDRESSES, 1):
            try:
                return await aio.open(
                    f"workers/n{number}",
                    listen=address,
                    peers=ADDRESSES,
                    secret=os.environ.get("SECRET", "change me"),
                    timeout=60,
                )
            except quorumlite.ConfigError as error:
                if error.code != "CONFIG_IN_USE":
                    raise
        # The worker that this one replaces has not ended yet.
        await asyncio.sleep(0.1)


@asynccontextmanager
async def lifespan(app: FastAPI) -> AsyncIterator[None]:
    """The node is open for as long as the worker runs."""
    async with await open_free() as node:
        await node.execute("CREATE TABLE IF NOT EXISTS note(id INTEGER PRIMARY KEY, text TEXT)")
        app.state.node = node
        yield


app = FastAPI(lifespan=lifespan)


@app.get("/notes")
async def notes(request: Request) -> list[dict[str, Any]]:
    """List the notes from all processes."""
    node: aio.AsyncNode = request.app.state.node
    return [dict(row) for row in await node.query("SELECT * FROM note", consistency="linearizable")]


@app.post("/notes", status_code=201)
async def add(request: Request) -> dict[str, int]:
    """Create a note from the request body."""
    text = (await request.body()).decode().removeprefix("text=")
    written = await request.app.state.node.execute("INSERT INTO note(text) VALUES (?)", [text])
    return {"id": written.last_insert_rowid, "worker": os.getpid()}
