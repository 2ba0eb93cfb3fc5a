"""Reads a large result in constant memory: from Hrana's cursor route, or a transaction's pages."""

import contextlib
import http.client
import marshal
import os
import queue
import socket
import tempfile
import threading
from collections.abc import Generator, Iterable, Iterator
from typing import Any

from .errors import RESPONSE_LOST, Failure, sql_error
from .node import NETWORK_ERRORS, socket_of
from .values import read_json
from .watched_socket import Overdue, Stopped

CHUNK_BYTES = 256 * 1024
CHUNKS_AHEAD_MAX = 4096


def entries_of(
    connection: http.client.HTTPConnection, response: http.client.HTTPResponse
) -> Generator[Any]:
    """Yields the columns of one query, and then its rows. Closing it cancels the query."""
    with contextlib.closing(_Spool(connection, response)) as spool:
        for entry in _lines_of(spool):
            match entry.get("type"):
                case "row":
                    yield entry["row"]
                case "step_begin":
                    yield entry["cols"]
                case "step_end":
                    return
                case "step_error" | "error":
                    raise Failure.of(entry["error"]).error()
    raise Failure(RESPONSE_LOST, "The result was cut off: the node has ended the response").error()


def entries_of_pages(columns: Any, pages: Iterable[list[Any]]) -> Generator[Any]:
    """Like `entries_of`. It stores all pages first, so that their transaction can go on."""
    with tempfile.TemporaryFile() as file:
        sizes = [file.write(marshal.dumps(rows)) for rows in pages]
        file.seek(0)
        yield columns
        for size in sizes:
            yield from marshal.loads(file.read(size))


def _lines_of(spool: _Spool) -> Iterator[Any]:
    pending: list[bytes] = []
    while chunk := spool.read():
        lines, newline, rest = chunk.rpartition(b"\n")
        if newline:
            array = b"".join([b"[", *pending, lines.replace(b"\n", b","), b"]"])
            yield from read_json(array.decode())
            pending.clear()
        pending.append(rest)


class _Spool:
    """Copies a response to a temporary file, ahead of the program.

    A node cuts off a client that reads nothing for 30 seconds, and a program may need longer for
    the rows that it has.
    """

    def __init__(
        self, connection: http.client.HTTPConnection, response: http.client.HTTPResponse
    ) -> None:
        self._pid = os.getpid()
        self._socket = socket_of(connection).plain if connection.sock else None
        self._file = tempfile.TemporaryFile()  # noqa: SIM115
        self._lock = threading.Lock()
        self._chunks: queue.SimpleQueue[tuple[int, int] | Exception] = queue.SimpleQueue()
        self._closed = threading.Event()
        threading.Thread(target=self._fill, args=[connection, response], daemon=True).start()

    def read(self) -> bytes:
        """Returns no bytes at the end."""
        if os.getpid() != self._pid:
            raise sql_error("The result belongs to the process before the fork")
        chunk = self._chunks.get()
        if isinstance(chunk, Exception):
            raise Failure(RESPONSE_LOST, f"The result was cut off: {chunk!r}").error() from chunk
        with self._lock:
            self._file.seek(chunk[0])
            return self._file.read(chunk[1])

    def close(self) -> None:
        if os.getpid() != self._pid:
            return
        self._closed.set()
        if self._socket is not None:
            # The thread has closed the socket if it has read the whole response.
            with contextlib.suppress(OSError):
                socket.socket.shutdown(self._socket, socket.SHUT_RDWR)
        with self._lock:
            self._file.close()

    def _fill(
        self, connection: http.client.HTTPConnection, response: http.client.HTTPResponse
    ) -> None:
        try:
            while not self._closed.is_set():
                if self._chunks.qsize() >= CHUNKS_AHEAD_MAX:
                    self._closed.wait(0.1)
                    continue
                chunk = response.read(CHUNK_BYTES)
                with self._lock:
                    self._chunks.put((self._file.seek(0, os.SEEK_END), self._file.write(chunk)))
                if not chunk:
                    return
        except (*NETWORK_ERRORS, Overdue, Stopped, ValueError) as error:
            self._chunks.put(error)
        finally:
            response.close()
            connection.close()
