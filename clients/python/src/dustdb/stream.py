"""A Hrana stream: the state of one connection, and what a failure means for it.

A request whose response is lost is sent again, to any node. The nodes recognize it by its baton
inside a transaction, and by its key outside one, and give it its effect once.
"""

import contextlib
import copy
import json
import os
import re
import secrets
import sqlite3
import threading
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import Any

from . import errors
from .address import Address
from .cluster import cluster_of, on_any_node
from .errors import Failure, OutcomeUnknown, TransactionLost, sql_error
from .large_result import entries_of, entries_of_pages
from .node import Node
from .statement import Statement, read_statement
from .values import Cell, Column, encode_text
from .watched_socket import Patience

_ASK_STATE = '{"type":"get_autocommit"}'
_COMMITS = ("COMMIT", "END")
_COMMIT = read_statement("COMMIT")
_ROLLBACK = read_statement("ROLLBACK")
_ROLLBACK_SECONDS = 0.25
# A shorter journal is always sent, which spares a failover one request.
_SENT_JOURNAL_MAX = 2048
_INTERRUPTION = Failure(
    errors.INTERRUPTED, "A request of the transaction was interrupted: roll it back"
)

# After these, another node may be able to continue the transaction.
_UNANSWERED = (
    errors.UNREACHABLE,
    errors.BAD_CERTIFICATE,
    errors.RESPONSE_LOST,
    "OUTCOME_UNKNOWN",
    "STREAM_UNREACHABLE",
)


@dataclass
class Result:
    columns: Sequence[Column] = ()
    rows: Iterable[Sequence[Cell]] = ()
    changes: int = 0


@dataclass
class _Reply:
    baton: str | None
    in_transaction: bool
    results: list[Any]
    """Of the statements that have succeeded."""
    failure: Failure | None


class Stream:
    def __init__(self, address: Address) -> None:
        self.in_transaction = False
        self.last_rowid = 0
        self.lock = threading.RLock()
        """Callers hold it."""
        self.stop = threading.Event()
        """Another thread sets it to end the running request and all later ones."""
        self._address = address
        # As in sqlite3, this is a C int.
        self._lock_ms = int(min(max(address.timeout * 1000, 0), 2**31 - 1))
        self._headers = address.headers
        self._baton: str | None = None
        self._baton_before: str | None = None
        """The last one outside a transaction."""
        self._pid = 0
        """Of the process that has begun the transaction."""
        self._transaction_id = ""
        """Lets a node find the transaction if its latest baton was never read."""
        self._last_node: Node | None = None
        """The one that got the last request, while a transaction may be open."""
        self._began_with_savepoint = False
        self._lost: sqlite3.Error | None = None
        """Fails every statement until a rollback. Otherwise they would commit one by one."""
        self._failed_commit: sqlite3.Error | None = None
        """Of the commit that has ended the transaction, until a rollback or another statement."""

    @property
    def is_lost(self) -> bool:
        return self._lost is not None

    def check(self) -> None:
        """Raises an error unless a node accepts the credentials and has the database."""
        self._run_outside(_ASK_STATE, is_harmless=True)

    def execute(self, statement: Statement, bound: str) -> Result:
        keyword = statement.keyword
        if statement.pragma == "busy_timeout":
            return self._busy_timeout(statement.pragma_value)
        if self.in_transaction and statement.is_query:
            return self._query_inside(bound)
        request = f'{{"type":"execute","stmt":{bound}}}'
        if self.in_transaction:
            if keyword == "ROLLBACK":
                self.rollback()
                return Result()
            if self._unwinds(keyword):
                return Result()
            return self._result_of(self._run_inside(request, keyword))
        # A node accepts these outside a transaction, which would hide an automatic rollback.
        if keyword == "ROLLBACK":
            raise sql_error("cannot rollback - no transaction is active")
        if keyword in ("RELEASE", "ROLLBACK TO"):
            name = statement.sql.replace(";", " ").split()[-1].strip('"')
            raise sql_error(f"no such savepoint: {name}")
        self._began_with_savepoint = keyword == "SAVEPOINT"
        try:
            reply = self._run_outside(
                request,
                is_harmless=statement.is_harmless,
                begins=keyword in ("BEGIN", "SAVEPOINT"),
            )
        except sqlite3.OperationalError as error:
            # A cursor costs the node more than a pipeline, so only large results use one.
            if statement.is_query and getattr(error, "code", None) == "TOO_LARGE":
                return self._query_large(bound)
            raise
        return self._result_of(reply)

    def execute_all(self, bound: Sequence[str], begin_mode: str) -> Result:
        """Runs changes up to the first error, in the open transaction or else in a new one."""
        if not self.in_transaction:
            bound = [f'{{"sql":"BEGIN {begin_mode}"}}', *bound]
        steps = [
            f'{{"condition":{{"type":"ok","step":{at}}},"stmt":{each}}}'
            for at, each in enumerate(bound[1:])
        ]
        joined = ",".join([f'{{"stmt":{bound[0]}}}', *steps])
        request = f'{{"type":"batch","batch":{{"steps":[{joined}]}}}}'
        if self.in_transaction:
            return self._result_of(self._run_inside(request, ""))
        self._began_with_savepoint = False
        return self._result_of(self._run_outside(request, is_harmless=True, begins=True))

    def execute_script(self, sql: str) -> None:
        """No transaction may be open. After an error of its own, a part may have committed."""
        self._began_with_savepoint = True
        request = f'{{"type":"sequence","sql":{encode_text(sql)}}}'
        self._run_outside(request, is_harmless=False, begins=True)

    def commit(self) -> None:
        """Fails again if it is repeated, as by a loop that expects `database is locked`."""
        if self.in_transaction:
            self.execute(_COMMIT, _COMMIT.bind(()))
        elif self._failed_commit is not None:
            raise copy.copy(self._failed_commit)

    def rollback(self) -> None:
        """Always succeeds: without this client, the transaction can never commit."""
        self._failed_commit = None
        if self.in_transaction and self._lost is None and self._pid == os.getpid():
            request = f'{{"type":"execute","stmt":{_ROLLBACK.bind(())}}},{_ASK_STATE}'
            with self._ending_if_interrupted():
                for node in cluster_of(self._address).attempts(self._address, _ROLLBACK_SECONDS):
                    try:
                        self._adopt(self._send(node, request, self._headers))
                        break
                    except Failure as failure:
                        if failure.code not in _UNANSWERED:
                            break
        if self.in_transaction:
            self._baton, self._lost, self.in_transaction = self._baton_before, None, False
            self._last_node = None

    def _busy_timeout(self, value: str | None) -> Result:
        """The nodes ignore this pragma, because each request tells them how long to wait."""
        if value is not None:
            number = re.match(r"\+?(\d{1,9})(?!\d)", value)
            self._lock_ms = int(number[1]) if number else 0
        row = [{"type": "integer", "value": self._lock_ms}]
        return Result([{"name": "timeout", "decltype": None}], [row])

    def _unwinds(self, keyword: str) -> bool:
        """Whether a savepoint's block ends after an interruption, which its error would replace."""
        is_interrupted = getattr(self._lost, "code", None) == errors.INTERRUPTED
        return (
            is_interrupted
            and keyword in ("ROLLBACK TO", "RELEASE")
            and not self._may_commit(keyword)
        )

    def _may_commit(self, keyword: str) -> bool:
        return keyword in _COMMITS or (keyword == "RELEASE" and self._began_with_savepoint)

    @contextlib.contextmanager
    def _ending_if_interrupted(self, *, may_commit: bool = False) -> Iterator[None]:
        """After a signal's exception or `stop`, the write lock must not stay."""
        try:
            yield
        except sqlite3.Error:
            raise
        except BaseException:
            if self.in_transaction:
                self._lost = _INTERRUPTION.error(OutcomeUnknown if may_commit else None)
            if self._last_node is not None:
                self._discard(self._last_node, self._baton)
            raise

    def _run_outside(self, request: str, *, is_harmless: bool, begins: bool = False) -> _Reply:
        # Its first statements may have committed, so only the same key can repeat it.
        is_script = begins and not is_harmless

        def attempt(node: Node, headers: Mapping[str, str]) -> _Reply:
            requests = f"{request},{_ASK_STATE}" if begins else request
            reply = self._send(node, requests, headers, begins=begins)
            failure = reply.failure
            if failure and (
                failure.is_unknown or (not is_script and _has_ended_transaction(failure))
            ):
                if reply.in_transaction:
                    self._discard(node, reply.baton)
                raise failure
            self._adopt(reply)
            return reply

        patience = self._patience if begins or not is_harmless else None
        with self._ending_if_interrupted():
            try:
                reply = on_any_node(
                    self._address, attempt, is_harmless=is_harmless, key_patience=patience
                )
            except Failure as failure:
                self._last_node = None
                is_lost = begins and is_harmless and failure.code == "SQLITE_BUSY"
                kind = TransactionLost if is_lost else None
                raise _as_in_sqlite3(failure).error(kind) from failure.__cause__
        if reply.failure is not None:
            raise _as_in_sqlite3(reply.failure).error()
        return reply

    def _run_inside(self, request: str, keyword: str) -> _Reply:
        if self._pid != os.getpid():
            message = "The transaction belongs to the process before the fork"
            self._lost = Failure(errors.REFUSED, message).error(TransactionLost)
        if self._lost is None:
            may_commit = self._may_commit(keyword)
            with self._ending_if_interrupted(may_commit=may_commit):
                outcome = self._send_inside(f"{request},{_ASK_STATE}", may_commit=may_commit)
                if isinstance(outcome, _Reply):
                    self._adopt(outcome)
                    if outcome.failure is not None:
                        raise outcome.failure.error()
                    return outcome
                self._lost = outcome
        error = copy.copy(self._lost)
        if keyword in _COMMITS:
            self.rollback()
            self._failed_commit = copy.copy(error)
        raise error

    def _send_inside(self, request: str, *, may_commit: bool) -> _Reply | sqlite3.Error:
        """Returns an error if the transaction is over."""
        doubt: Failure | None = None
        for node in cluster_of(self._address).attempts(
            self._address, self._address.connect_timeout
        ):
            try:
                # Inside a transaction, a key only tells that this is not the first attempt.
                key = {"Idempotency-Key": self._transaction_id} if doubt else {}
                reply = self._send(node, request, {**self._headers, **key}, is_brief=not doubt)
            except Failure as raised:
                failure = raised
                doubt = doubt or (failure if failure.is_unknown else None)
                if failure.code in _UNANSWERED:
                    continue
                doubt = None if failure.code == "SQLITE_BUSY" else doubt
                self._discard(node, self._baton)
                break
            if reply.failure is None or not _has_ended_transaction(reply.failure):
                return reply
            # This is the outcome of all attempts.
            failure = reply.failure
            doubt = failure if failure.is_unknown else None
            if reply.in_transaction:
                self._discard(node, reply.baton)
            break
        if doubt and may_commit:
            return doubt.error(OutcomeUnknown)
        may_succeed = failure.is_transient or failure.code in ("SQLITE_BUSY", "STREAM_EXPIRED")
        return failure.error(TransactionLost if may_succeed else None)

    def _discard(self, node: Node, baton: str | None) -> None:
        """Frees the write lock early. If that fails, the node's idle timeout does."""
        abandons = f'"transaction_id":"{self._transaction_id}","abandons":true'
        body = _body_of(baton, f'{abandons},"requests":[{{"type":"close"}}]')
        with contextlib.suppress(Failure):
            node.call("POST", f"{self._address.path}/v3/pipeline", body, self._headers, Patience(1))

    @property
    def _patience(self) -> Patience:
        return Patience(self._address.response_seconds(self._lock_ms / 1000), self.stop)

    def _send(
        self,
        node: Node,
        requests: str,
        headers: Mapping[str, str],
        *,
        begins: bool = False,
        is_brief: bool = False,
    ) -> _Reply:
        """With `is_brief`, only the node that holds the transaction can run the requests."""
        self._failed_commit = None
        members = f'"lock_timeout_ms":{self._lock_ms},"requests":[{requests}]'
        if begins:
            self._transaction_id = secrets.token_hex(16)
        if begins or self.in_transaction:
            self._last_node = node
            members = f'"transaction_id":"{self._transaction_id}",{members}'
        head, _, journal = (self._baton or "").partition("~0~")
        is_brief = is_brief and len(journal) > _SENT_JOURNAL_MAX
        if is_brief:
            body = _body_of(f"{head}~{len(journal)}~", f'"keeps_journal":true,{members}')
        else:
            body = _body_of(self._baton, members)
        path = f"{self._address.path}/v3/pipeline"
        content = node.call("POST", path, body, headers, self._patience)
        baton = _with_journal(content["baton"], journal) if is_brief else content["baton"]
        reply = _Reply(baton, False, [], None)
        problems = [each["error"] for each in content["results"] if each["type"] == "error"]
        for response in [each["response"] for each in content["results"] if each["type"] == "ok"]:
            if response["type"] == "execute":
                reply.results = [response["result"]]
            elif response["type"] == "batch":
                reply.results = list(filter(None, response["result"]["step_results"]))
                problems += filter(None, response["result"]["step_errors"])
            elif response["type"] == "get_autocommit":
                reply.in_transaction = not response["is_autocommit"]
        if problems and problems[0]["code"] != "SQL_NO_STATEMENT":
            reply.failure = Failure.of(problems[0])
        return reply

    def _adopt(self, reply: _Reply) -> None:
        if not self.in_transaction:
            self._baton_before, self._pid = self._baton, os.getpid()
        self._baton = reply.baton or self._baton_before
        self.in_transaction = reply.in_transaction
        if not reply.in_transaction:
            self._last_node = None

    def _result_of(self, reply: _Reply) -> Result:
        if not reply.results:
            return Result()
        last = reply.results[-1]
        if last["last_insert_rowid"] is not None:
            self.last_rowid = int(last["last_insert_rowid"])
        changes = int(sum([each["affected_row_count"] for each in reply.results]))
        return Result(last["cols"], last["rows"], changes)

    def _query_inside(self, bound: str) -> Result:
        reply = self._run_inside(f'{{"type":"execute","stmt":{bound[:-1]},"paged":true}}}}', "")
        if not (reply.results and reply.results[0].get("has_more")):
            return self._result_of(reply)

        def pages(page: Any) -> Iterator[list[Any]]:
            yield page["rows"]
            while page.get("has_more"):
                (page,) = self._run_inside('{"type":"next_page"}', "").results
                yield page["rows"]

        entries = entries_of_pages(reply.results[0]["cols"], pages(reply.results[0]))
        return Result(next(entries), entries)

    def _query_large(self, bound: str) -> Result:
        address = self._address
        body = _body_of(self._baton, f'"batch":{{"steps":[{{"stmt":{bound}}}]}}')

        def attempt(node: Node, headers: Mapping[str, str]) -> Any:
            return node.open("POST", f"{address.path}/v3/cursor", body, headers, self._patience)

        try:
            entries = entries_of(*on_any_node(address, attempt, is_harmless=True))
        except Failure as failure:
            raise failure.error() from failure.__cause__
        return Result(next(entries), entries)


def _has_ended_transaction(failure: Failure) -> bool:
    """After an error of SQLite itself, the node's answer tells whether the transaction is open."""
    return failure.is_transient or failure.message.startswith("The transaction was rolled back")


def _as_in_sqlite3(failure: Failure) -> Failure:
    """For a failure that leaves no transaction open. Programs compare this message."""
    return Failure(failure.code, errors.LOCKED) if failure.is_locked else failure


def _with_journal(baton: str | None, journal: str) -> str | None:
    """Completes a baton that has only the new part of its journal."""
    if baton is None or "~" not in baton:
        return baton
    head, start, part = baton.split("~")
    return f"{head}~0~{journal[: int(start)]}{part}"


def _body_of(baton: str | None, members: str) -> bytes:
    return f'{{"baton":{json.dumps(baton)},{members}}}'.encode()
