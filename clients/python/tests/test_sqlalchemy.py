"""SQLAlchemy's plain and async engines, Alembic and pandas."""

import asyncio
import datetime
import decimal
import re
import statistics
import uuid
from concurrent.futures import ThreadPoolExecutor

import pandas
import pytest
import sqlalchemy as sa
from alembic.autogenerate import compare_metadata
from alembic.migration import MigrationContext
from alembic.operations import Operations
from sqlalchemy import orm
from sqlalchemy.ext.asyncio import AsyncSession, create_async_engine

import dustdb


class Base(orm.DeclarativeBase):
    pass


class Owner(Base):
    __tablename__ = "owner"
    id = orm.mapped_column(sa.Integer, primary_key=True)
    name = orm.mapped_column(sa.String, unique=True)
    count = orm.mapped_column(sa.BigInteger, default=0)
    photo = orm.mapped_column(sa.LargeBinary)
    born = orm.mapped_column(sa.DateTime)
    price = orm.mapped_column(sa.Numeric(9, 2))
    notes = orm.mapped_column(sa.JSON)
    key = orm.mapped_column(sa.Uuid)


class Pet(Base):
    __tablename__ = "pet"
    id = orm.mapped_column(sa.Integer, primary_key=True)
    owner = orm.mapped_column(sa.ForeignKey("owner.id", ondelete="CASCADE"))


NAMES = sa.select(Owner.name).order_by(Owner.name)


@pytest.fixture
def engine(node, database):
    created = sa.create_engine(f"sqlite+dust://127.0.0.1:{node.port}/{database}")
    Base.metadata.create_all(created)
    yield created
    created.dispose()


def test_values_and_errors(engine):
    values = {
        "name": "Zoë",
        "count": 2**63 - 1,
        "photo": b"\0\xff",
        "born": datetime.datetime(2020, 2, 29, 1, 2, 3, 4),
        "price": decimal.Decimal("1.25"),
        "notes": {"a": [1]},
        "key": uuid.uuid4(),
    }
    with orm.Session(engine) as session:
        session.add(Owner(**values))
        session.commit()
        owner = session.scalars(sa.select(Owner).where(Owner.name.regexp_match(r"^\w+$"))).one()
        assert {name: getattr(owner, name) for name in values} == values
        session.add(Owner(name=None))
        assert session.scalars(NAMES.where(~Owner.name.regexp_match("Z"))).all() == []
        session.add(Owner(name="Zoë"))
        with pytest.raises(sa.exc.IntegrityError):
            session.commit()


def test_a_rollback_covers_a_savepoint_that_came_first(engine):
    with orm.Session(engine) as session:
        with session.begin_nested():
            session.add(Owner(name="a"))
        session.rollback()
        assert session.scalars(NAMES).all() == []


def test_for_update_loses_no_update(engine):
    def increment(_):
        with orm.Session(engine) as session, session.begin():
            session.get(Owner, 1, with_for_update=True).count += 1

    with engine.begin() as connection:
        connection.execute(sa.insert(Owner).values(id=1))
    with ThreadPoolExecutor(4) as pool:
        list(pool.map(increment, range(40)))
    with engine.connect() as connection:
        assert connection.scalar(sa.select(Owner.count)) == 40


def test_the_url_takes_further_hosts_and_refuses_unknown_options(node):
    url = f"sqlite+dust://127.0.0.1:1/?host=127.0.0.1:{node.port}&timeout=5"
    with sa.create_engine(url).connect() as connection:
        assert connection.scalar(sa.select(1)) == 1
    with pytest.raises(sa.exc.ArgumentError, match="timeot"):
        sa.create_engine(f"{url}&timeot=1")


def test_alembic_rebuilds_a_table_and_keeps_the_rows_that_refer_to_it(engine):
    with engine.begin() as connection:
        connection.execute(sa.insert(Owner).values(id=1, name="a"))
        connection.execute(sa.insert(Pet).values(owner=1))
    with engine.begin() as connection:
        context = MigrationContext.configure(connection)
        assert compare_metadata(context, Base.metadata) == []
        with Operations(context).batch_alter_table("owner") as table:
            table.alter_column("name", nullable=False)
        assert len(compare_metadata(context, Base.metadata)) == 1
    with engine.connect() as connection:
        assert connection.execute(sa.select(Pet.owner, Owner.name).join(Owner)).all() == [(1, "a")]


@pytest.fixture
def engines(engine, tmp_path):
    """Dust's, and one for a SQLite file."""
    plain = sa.create_engine(f"sqlite:///{tmp_path}/plain.db")
    Base.metadata.create_all(plain)
    for each in (engine, plain):
        each.dispose()
    yield engine, plain
    plain.dispose()


KEYS_OFF = "PRAGMA foreign_keys=OFF"


@pytest.mark.parametrize(
    "midway",
    [
        lambda op: op.execute(KEYS_OFF),
        lambda op: op.get_bind().connection.execute('/**/ pragma main."foreign_keys"(0);'),
        lambda op: [op.execute(sql) for sql in ("VACUUM", KEYS_OFF, "BEGIN")],
        # SQLite ignores the pragma here too.
        lambda op: [op.execute(sql) for sql in ("UPDATE owner SET count = 1", KEYS_OFF)],
    ],
)
def test_a_pragma_after_a_schema_change_has_the_effect_that_it_has_on_a_file(engines, midway):
    def run(engine):
        sa.event.listen(engine, "connect", lambda raw, _: raw.execute("PRAGMA foreign_keys=ON"))
        with engine.begin() as connection:
            connection.execute(sa.insert(Owner).values(id=1, name="a"))
            connection.execute(sa.insert(Pet).values(owner=1))
        with engine.begin() as connection:
            op = Operations(MigrationContext.configure(connection))
            op.add_column("pet", sa.Column("age", sa.Integer))
            midway(op)
            with op.batch_alter_table("owner") as table:
                table.alter_column("name", nullable=False)
        with engine.connect() as connection:
            return connection.exec_driver_sql("SELECT * FROM pet").all()

    assert run(engines[0]) == run(engines[1])


@pytest.mark.parametrize("first", ["lock", "savepoint"])
def test_a_pragma_that_only_dust_would_ignore_fails_if_it_cannot_commit(engine, first):
    with engine.connect() as connection:
        if first == "lock":
            connection.execute(NAMES.with_for_update())
        else:
            with connection.begin_nested():
                connection.execute(sa.insert(Owner).values(name="a"))
        sa.Table("tag", sa.MetaData(), sa.Column("name", sa.String)).create(connection)
        with pytest.raises(sa.exc.OperationalError, match=f"foreign_keys.*{first}"):
            connection.exec_driver_sql(KEYS_OFF)
        connection.rollback()
        assert not sa.inspect(connection).has_table("tag")


@pytest.mark.parametrize("default", [None, "SERIALIZABLE", "AUTOCOMMIT"])
@pytest.mark.parametrize("level", ["IMMEDIATE", "CONCURRENT", None])
def test_a_pooled_connection_gets_its_isolation_level_back(engine, default, level):
    pooled = sa.create_engine(
        engine.url, isolation_level=default, connect_args={"isolation_level": level}
    )

    def level_with(**options):
        with pooled.connect().execution_options(**options) as connection:
            return connection.connection.dbapi_connection.isolation_level

    before = level_with()
    assert level_with(isolation_level="AUTOCOMMIT") is None
    assert level_with() == before
    assert level_with(isolation_level="SERIALIZABLE") == (level or "")
    assert level_with() == before


def test_the_set_up_of_mlflow(engines):
    class Percentile(list):
        def step(self, value, percent):
            self.append(value)
            self.percent = percent

        def finalize(self):
            return statistics.quantiles(self, n=100, method="inclusive")[self.percent - 1]

    def register(raw, _):
        raw.create_function("regexp", 2, lambda pattern, text: bool(re.search(pattern, text)))
        raw.create_aggregate("percentile", 2, Percentile)

    def run(engine):
        sa.event.listen(engine, "connect", register)
        with engine.begin() as connection:
            for pragma in ("busy_timeout = 20000", "case_sensitive_like = true"):
                connection.exec_driver_sql(f"PRAGMA {pragma};")
            owners = [
                {"name": name, "count": at} for at, name in enumerate(["a1", "A2", "a3", "a"])
            ]
            connection.execute(sa.insert(Owner), owners)
        with engine.connect() as connection:
            return connection.exec_driver_sql(
                "SELECT percentile(count, 25) FROM owner "
                "WHERE name LIKE 'a%' AND name REGEXP '[0-9]'"
            ).all()

    ours, plain = engines
    url = ours.url.update_query_dict({"builtin_functions": "regexp,percentile"})
    assert run(sa.create_engine(url)) == run(plain)
    with pytest.raises(sa.exc.NotSupportedError, match="builtin_functions"):
        run(ours)


def test_pandas(engine):
    frame = pandas.DataFrame({"n": range(2**60, 2**60 + 5000), "x": 0.5, "s": "é"})
    assert frame.to_sql("frame", engine, index=False) == 5000
    pandas.testing.assert_frame_equal(pandas.read_sql_table("frame", engine), frame)
    with pytest.raises((sa.exc.DBAPIError, pandas.errors.DatabaseError)), engine.begin() as work:
        pandas.DataFrame({"n": [object()]}).to_sql("frame", work, if_exists="replace")
    with engine.connect().execution_options(stream_results=True) as connection:
        chunks = pandas.read_sql("SELECT * FROM frame", connection, chunksize=2000)
        assert [len(chunk) for chunk in chunks] == [2000, 2000, 1000]


def test_async_sessions_share_the_event_loop_and_survive_a_cancellation(engine):
    async_engine = create_async_engine(engine.url, pool_size=50)
    endless = "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i FROM n) SELECT count(*) FROM n"

    @dustdb.retry
    async def add(name):
        async with AsyncSession(async_engine) as session, session.begin():
            session.add(Owner(name=name))
            await session.flush()
            await asyncio.sleep(0)

    async def main():
        names = [f"{at:02}" for at in range(40)]
        await asyncio.gather(*map(add, names))
        with pytest.raises(sa.exc.IntegrityError):
            await add(names[0])
        async with async_engine.connect() as connection:
            with pytest.raises(asyncio.TimeoutError):
                await asyncio.wait_for(connection.exec_driver_sql(endless), 0.1)
        async with async_engine.connect() as connection:
            assert (await connection.scalars(NAMES)).all() == names
            assert [name async for name in await connection.stream_scalars(NAMES)] == names
        await async_engine.dispose()

    asyncio.run(main())
