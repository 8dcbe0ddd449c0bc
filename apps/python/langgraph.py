# packages: langgraph==1.3.6 langgraph-checkpoint-sqlite==3.2.0 sqlite-vec==0.1.9
"""Four threads save checkpoints and search a vector store. The asyncio API then continues."""

import asyncio
import operator
import random
from typing import Annotated, TypedDict

from langgraph.checkpoint.sqlite import SqliteSaver
from langgraph.checkpoint.sqlite.aio import AsyncSqliteSaver
from langgraph.config import get_store
from langgraph.graph import START, StateGraph
from langgraph.store.sqlite import AsyncSqliteStore, SqliteStore

from _scenario import digest, in_threads, report, scaled, steps

TURNS = scaled(50)


def embed(texts):
    return [[byte - 127.5 for byte in random.Random(text).randbytes(64)] for text in texts]


INDEX = {"dims": 64, "embed": embed, "fields": ["text"]}


class State(TypedDict):
    user: str
    question: str
    answers: Annotated[list, operator.add]


def recall(state):
    memories = get_store().search((state["user"],), query=state["question"], limit=3)
    return {"answers": [[(memory.key, round(memory.score, 3)) for memory in memories]]}


def remember(state):
    get_store().put((state["user"],), state["question"], {"text": state["question"]})


builder = StateGraph(State).add_sequence([recall, remember]).add_edge(START, "recall")


def thread(user):
    return {"configurable": {"thread_id": f"user-{user}"}}


def question(user, turn):
    return {"user": f"user-{user}", "question": f"question {turn} of {user}"}


def converse():
    with (
        SqliteSaver.from_conn_string("app.db") as saver,
        SqliteStore.from_conn_string("app.db", index=INDEX) as store,
    ):
        saver.setup()
        store.setup()
        graph = builder.compile(checkpointer=saver, store=store)

        def chat(user):
            for turn in steps(TURNS):
                graph.invoke(question(user, turn), thread(user))
            return digest(state.next for state in graph.get_state_history(thread(user)))

        return in_threads(chat, 4)


async def resume():
    async with (
        AsyncSqliteSaver.from_conn_string("app.db") as saver,
        AsyncSqliteStore.from_conn_string("app.db", index=INDEX) as store,
    ):
        await store.setup()
        graph = builder.compile(checkpointer=saver, store=store)
        # This store combines concurrent searches and writes in a deferred transaction, which
        # fails on SQLite if the checkpointer writes at the same time.
        states = [await graph.ainvoke(question(user, TURNS), thread(user)) for user in range(4)]
        await saver.adelete_thread("user-0")
        await store.adelete(("user-0",), "question 0 of 0")
        assert all(len(state["answers"][-1]) == 3 for state in states)
        return [digest(state["answers"]) for state in states]


report(histories=converse(), answers=asyncio.run(resume()))
