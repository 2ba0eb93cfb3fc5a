"""A socket for `http.client` that checks its node's health whenever it has to wait.

A frozen node or a cut link would otherwise look like a long statement.
"""

import io
import socket
import threading
import time
from collections.abc import Callable
from dataclasses import dataclass
from typing import Any

from .signals import raise_if_from_signal

CHECK_INTERVAL_SECONDS = 2.0
STOP_POLL_SECONDS = 0.05


@dataclass(frozen=True)
class Patience:
    seconds: float
    """How long a healthy node may take to accept or to send the next byte."""
    stop: threading.Event | None = None
    """Another thread sets it to end the request with `Stopped`."""


class Overdue(Exception):
    """The seconds of a `Patience` have passed."""


class Stopped(Exception):
    """See `Patience.stop`."""


class WatchedSocket:
    patience: Patience
    """That of the current request."""

    def __init__(self, sock: socket.socket, is_node_silent: Callable[[], bool]) -> None:
        sock.settimeout(STOP_POLL_SECONDS)
        self.plain = sock
        self._is_node_silent = is_node_silent

    def sendall(self, content: bytes) -> None:
        rest = memoryview(content)
        while rest:
            rest = rest[self.transfer(self.plain.send, rest) :]

    def makefile(self, _mode: str) -> io.BufferedReader:
        return io.BufferedReader(_Reader(self))

    def close(self) -> None:
        self.plain.close()

    def transfer(self, operation: Callable[[Any], int], buffer: Any) -> int:
        """Repeats the operation itself, because a TLS socket can be readable and have no data."""
        started = checked = time.monotonic()
        is_silent = False
        while not (self.patience.stop and self.patience.stop.is_set()):
            try:
                return operation(buffer)
            except TimeoutError as error:
                raise_if_from_signal(error)
                # The kernel's own timeout of a connection has an errno.
                if error.errno is not None:
                    raise
            if is_silent:
                raise ConnectionError("the node does not answer health checks")
            if time.monotonic() - started >= self.patience.seconds:
                raise Overdue
            if time.monotonic() - checked >= CHECK_INTERVAL_SECONDS:
                is_silent, checked = self._is_node_silent(), time.monotonic()
        raise Stopped


class _Reader(io.RawIOBase):
    def __init__(self, watched: WatchedSocket) -> None:
        self._watched = watched
        # After `Connection: close`, http.client closes the socket before it reads the body.
        self._keeps_open = watched.plain.makefile("rb", buffering=0)

    def readable(self) -> bool:
        return True

    def readinto(self, buffer: Any) -> int:
        return self._watched.transfer(self._watched.plain.recv_into, buffer)

    def close(self) -> None:
        self._keeps_open.close()
        super().close()
