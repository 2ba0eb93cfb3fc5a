"""Each case runs on `sqlite3` too, and must see the same at every step."""

import array
import contextlib
import datetime
import decimal
import enum
import re
import sqlite3
import tracemalloc

import pytest

import dustdb

SCHEMA = """
CREATE TABLE t(id INTEGER PRIMARY KEY, a UNIQUE);
CREATE TABLE child(parent REFERENCES t DEFERRABLE INITIALLY DEFERRED);
INSERT INTO t VALUES(1, 'one'), (2, 'two');
"""
INSERT = "INSERT INTO t(a) VALUES(?)"


class Size(enum.IntEnum):
    LARGE = 3


class Conforming:
    def __conform__(self, protocol):
        return "adapted"


def failing_rows():
    yield from ([at] for at in range(10, 2500))
    raise KeyError("no more")


VALUES = [
    *(None, True, 0, 2**53 + 1, 2**63 - 1, -(2**63), 2**63, Size.LARGE),
    *(1.0, -0.0, 0.1, 1e300, 5e-324, 2.0**70, float("inf"), float("-inf"), float("nan")),
    *("", "1", "é😀\u2028\x85\n'\"\\", "a\0b", "\ud800"),
    *(b"", b"\0", b"ab", b"\xff" * 3, bytearray(b"x"), memoryview(b"y"), array.array("b", [1])),
    *(Conforming(), object(), [1], 1j),
]

# A step is SQL, SQL with its parameters, or a method of the connection with its arguments.
CASES = {
    "values": [("SELECT ?1, typeof(?1)", [value]) for value in VALUES],
    "stored values": [
        step
        for value in VALUES
        for step in (
            "DELETE FROM t WHERE 0",
            ("UPDATE t SET a = ? WHERE id = 1", [value]),
            ("commit",),
            "SELECT * FROM t",
        )
    ],
    "parameters": [
        ("SELECT :a, @b, $c, :a", {"a": 1, "b": 2, "c": 3, "d": 4}),
        ("SELECT :a, :b", {"a": 1}),
        ("SELECT ?", {"a": 1}),
        ("SELECT ?2, ?, ?1", [1, 2, 3]),
        ("SELECT ?", [1, 2]),
        ("SELECT ?, ?", [1]),
        ("SELECT ?, ?", "ab"),
        ("SELECT ?", {1}),
        ("SELECT '?', ':a' AS \"?\", 1 AS [?], ? AS a$b -- ?\n /* :b */", [1]),
        ("SELECT :größe", {"größe": 1}),
    ],
    "errors": [
        *("SELEC 1", "SELECT * FROM missing", "SELECT nothing_here FROM t", "SELECT 1; SELECT 2"),
        *("SELECT '\0'", "", "-- only this", "SELECT 1; -- ends", "COMMIT", "ROLLBACK"),
        *("SELECT abs(-9223372036854775808)", "CREATE TABLE t(a)", "RELEASE nothing_here"),
        *((INSERT, ["one"]), "INSERT INTO t VALUES('text', 1)", "BEGIN", ("commit",)),
    ],
    "error codes": [
        "CREATE TABLE s(a INT NOT NULL, b INT CHECK(b > 0), c INT REFERENCES t) STRICT",
        "CREATE TRIGGER r BEFORE INSERT ON s WHEN new.a = 7 BEGIN SELECT RAISE(ABORT, 'no'); END",
        *[f"INSERT INTO s VALUES({row})" for row in ("NULL, 1, 1", "1, 0, 1", "1, 1, 9")],
        *[f"INSERT INTO s VALUES({row})" for row in ("7, 1, 1", "'x', 1, 1")],
        *("INSERT INTO t VALUES(1, 'new')", "INSERT INTO s(rowid, a) VALUES(1, 1), (1, 1)"),
        *("INSERT OR ROLLBACK INTO s VALUES(NULL, 1, 1)", "SELECT zeroblob(2000000000)"),
        *((INSERT, [3]), ("commit",), "PRAGMA query_only=ON", (INSERT, [4])),
    ],
    "case_sensitive_like": [
        "CREATE VIEW v AS SELECT a FROM t WHERE a LIKE 'O%'",
        "CREATE TRIGGER r AFTER INSERT ON t WHEN new.a LIKE 'X%' BEGIN DELETE FROM t; END",
        *("SELECT * FROM v", "PRAGMA case_sensitive_like = true", "SELECT * FROM v"),
        *("SELECT 'a' LIKE 'A', like('A', 'a'), 'a%' NOT LIKE 'A!%' ESCAPE '!', 'a' LIKE 'a'",),
        *("DELETE FROM t WHERE a LIKE 'T%'", (INSERT, ["x"]), "SELECT * FROM v", ("commit",)),
        *("ALTER TABLE t RENAME COLUMN id TO k", ("SELECT k FROM t WHERE a LIKE ?", ["t%"])),
        *((INSERT, [3]), "PRAGMA case_sensitive_like = 0", "DELETE FROM t WHERE a LIKE 'T%'"),
        *(("commit",), "SELECT * FROM v"),
    ],
    "busy_timeout": [
        *("PRAGMA busy_timeout = 1500", "PRAGMA busy_timeout;", "pragma main.BUSY_TIMEOUT('7')"),
        *(
            "PRAGMA /* = 1 */ busy_timeout",
            "PRAGMA busy_timeout=-1",
            "PRAGMA busy_timeout; SELECT 1",
        ),
    ],
    "counts": [
        *((INSERT, [3]), "INSERT OR IGNORE INTO t(a) VALUES(3)", "/* all */ update t SET a = -id"),
        *("DELETE FROM t WHERE id > 9", "DELETE FROM t WHERE id = 1 RETURNING *", ("commit",)),
        *("WITH n(i) AS (SELECT 7) INSERT INTO t(a) SELECT i FROM n", "SELECT a FROM t WHERE 0"),
        *("SELECT last_insert_rowid(), changes()", "PRAGMA table_info(t)", "VALUES(1, 2)"),
    ],
    "commit and rollback": [
        *((INSERT, [3]), ("rollback",), (INSERT, [4]), (INSERT, [4]), "CREATE TABLE u(a)"),
        *(
            ("commit",),
            ("commit",),
            ("rollback",),
            "DROP TABLE u",
            "BEGIN IMMEDIATE",
            (INSERT, [5]),
        ),
        *("END TRANSACTION", "BEGIN", "SELECT * FROM t", "rollback transaction"),
    ],
    "savepoints": [
        *("SAVEPOINT a", (INSERT, [3]), "SAVEPOINT b", (INSERT, [4]), "ROLLBACK TO b"),
        *("RELEASE b", "RELEASE a", (INSERT, [5]), "SAVEPOINT c", (INSERT, [6])),
        *("ROLLBACK TRANSACTION TO SAVEPOINT c", "RELEASE c", ("commit",)),
    ],
    "automatic rollback": [
        *((INSERT, [3]), "INSERT OR ROLLBACK INTO t(a) VALUES('one')", (INSERT, [4]), ("commit",)),
    ],
    "deferred foreign key": [
        *("BEGIN", "INSERT INTO child VALUES(9)", ("commit",), "INSERT INTO t VALUES(9, 9)"),
        *(("commit",), "PRAGMA foreign_keys=OFF", "INSERT INTO child VALUES(8)", ("rollback",)),
        "PRAGMA foreign_keys",
    ],
    "executemany": [
        ("executemany", INSERT, [[3], [4]]),
        ("executemany", INSERT, []),
        ("executemany", INSERT, [[5], ["one"], [6]]),
        ("executemany", INSERT, [[7], [object()], [8]]),
        ("executemany", INSERT, failing_rows),
        ("executemany", "UPDATE t SET a = :a WHERE id <= :id", [{"a": None, "id": 2}] * 4001),
        ("executemany", "SELECT ?", [[1]]),
        ("commit",),
    ],
    "executescript": [
        (INSERT, [3]),
        ("executescript", "INSERT INTO t(a) VALUES(4); SELEC; INSERT INTO t(a) VALUES(5)"),
        ("executescript", "BEGIN; INSERT INTO t(a) VALUES(6);"),
        ("rollback",),
    ],
    "closed": [(INSERT, [3]), ("close",), ("close",), "SELECT 1", ("commit",), ("cursor",)],
}


def observe(connection, other, step):
    step = ("execute", step) if isinstance(step, str) else step
    method, *args = step if hasattr(connection, step[0]) else ("execute", *step)
    try:
        cursor = getattr(connection, method)(*[arg() if callable(arg) else arg for arg in args])
        seen = cursor and (cursor.fetchall(), cursor.description, cursor.rowcount, cursor.lastrowid)
    except Exception as error:
        # The others are worded by the module, and differ between versions of Python.
        is_sqlites = isinstance(error, sqlite3.IntegrityError | sqlite3.OperationalError)
        codes = [getattr(error, name, None) for name in ("sqlite_errorcode", "sqlite_errorname")]
        # The manual has this difference.
        is_coarse = "OR ROLLBACK" in str(args) and "UNIQUE" in str(error)
        seen = (type(error), is_sqlites and str(error), is_coarse or codes)
    with contextlib.suppress(sqlite3.ProgrammingError):
        seen = (seen, connection.in_transaction)
    return repr((step, seen, other.execute("SELECT count(*), max(a) FROM t").fetchall()))


@pytest.mark.parametrize("isolation_level", ["", None])
@pytest.mark.parametrize("case", CASES)
def test_steps(case, isolation_level, url, tmp_path):
    def run(connect, place):
        connection, other = connect(place, isolation_level=isolation_level), connect(place)
        other.executescript(f"PRAGMA journal_mode=WAL; PRAGMA synchronous=OFF; {SCHEMA}")
        connection.execute("PRAGMA synchronous=OFF")
        connection.execute("PRAGMA foreign_keys=ON")
        return [observe(connection, other, step) for step in CASES[case]]

    actual, expected = run(dustdb.connect, url), run(sqlite3.connect, tmp_path / "plain.db")
    differences = [f"{a}\n{b}" for a, b in zip(actual, expected, strict=True) if a != b]
    assert not differences, "\n\n".join(differences)


@pytest.mark.parametrize("values", ["1, 1, NULL", "NULL, 2, NULL", "2, -1, NULL", "2, 2, 9"])
def test_a_constraint_fails_in_a_scripts_own_transaction(url, values):
    for connection in (sqlite3.connect(":memory:"), dustdb.connect(url)):
        connection.executescript(
            """PRAGMA foreign_keys = ON;
            CREATE TABLE s(a NOT NULL UNIQUE, b CHECK(b > 0), c REFERENCES s(a))"""
        )
        with pytest.raises(sqlite3.IntegrityError, match="constraint failed"), connection:
            connection.executescript(f"BEGIN; INSERT INTO s VALUES(1, 1, 1), ({values}); COMMIT")
        assert connection.execute("SELECT * FROM s").fetchall() == []


def test_converters_rows_and_fetches(url, monkeypatch):
    monkeypatch.setitem(sqlite3.adapters, (decimal.Decimal, sqlite3.PrepareProtocol), str)
    monkeypatch.setitem(sqlite3.converters, "MONEY", lambda raw: decimal.Decimal(raw.decode()))
    monkeypatch.setitem(
        sqlite3.converters, "DAY", lambda raw: datetime.date.fromisoformat(raw.decode())
    )

    def run(module, place):
        connection = module.connect(
            place, detect_types=module.PARSE_DECLTYPES | module.PARSE_COLNAMES
        )
        connection.execute("CREATE TABLE t(price money(9, 2))")
        with connection:
            connection.executemany(
                "INSERT INTO t VALUES(?)", [[decimal.Decimal("1.5")], [2], [None], [""]]
            )
        with contextlib.suppress(KeyError), connection:
            connection.execute("DELETE FROM t")
            raise KeyError
        cursor = connection.execute("SELECT price, '2020-02-29' AS \"d [day]\" FROM t")
        seen = [
            cursor.description,
            cursor.fetchone(),
            cursor.fetchmany(),
            list(cursor),
            cursor.fetchone(),
        ]
        connection.row_factory = sqlite3.Row
        row = connection.execute("SELECT 1 AS One, 2 AS two").fetchone()
        return [*seen, row["ONE"], row[-1], dict(row), tuple(row)]

    assert run(dustdb, url) == run(sqlite3, ":memory:")


def test_case_sensitive_like_changes_neither_other_connections_nor_indexes(url):
    sensitive, other = dustdb.connect(url, isolation_level=None), dustdb.connect(url)
    sensitive.execute("PRAGMA case_sensitive_like=ON")
    sensitive.executescript(
        """CREATE TABLE t(a TEXT, is_a AS (a LIKE 'a%'));
        CREATE INDEX part ON t(a) WHERE a LIKE 'a%';
        CREATE INDEX truth ON t(a LIKE 'a%');
        INSERT INTO t VALUES('a'), ('A'), ('b')"""
    )
    for condition in ("a LIKE 'a%'", "(a LIKE 'a%') = 1"):
        query = f"SELECT a FROM t WHERE {condition} ORDER BY a"
        assert sensitive.execute(query).fetchall() == [("a",)]
        assert other.execute(query).fetchall() == [("A",), ("a",)]
    assert sensitive.execute("SELECT sum(is_a) FROM t").fetchall() == [(2,)]
    assert other.execute("PRAGMA integrity_check").fetchall() == [("ok",)]
    assert other.execute("DELETE FROM t WHERE a LIKE 'B'").rowcount == 1


@pytest.mark.parametrize("before", ["", "BEGIN", "BEGIN IMMEDIATE"])
def test_the_error_of_a_refused_pragma_names_it(url, before):
    connection = dustdb.connect(url)
    connection.execute(before)
    for pragma in ("writable_schema=ON", "Auto_Vacuum(2)", "max_page_count=9", "temp.encoding=x"):
        name = re.search(r"(\w+)[=(]", pragma)[1].lower()
        with pytest.raises(sqlite3.DatabaseError, match=f"PRAGMA {name}") as raised:
            connection.execute(f"PRAGMA {pragma}")
        assert raised.value.sqlite_errorcode == sqlite3.SQLITE_AUTH


def test_only_a_listed_function_that_the_node_has_is_accepted(url):
    connection = dustdb.connect(url, builtin_functions=["REGEXP", "median", "mine"])
    connection.create_function("regexp", 2, None, deterministic=True)
    connection.create_aggregate("Median", 1, None)
    for name, count in [("mine", 1), ("regexp", 3), ("median", 1)]:
        with pytest.raises(sqlite3.NotSupportedError, match=f"{name}.*no such function"):
            connection.create_function(name, count, None)
    with pytest.raises(sqlite3.NotSupportedError, match=r"md5.*builtin_functions"):
        connection.create_function("md5", 1, None)


@pytest.mark.parametrize("name", ["autocommit", "text_factory"])
def test_a_setting_that_would_be_ignored_is_refused(url, name):
    with pytest.raises(AttributeError):
        setattr(dustdb.connect(url, check_same_thread=False), name, True)


LARGE = "SELECT value, printf('%.1000c', 'é') FROM generate_series(1, ?)"


@pytest.mark.parametrize("count", [7_000, 40_000])
def test_results_on_both_sides_of_the_limit_of_a_response(url, count):
    rows = dustdb.connect(url).execute(LARGE, [count])
    assert [number for number, text in rows if text == "é" * 1000] == list(range(1, count + 1))


def test_a_result_in_a_transaction_has_a_limit(url):
    connection = dustdb.connect(url)
    connection.execute("BEGIN IMMEDIATE")
    with pytest.raises(sqlite3.OperationalError, match="outside a transaction"):
        connection.execute("SELECT zeroblob(1000000) FROM generate_series(1, 300)")


def test_an_endless_result_streams_beside_other_statements(url):
    connection = dustdb.connect(url)
    tracemalloc.start()
    cursor = connection.execute(LARGE, [10**9])
    for number in range(1, 30_000):
        assert cursor.fetchone()[0] == number
    _, peak = tracemalloc.get_traced_memory()
    tracemalloc.stop()
    assert peak < 10_000_000
    assert connection.execute("SELECT 1").fetchall() == [(1,)]
    cursor.close()


def test_an_error_late_in_a_large_result_is_raised(url):
    sql = LARGE.replace("value", "abs(-9223372036854745808 - value)")
    with pytest.raises(sqlite3.OperationalError, match="integer overflow"):
        dustdb.connect(url).execute(sql, [30_001]).fetchall()
