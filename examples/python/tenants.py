"""Prepaid credit for many tenants, each with its own database.

    pip install quorumlite fastapi uvicorn
    uvicorn tenants:app

    tenant=http://127.0.0.1:8000/tenants/$(uuidgen)
    curl -X PUT $tenant
    curl --json '{"amount": 100}' -H 'Idempotency-Key: order-17' $tenant/entries
    curl $tenant/entries

For a cluster, set DB_DIR, DB_LISTEN, DB_PEERS and DB_SECRET as in docs/guides/frameworks.md. After
a 503 or a lost connection, a client sends the same request again, to any server. A real application
would take the tenant from its login.
"""

import asyncio
import os
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from datetime import datetime
from pathlib import Path
from typing import Annotated
from uuid import UUID

import quorumlite
from fastapi import Depends, FastAPI, Header, HTTPException, Request, Response
from fastapi.responses import JSONResponse
from pydantic import BaseModel, Field
from quorumlite import ErrorCode, aio

MIGRATIONS = Path(__file__).with_name("tenants_migrations")


class NewEntry(BaseModel):
    """Adds credit, or spends it if the amount is negative."""

    amount: int = Field(ge=-1_000_000, le=1_000_000)


class Entry(NewEntry):
    """A recorded entry, with the balance after it."""

    id: int
    key: str
    balance: int
    at: datetime


@asynccontextmanager
async def lifespan(app: FastAPI) -> AsyncIterator[None]:
    """Open the node. That needs no majority, so a worker can start during an outage."""
    cluster = {}
    if "DB_LISTEN" in os.environ:
        cluster = {
            "listen": os.environ["DB_LISTEN"],
            "peers": os.environ["DB_PEERS"].split(","),
            "secret": os.environ["DB_SECRET"],
        }
    async with aio.open(os.environ.get("DB_DIR", "data/tenants"), **cluster) as node:
        app.state.node = node
        app.state.is_migrated = False
        app.state.migrating = asyncio.Lock()
        yield


app = FastAPI(lifespan=lifespan)


async def migrated_node(request: Request) -> aio.AsyncNode:
    """Bring all tenants up to date with the migrations, at this worker's first request."""
    state = request.app.state
    # Without the lock, each of the first requests would check every tenant.
    async with state.migrating:
        if not state.is_migrated:
            await state.node.migrate_databases("tenants/*", MIGRATIONS)
            state.is_migrated = True
    return state.node


Node = Annotated[aio.AsyncNode, Depends(migrated_node)]


async def database_of(tenant: UUID, node: Node) -> aio.AsyncDatabase:
    return await node.database(f"tenants/{tenant}")


Database = Annotated[aio.AsyncDatabase, Depends(database_of)]


@app.put("/tenants/{tenant}", status_code=201)
async def sign_up(tenant: UUID, node: Node, response: Response) -> dict[str, UUID]:
    """Create the tenant's database. The client chooses the ID, so it can repeat the request."""
    try:
        await node.create_database(f"tenants/{tenant}", MIGRATIONS)
    except quorumlite.ConfigError as error:
        if error.code != ErrorCode.CONFIG_EXISTS:
            raise
        response.status_code = 200
    return {"id": tenant}


@app.post("/tenants/{tenant}/entries", status_code=201)
async def add_entry(
    new: NewEntry,
    key: Annotated[str, Header(alias="Idempotency-Key", pattern="^[!-~]{1,255}$")],
    db: Database,
) -> Entry:
    """Record an entry if the balance allows it. A repeated request gets the first one's entry."""

    async def record(tx: aio.AsyncTransaction) -> Entry:
        balance = await tx.query_value("SELECT balance FROM entry ORDER BY id DESC LIMIT 1") or 0
        if balance + new.amount < 0:
            raise HTTPException(409, f"The balance is only {balance}.")
        written = await tx.execute(
            "INSERT INTO entry(key, amount, balance) VALUES (?, ?, ?) RETURNING *",
            [key, new.amount, balance + new.amount],
        )
        return written.rows[0].as_type(Entry)

    try:
        return await db.run_in_transaction(record, key=key)
    except quorumlite.AlreadyCommittedError:
        # The cluster remembers a transaction's key, but neither its input nor its result.
        [first] = await db.query(
            "SELECT * FROM entry WHERE key = ? ORDER BY id DESC LIMIT 1", [key], row_type=Entry
        )
        if first.amount != new.amount:
            raise HTTPException(422, "This key was used for another amount.") from None
        return first


@app.get("/tenants/{tenant}/entries")
async def list_entries(db: Database) -> list[Entry]:
    """List the tenant's entries, including all that any server has acknowledged."""
    return await db.query("SELECT * FROM entry ORDER BY id", row_type=Entry)


@app.get("/status")
async def status(request: Request) -> dict[str, str | int | None]:
    """Report this server's role, and how many servers may fail. It needs no majority."""
    now = request.app.state.node.status()
    return {"state": now.state, "failures_tolerated": now.failures_tolerated}


@app.exception_handler(quorumlite.Error)
async def database_error(request: Request, error: quorumlite.Error) -> Response:
    """Tell the client whether to try again. Any other error is a 500, which the server logs."""
    if error.code == ErrorCode.CONFIG_DATABASE_UNKNOWN:
        return JSONResponse({"detail": "There is no such tenant."}, 404)
    # All writes here are idempotent, so even one that may have been applied can be repeated.
    if error.retryable or error.maybe_applied:
        return JSONResponse({"detail": error.code}, 503, {"Retry-After": "1"})
    raise error
