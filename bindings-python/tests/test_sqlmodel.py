"""SQLModel on our engines. The examples of its documentation: `make python-suites`."""

import asyncio
from pathlib import Path
from typing import Any

import pytest
from skips import import_or_skip

sqlmodel = import_or_skip("sqlmodel")


@pytest.fixture(scope="module")
def hero() -> Any:
    # Its annotations have to be there as types.
    names: dict[str, Any] = {"__name__": __name__}
    exec(
        "from sqlmodel import Field, SQLModel\n"
        "class Hero(SQLModel, table=True):\n"
        "    id: int | None = Field(default=None, primary_key=True)\n"
        "    name: str = Field(index=True)\n"
        "    age: int | None = None\n",
        names,
    )
    return names["Hero"]


def test_crud(hero: Any, tmp_path: Path) -> None:
    engine = sqlmodel.create_engine(f"sqlite+quorumlite:///{tmp_path}/heroes")
    sqlmodel.SQLModel.metadata.create_all(engine)
    with sqlmodel.Session(engine) as session:
        session.add_all([hero(name="Deadpond"), hero(name="Rusty-Man", age=48)])
        session.commit()
        rusty = session.exec(sqlmodel.select(hero).where(hero.age > 40)).one()
        rusty.age += 1
        session.add(rusty)
        session.commit()
        session.refresh(rusty)
        assert (rusty.id, rusty.name, rusty.age) == (2, "Rusty-Man", 49)
        session.delete(rusty)
        session.commit()
        assert [left.name for left in session.exec(sqlmodel.select(hero))] == ["Deadpond"]
    engine.dispose()


def test_an_asynchronous_session(hero: Any) -> None:
    from sqlalchemy.ext.asyncio import create_async_engine
    from sqlmodel.ext.asyncio.session import AsyncSession

    async def main() -> None:
        engine = create_async_engine("sqlite+quorumlite://")
        async with engine.begin() as connection:
            await connection.run_sync(sqlmodel.SQLModel.metadata.create_all)
        async with AsyncSession(engine) as session:
            session.add(hero(name="Deadpond"))
            await session.commit()
            assert (await session.exec(sqlmodel.select(hero.name))).all() == ["Deadpond"]
        await engine.dispose()

    asyncio.run(main())
