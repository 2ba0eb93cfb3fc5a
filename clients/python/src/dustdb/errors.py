"""The failures that a node or the network reports, and the exceptions that programs get."""

import re
import sqlite3
from collections.abc import Mapping
from typing import Any


class TransactionLost(sqlite3.OperationalError):
    """The transaction has had no effect. Roll it back, and run all of it again."""


class OutcomeUnknown(sqlite3.OperationalError):
    """The write or the commit may have taken effect. Check that before you repeat it."""


# The codes for failures that no node has reported.
UNREACHABLE = "UNREACHABLE"
BAD_CERTIFICATE = "BAD_CERTIFICATE"
RESPONSE_LOST = "RESPONSE_LOST"
RESPONSE_TIMEOUT = "RESPONSE_TIMEOUT"
REFUSED = "REFUSED"
INTERRUPTED = "INTERRUPTED"

_UNKNOWN = {RESPONSE_LOST, RESPONSE_TIMEOUT, "OUTCOME_UNKNOWN", "RESULT_LOST"}

_TRANSIENT = {
    UNREACHABLE,
    BAD_CERTIFICATE,
    RESPONSE_LOST,
    "NOT_LEADER",
    "NOT_READY",
    "OUTCOME_UNKNOWN",
    "OVERLOADED",
    "QUARANTINED",
    "SESSION_REFUSED",
    "SQLITE_BUSY",
    "STREAM_UNREACHABLE",
}

_CLASSES: dict[str, type[sqlite3.Error]] = {
    "ARGS_INVALID": sqlite3.ProgrammingError,
    "SQL_MANY_STATEMENTS": sqlite3.ProgrammingError,
    "SQLITE_AUTH": sqlite3.DatabaseError,
    "SQLITE_CONSTRAINT": sqlite3.IntegrityError,
    "SQLITE_CORRUPT": sqlite3.DatabaseError,
    "SQLITE_MISMATCH": sqlite3.IntegrityError,
    "SQLITE_MISUSE": sqlite3.InterfaceError,
    "SQLITE_RANGE": sqlite3.InterfaceError,
    "SQLITE_TOOBIG": sqlite3.DataError,
}

# SQLite's nearest codes for those that are not its own. For all others it is SQLITE_ERROR.
_SQLITE_NAMES = {
    UNREACHABLE: "SQLITE_CANTOPEN",
    INTERRUPTED: "SQLITE_INTERRUPT",
    "DISK_FULL": "SQLITE_FULL",
    "TOO_LARGE": "SQLITE_TOOBIG",
    **dict.fromkeys(_UNKNOWN, "SQLITE_IOERR"),
}

_CONSTRAINT_NAMES: dict[float, str] = {
    number: name for name, number in vars(sqlite3).items() if name.startswith("SQLITE_CONSTRAINT_")
}

# An error that ends a transaction or fails its commit comes without the extended code.
_CONSTRAINT = re.compile(r"(FOREIGN KEY|NOT NULL|CHECK) constraint failed")

LOCKED = "database is locked"

_PREFIX = re.compile(r"^(?:SQLite error|SQL input error|SQL string could not be parsed): ")


class Failure(Exception):
    """The failure of one attempt. Programs get its `error()` instead."""

    def __init__(self, code: str, message: str, extended_code: float | None = None) -> None:
        super().__init__(code, message)
        self._extended_code = extended_code
        self.code = code
        self.message = _PREFIX.sub("", message)

    @staticmethod
    def of(error: Mapping[str, Any]) -> Failure:
        """From Hrana's JSON."""
        return Failure(error["code"], error["message"], error.get("extended_code"))

    @property
    def is_locked(self) -> bool:
        """Whether the wait for the write lock was in vain."""
        return self.code == "SQLITE_BUSY" and LOCKED in self.message

    @property
    def is_unknown(self) -> bool:
        """Whether the request may have had an effect."""
        return self.code in _UNKNOWN

    @property
    def is_transient(self) -> bool:
        """Whether another attempt may do better. A wait for the write lock was long enough."""
        return self.code in _TRANSIENT and not self.is_locked

    def error(self, kind: type[sqlite3.Error] | None = None) -> sqlite3.Error:
        """The exception for the program. Its attribute `code` has the failure's code."""
        kind = kind or _CLASSES.get(self.code, sqlite3.OperationalError)
        prefix = "The write may or may not have taken effect: " if kind is OutcomeUnknown else ""
        error = kind(prefix + self.message)
        error.__dict__["code"] = self.code
        name = "SQLITE_BUSY" if kind is TransactionLost else self._sqlite_name()
        if kind is not sqlite3.ProgrammingError:
            number = int(getattr(sqlite3, name, self._extended_code or 0))
            error.__dict__.update(sqlite_errorname=name, sqlite_errorcode=number)
        return error

    def _sqlite_name(self) -> str:
        if self._extended_code and self.code == "SQLITE_CONSTRAINT":
            # sqlite3 has this name for a code that it does not know.
            return _CONSTRAINT_NAMES.get(self._extended_code, "unknown")
        if self.code == "SQLITE_CONSTRAINT" and (kind := _CONSTRAINT.match(self.message)):
            return f"SQLITE_CONSTRAINT_{kind[1].replace(' ', '')}"
        is_sqlites = hasattr(sqlite3, self.code)
        return self.code if is_sqlites else _SQLITE_NAMES.get(self.code, "SQLITE_ERROR")


def sql_error(message: str) -> sqlite3.Error:
    """An error that SQLite would report as SQLITE_ERROR, with the code that a node gives those."""
    return Failure("SQLITE_UNKNOWN", message).error()
