"""The wait for the write lock, and its release after an interruption."""

import asyncio
import contextlib
import http.client
import signal
import sqlite3
import threading
import time

import pytest
from sqlalchemy.ext.asyncio import create_async_engine

import dustdb

INSERT = "INSERT INTO t VALUES(2)"
SLOW = """WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n LIMIT 2e9)
    SELECT count(*) FROM n"""


@pytest.fixture
def other(url):
    """It gives up on the lock long before a node's idle timeout of 10 s releases that."""
    with contextlib.closing(dustdb.connect(url, timeout=4)) as connection:
        connection.execute("CREATE TABLE t(a)")
        yield connection


def assert_is_unlocked_and_empty(other):
    other.execute("BEGIN IMMEDIATE")
    assert other.execute("SELECT * FROM t").fetchall() == []
    other.rollback()


@pytest.mark.parametrize(
    ("options", "before", "sql", "seconds"),
    [
        ({"timeout": 1}, "", INSERT, 1),
        ({"timeout": 1, "isolation_level": None}, "", INSERT, 1),
        ({"timeout": 0.5}, "", "BEGIN IMMEDIATE", 0.5),
        ({"timeout": 0.5}, "", "PRAGMA user_version = 1", 0.5),
        ({"timeout": 0}, "", "DROP TABLE t", 0),
        ({}, "PRAGMA busy_timeout = 500", INSERT, 0.5),
    ],
)
def test_timeout_is_the_wait_for_the_lock(url, tmp_path, options, before, sql, seconds):
    def run(module, place):
        holder, waiter = module.connect(place), module.connect(place, **options)
        holder.execute("CREATE TABLE t(a)")
        waiter.execute(before)
        holder.execute("INSERT INTO t VALUES(1)")
        started = time.monotonic()
        with pytest.raises(sqlite3.OperationalError) as raised:
            waiter.execute(sql)
        assert seconds - 0.2 < time.monotonic() - started < seconds + 3
        holder.commit()
        # A write that still waited would go before this one.
        holder.execute("BEGIN IMMEDIATE")
        stored = holder.execute("SELECT * FROM t, pragma_user_version").fetchall()
        holder.close()
        return str(raised.value), raised.value.sqlite_errorname, stored

    assert run(dustdb, url) == run(sqlite3, tmp_path / "plain.db")


def test_timeout_does_not_limit_a_query(url):
    sql = SLOW.replace("2e9", "3e6")
    expected = sqlite3.connect(":memory:", timeout=0.01).execute(sql).fetchall()
    assert dustdb.connect(url, timeout=0.01).execute(sql).fetchall() == expected


@pytest.fixture
def alarm():
    """Makes SIGALRM raise an exception of the given class. Returns that exception."""

    def install(kind):
        error = kind("from the handler")

        def handle(*_):
            raise error

        signal.signal(signal.SIGALRM, handle)
        return error

    yield install
    signal.setitimer(signal.ITIMER_REAL, 0)
    signal.signal(signal.SIGALRM, signal.SIG_DFL)


@pytest.mark.parametrize("kind", [TimeoutError, ConnectionError, KeyboardInterrupt])
@pytest.mark.parametrize("before", ["", INSERT])
def test_a_signal_ends_a_slow_query(url, other, alarm, kind, before):
    connection, error = dustdb.connect(url), alarm(kind)
    connection.execute(before)
    signal.setitimer(signal.ITIMER_REAL, 0.3)
    with pytest.raises(kind) as raised:
        connection.execute(SLOW.replace("2e9", "1e8"))
    assert raised.value is error
    assert_is_unlocked_and_empty(other)


@pytest.mark.parametrize("before", [[], ["BEGIN", INSERT], ["BEGIN", "SAVEPOINT a"]])
@pytest.mark.parametrize("isolation_level", ["", None])
def test_a_signal_comes_after_the_response(url, other, alarm, monkeypatch, before, isolation_level):
    connection, error = dustdb.connect(url, isolation_level=isolation_level), alarm(ValueError)
    for sql in before:
        connection.execute(sql)

    def read(*_):
        monkeypatch.undo()
        signal.raise_signal(signal.SIGALRM)

    monkeypatch.setattr(http.client.HTTPResponse, "read", read)
    with pytest.raises(ValueError) as raised:
        try:
            connection.executemany(INSERT, [[]])
        finally:
            # As nested blocks of Django and SQLAlchemy do.
            if "SAVEPOINT a" in before:
                connection.execute("ROLLBACK TO a")
                connection.execute("RELEASE a")
    assert raised.value is error
    assert_is_unlocked_and_empty(other)
    with pytest.raises(sqlite3.OperationalError) if before else contextlib.nullcontext():
        connection.commit()
    connection.executemany(INSERT, [[]])
    connection.commit()
    assert other.execute("SELECT * FROM t").fetchall() == [(2,)]


def test_a_canceled_task_releases_the_lock_and_its_thread(node, database, other):
    async def main():
        engine = create_async_engine(f"sqlite+dust://127.0.0.1:{node.port}/{database}")
        async with engine.connect() as connection:
            await connection.exec_driver_sql(INSERT)
            with pytest.raises(asyncio.TimeoutError):
                await asyncio.wait_for(connection.exec_driver_sql(SLOW), 0.3)

    earlier = set(threading.enumerate())
    asyncio.run(main())
    assert_is_unlocked_and_empty(other)
    for thread in set(threading.enumerate()) - earlier:
        thread.join(5)
        assert not thread.is_alive()
