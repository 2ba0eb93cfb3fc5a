"""Nodes that fail, responses that get lost, and processes that fork."""

import contextlib
import http.client
import http.server
import itertools
import json
import os
import signal
import sqlite3
import threading
import time
import urllib.error
import urllib.request
from concurrent.futures import ThreadPoolExecutor

import pytest
import sqlalchemy as sa
from alembic import command
from alembic.config import Config
from nodes import PASSWORD, Cluster, eventually, free_port

import dustdb
from dustdb import OutcomeUnknown, TransactionLost

INSERT = "INSERT INTO t VALUES(?)"


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    folder = tmp_path_factory.mktemp("cluster")
    with Cluster(folder, 3, is_secure=True, flags=["--transaction-idle-timeout=2s"]) as started:
        yield started


@pytest.fixture
def connect(cluster):
    def open_connection(urls=cluster.urls, **options):
        return dustdb.connect(urls, **{**cluster.options, "connect_timeout": 30, **options})

    open_connection().executescript("DROP TABLE IF EXISTS t; CREATE TABLE t(a INTEGER)")
    return open_connection


def rows(connection):
    return [a for (a,) in connection.execute("SELECT a FROM t ORDER BY a")]


def pipelines(node):
    return json.loads(node.get("/debug/vars"))["http"]["pipelines"]


def test_credentials_and_certificates(cluster):
    host, ca = cluster.urls[0].removeprefix("https://"), cluster.ca
    quoted = urllib.parse.quote(PASSWORD, safe="")
    for urls, options in [
        (host, {"token": cluster.token}),
        (f" https://app:{quoted}@{host}/, ", {}),
    ]:
        assert dustdb.connect(urls, ca=ca, **options).execute("SELECT 1").fetchone() == (1,)
    for urls, options, message in [
        (host, {"ca": ca}, "Authentication is required"),
        (host, {"ca": ca, "user": "app", "password": "secret"}, "status 401"),
        (host, {**cluster.options, "database": "missing"}, "missing"),
        (host, {**cluster.options, "token": "secret"}, "either"),
        (host, {"ca": cluster.folder / "none.pem"}, "none.pem"),
        (cluster.urls, {}, "CERTIFICATE_VERIFY_FAILED"),
        (f"http://{host}", {"ca": ca}, "https"),
        (f"https://{host}/d/a/", {"database": "b"}, "databases"),
        ("https://app:secret@host:port", {}, "port"),
        (f"127.0.0.1:{free_port()}", {"connect_timeout": 0}, "refused"),
    ]:
        with pytest.raises(sqlite3.DatabaseError, match=message) as raised:
            dustdb.connect(urls, **options)
        assert "secret" not in str(raised.value)


@pytest.mark.parametrize("keep_order", [False, True])
def test_the_node_that_is_preferred(cluster, connect, keep_order):
    leader = cluster.leader()
    nodes = sorted(cluster.nodes, key=lambda node: node is leader)
    connection = connect([node.url for node in nodes], keep_order=keep_order)
    expected = nodes[0] if keep_order else leader

    def is_used():
        before = pipelines(expected)
        return rows(connection) == [] and pipelines(expected) > before

    eventually(is_used, "the preferred node")
    assert all(is_used() for _ in range(5))


def test_no_write_is_lost_or_doubled_while_leaders_are_killed(cluster, connect):
    numbers, acknowledged, stop = itertools.count(), [], threading.Event()

    def write(isolation_level):
        connection = connect(isolation_level=isolation_level)

        @dustdb.retry
        def insert(number):
            with connection:
                connection.execute(INSERT, [number])
                if isolation_level is not None:
                    connection.execute("UPDATE t SET a = a WHERE rowid = last_insert_rowid()")

        while not stop.wait(0.005):
            insert(number := next(numbers))
            acknowledged.append(number)
            assert connection.execute("SELECT count(*) >= 0 FROM t").fetchone() == (1,)

    def progress():
        count = len(acknowledged)
        eventually(
            lambda: len(acknowledged) > count + 20 or any(w.done() for w in writers), "writes"
        )

    with ThreadPoolExecutor() as pool:
        writers = [pool.submit(write, level) for level in (None, None, "", "CONCURRENT")]
        try:
            for _ in range(int(os.environ.get("TEST_KILLS", 2))):
                progress()
                with cluster.leader().killed():
                    progress()
        finally:
            stop.set()
    for writer in writers:
        writer.result()
    assert rows(connect()) == sorted(acknowledged)


def test_a_transaction_continues_on_the_new_leader(cluster, connect):
    connection = connect()
    insert = "INSERT INTO t VALUES(abs(random())) RETURNING a"
    (first,) = connection.execute(insert).fetchone()
    with cluster.leader().killed():
        (second,) = connection.execute(insert).fetchone()
        connection.commit()
    assert rows(connect()) == sorted([first, second])


def test_a_long_transaction_continues_from_the_journal_that_it_has_kept(cluster, connect):
    connection = connect()
    for value in range(200):
        connection.execute(INSERT, [value])
    with cluster.leader().killed():
        connection.execute(INSERT, [200])
        connection.commit()
    assert rows(connect()) == list(range(201))


def test_a_lost_transaction_commits_nothing_and_the_connection_goes_on(cluster, connect):
    connection = connect()
    connection.execute("PRAGMA foreign_keys=OFF")
    connection.execute("PRAGMA case_sensitive_like=ON")
    connection.execute(INSERT, [1])
    with cluster.leader().killed():
        # This takes the rowid that the transaction has seen.
        connect(isolation_level=None).execute(INSERT, [0])
        for sql in ("INSERT INTO t VALUES(2)", "SELECT 1", "SAVEPOINT a", "COMMIT"):
            with pytest.raises(TransactionLost):
                connection.execute(sql)
        with connection:
            connection.execute(INSERT, [3])
    assert rows(connection) == [0, 3]
    assert connection.execute("SELECT *, 'a' LIKE 'A' FROM pragma_foreign_keys").fetchone() == (
        0,
        0,
    )


MIGRATION = """
import sqlalchemy as sa
from alembic import context, op
revision, down_revision = "first", None

def upgrade():
    op.create_table("tag", sa.Column("name", sa.String))
    with op.batch_alter_table("t", recreate="always") as table:
        table.add_column(sa.Column("b", sa.Integer))
    context.config.attributes["midway"]()
    op.create_index("by_name", "tag", ["name"])
"""


def test_alembic_does_not_notice_a_failover(cluster, connect, tmp_path):
    connection = connect(isolation_level=None)
    connection.execute(INSERT, [1])
    first, *others = [node.port for node in cluster.nodes]
    query = {"ca": str(cluster.ca), "host": [f"127.0.0.1:{port}" for port in others]}
    url = sa.URL.create("sqlite+dust", "app", PASSWORD, "127.0.0.1", first, query=query)
    command.init(Config(tmp_path / "alembic.ini"), str(tmp_path / "steps"))
    (tmp_path / "steps/versions/first.py").write_text(MIGRATION)
    config = Config()
    config.set_main_option("script_location", str(tmp_path / "steps"))
    config.set_main_option("sqlalchemy.url", url.render_as_string(False).replace("%", "%%"))
    with contextlib.ExitStack() as restart:
        config.attributes["midway"] = lambda: restart.enter_context(cluster.leader().killed())
        command.upgrade(config, "head")
    assert connection.execute("SELECT * FROM t, alembic_version").fetchall() == [(1, None, "first")]


def test_a_pause_ends_a_transaction_but_no_connection(connect):
    idle, pausing = connect(), connect()
    with idle:
        idle.execute(INSERT, [1])
    pausing.execute(INSERT, [2])
    time.sleep(3.5)
    for _ in range(2):
        with pytest.raises(TransactionLost, match="transaction-idle-timeout"):
            pausing.commit()
    assert rows(pausing) == [1]
    pausing.commit()
    assert idle.execute("SELECT last_insert_rowid()").fetchone() == (1,)


PHASES = ["new socket", "wait", "upload", "download"]


@pytest.mark.parametrize("phase", PHASES)
def test_a_frozen_node_is_left(cluster, connect, monkeypatch, phase):
    leader = cluster.leader()
    nodes = sorted(cluster.nodes, key=lambda node: node is leader)
    nodes[0].until_ready()
    # Connections with other URLs share neither sockets nor the preferred node.
    urls = [node.url for node in nodes] + [leader.url] * (1 + PHASES.index(phase))
    thaw = threading.Timer(25, nodes[0].process.send_signal, [signal.SIGCONT])

    frozen_at = []

    def freeze():
        frozen_at.append(time.monotonic())
        nodes[0].process.send_signal(signal.SIGSTOP)
        os.waitpid(nodes[0].process.pid, os.WUNTRACED)
        thaw.start()

    def freeze_before(owner, name):
        original = getattr(owner, name)

        def replacement(*args, **kwargs):
            if threading.current_thread() is threading.main_thread():
                monkeypatch.undo()
                # On a new socket, the session tickets arrive meanwhile.
                time.sleep(0.5)
                freeze()
            return original(*args, **kwargs)

        monkeypatch.setattr(owner, name, replacement)

    size = 15_000_000
    try:
        if phase == "new socket":
            freeze_before(http.client.HTTPConnection, "request")
        connection = connect(urls, keep_order=True)
        if phase == "download":
            freeze_before(http.client.HTTPResponse, "read")
            assert (
                len(connection.execute("SELECT printf('%.*c', ?, 'x')", [size]).fetchone()[0])
                == size
            )
        elif phase != "new socket":
            freeze()
            text = "x" * (size if phase == "upload" else 1)
            assert connection.execute("SELECT length(?)", [text]).fetchone() == (len(text),)
        assert 7 <= time.monotonic() - frozen_at[0] < 22
    finally:
        thaw.cancel()
        nodes[0].process.send_signal(signal.SIGCONT)


@pytest.fixture
def follower(cluster):
    leader = cluster.leader()
    return next(node.url for node in cluster.nodes if node is not leader)


@pytest.mark.parametrize("isolation_level", ["", None, "CONCURRENT"])
def test_the_timeout_passes_through_a_follower(connect, follower, isolation_level):
    holder, waiter = connect(), connect([follower], timeout=0.2, isolation_level=isolation_level)
    holder.execute(INSERT, [1])
    with pytest.raises(sqlite3.OperationalError, match="database is locked"), waiter:
        waiter.execute(INSERT, [2])
    holder.commit()
    assert rows(holder) == [1]


def test_a_follower_passes_on_the_end_of_an_interrupted_transaction(connect, follower, monkeypatch):
    interrupted, other = connect([follower]), connect(timeout=0.5)

    def read(*_):
        monkeypatch.undo()
        raise KeyboardInterrupt

    monkeypatch.setattr(http.client.HTTPResponse, "read", read)
    with pytest.raises(KeyboardInterrupt):
        interrupted.execute(INSERT, [1])
    with other:
        other.execute(INSERT, [2])
    assert rows(interrupted) == [2]


def test_a_timeout_can_outlast_the_default_and_that_of_forwarding(connect, follower):
    holder = connect()
    holder.execute(INSERT, [1])

    def write(isolation_level):
        with connect([follower], timeout=60, isolation_level=isolation_level) as connection:
            connection.execute(INSERT, [2])

    with ThreadPoolExecutor() as pool:
        writers = [pool.submit(write, level) for level in ("", None)]
        until = time.monotonic() + 33
        while time.monotonic() < until:
            assert rows(holder) == [1]
            time.sleep(0.2)
        holder.commit()
    for writer in writers:
        writer.result()
    assert rows(holder) == [1, 2, 2]


@pytest.mark.parametrize("begin", ["BEGIN", "BEGIN IMMEDIATE", "BEGIN CONCURRENT"])
@pytest.mark.parametrize("count", [600, 2000])
def test_a_large_result_in_a_transaction_passes_through_a_follower(connect, follower, begin, count):
    def run(connection, begin):
        connection.execute(begin)
        cursor = connection.execute(
            """WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n LIMIT ?)
            SELECT i, printf('%.*c', 5000, 'é'), (SELECT count(*) FROM t) FROM n""",
            [count],
        )
        connection.execute(INSERT, [1])
        connection.commit()
        return cursor.description, cursor.fetchall(), rows(connection)

    plain = sqlite3.connect(":memory:")
    plain.execute("CREATE TABLE t(a)")
    assert (run(connect([follower]), begin) == run(plain, "BEGIN")) is True


def test_a_write_whose_results_are_lost_is_unknown_and_not_repeated(url):
    connection = dustdb.connect(url, isolation_level=None)
    connection.execute("CREATE TABLE t(a)")
    with pytest.raises(OutcomeUnknown) as raised:
        connection.execute("INSERT INTO t VALUES(1) RETURNING zeroblob(60000000)")
    assert raised.value.code == "RESULT_LOST"
    assert connection.execute("SELECT a FROM t").fetchall() == [(1,)]


def test_a_deadline_ends_a_query_and_leaves_a_write_unknown(url):
    connection = dustdb.connect(url, response_timeout=1, isolation_level=None)
    endless = "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i FROM n) SELECT count(*) FROM n"
    with pytest.raises(sqlite3.OperationalError, match="timeout of 1 s") as raised:
        connection.execute(endless)
    assert raised.type is sqlite3.OperationalError
    with pytest.raises(OutcomeUnknown):
        connection.execute(f"CREATE TABLE t AS {endless}")
    assert connection.execute("SELECT 1").fetchone() == (1,)


@pytest.mark.filterwarnings("ignore:.*fork.*:DeprecationWarning")
def test_a_child_shares_neither_sockets_nor_a_transaction(connect):
    reading, writing = connect(), connect()

    def read(first):
        return all(
            reading.execute("SELECT ?", [n]).fetchone() == (n,) for n in range(first, first + 20)
        )

    writing.execute(INSERT, [1])
    if (child := os.fork()) == 0:
        status = 1
        try:
            with pytest.raises(TransactionLost, match="fork"):
                writing.execute(INSERT, [2])
            writing.close()
            status = 0 if read(100) else 1
        finally:
            os._exit(status)
    assert read(200)
    assert os.waitpid(child, 0)[1] == 0
    writing.commit()
    assert rows(reading) == [1]


@pytest.fixture
def lossy(node, database):
    """A proxy that loses the request or the response that has a given text, a number of times."""
    plan = {"times": 0, "hides_time": False}

    class Proxy(http.server.BaseHTTPRequestHandler):
        def do_POST(self):
            body = self.rfile.read(int(self.headers.get("content-length", 0)))
            loses = plan["loses"] if plan["times"] and plan["text"] in body.decode() else None
            plan["times"] -= loses is not None
            if loses == "request":
                return
            request = urllib.request.Request(node.url + self.path, body or None, self.headers)
            try:
                response = urllib.request.urlopen(request)
            except urllib.error.HTTPError as error:
                response = error
            with response:
                content = response.read()
            if loses != "response":
                self.send_response(loses or response.status)
                if "Dust-Time" in response.headers and not plan["hides_time"]:
                    self.send_header("Dust-Time", response.headers["Dust-Time"])
                self.end_headers()
                self.wfile.write(content)

        do_GET = do_POST

        def log_message(self, *_):
            pass

    def open_connection(*statements):
        address = f"127.0.0.1:{server.server_port}"
        connection = dustdb.connect(
            address, database=database, isolation_level=None, connect_timeout=1
        )
        for each in ("CREATE TABLE t(a)", *statements):
            connection.execute(each)
        return connection

    with http.server.ThreadingHTTPServer(("127.0.0.1", 0), Proxy) as server:
        threading.Thread(target=server.serve_forever, args=[0.01]).start()
        yield open_connection, plan
        server.shutdown()


ONE, TWO = "INSERT INTO t VALUES(1)", "INSERT INTO t VALUES(2)"


@pytest.mark.parametrize("loses", ["request", "response", 503])
@pytest.mark.parametrize(
    ("before", "sql", "after"),
    [
        ([], "SELECT a FROM t", []),
        ([], f"{ONE} RETURNING rowid", []),
        ([], "WITH n AS (SELECT 1) INSERT INTO t SELECT * FROM n", []),
        ([], "CREATE TABLE u(a)", []),
        ([], "BEGIN IMMEDIATE", [ONE, "COMMIT"]),
        (["BEGIN", ONE], f"{TWO} RETURNING rowid", ["COMMIT"]),
        (["BEGIN", ONE], "COMMIT", []),
        (["BEGIN CONCURRENT", ONE], "COMMIT", []),
        (["BEGIN", ONE], "ROLLBACK", [TWO]),
        (["SAVEPOINT a", ONE], "RELEASE a", []),
        (["BEGIN", "SAVEPOINT a", ONE], "RELEASE a", [TWO, "COMMIT"]),
        ([], f"{ONE}; BEGIN; {TWO}; COMMIT; {ONE};", []),
    ],
)
def test_a_repeated_request_has_its_effect_once(lossy, loses, before, sql, after):
    def run(connection):
        result = (connection.executescript if ";" in sql else connection.execute)(sql).fetchall()
        for each in after:
            connection.execute(each)
        return result, connection.in_transaction, rows(connection)

    open_connection, plan = lossy
    connection, plain = open_connection(*before), sqlite3.connect(":memory:", isolation_level=None)
    for each in ("CREATE TABLE t(a)", *before):
        plain.execute(each.removesuffix(" CONCURRENT"))
    plan.update(loses=loses, text=sql, times=2)
    assert run(connection) == run(plain)
    assert plan["times"] == 0


@pytest.mark.parametrize(
    ("before", "sql", "hides_time", "times"),
    [([], ONE, True, 1), ([], ONE, False, 1000), (["BEGIN", ONE], "COMMIT", False, 1000)],
)
def test_the_outcome_is_unknown_without_a_key_or_an_answer(lossy, before, sql, hides_time, times):
    open_connection, plan = lossy
    plan.update(hides_time=hides_time)
    connection = open_connection(*before)
    plan.update(loses="response", text=sql, times=times)
    with pytest.raises(OutcomeUnknown):
        connection.execute(sql)
    assert rows(connection) == [1]


def test_retry_repeats_only_a_lost_transaction():
    def calls_until(error):
        calls = []

        def work():
            calls.append(1)
            raise RuntimeError from error

        with pytest.raises(RuntimeError):
            dustdb.retry(work, attempts=3)()
        return len(calls)

    errors = [TransactionLost(), OutcomeUnknown(), sqlite3.OperationalError()]
    assert [calls_until(error) for error in errors] == [3, 1, 1]
