"""Reads an entry of Django's DATABASES."""

import re
import sqlite3
from collections.abc import Mapping
from typing import Any

from django.core.exceptions import ImproperlyConfigured

from ..address import Address, read_address

_ADDRESS_OPTIONS = (
    "ca",
    "token",
    "keep_order",
    "timeout",
    "response_timeout",
    "connect_timeout",
    "builtin_functions",
)
_OPTIONS = (*_ADDRESS_OPTIONS, "transaction_mode", "init_command")

_WITHOUT_PORT = re.compile(r"((?:\w+://)?(?:\[[^\]]*\]|[^:/]+))/?")


def address_of(settings: Mapping[str, Any]) -> Address:
    options = settings.get("OPTIONS", {})
    if unknown := set(options) - set(_OPTIONS):
        known = ", ".join(_OPTIONS)
        raise ImproperlyConfigured(f"Dust has no option {min(unknown)!r}. It has {known}.")
    name = str(settings.get("NAME") or "")
    if re.search(r"[./\\:]", name):
        raise ImproperlyConfigured(
            f"NAME must be a database of the cluster, or empty, and not the file {name!r}. "
            "Load a file with: dust restore FILE"
        )
    hosts = settings.get("HOST") or "localhost"
    if "/d/" in str(hosts):
        raise ImproperlyConfigured(
            "Give the database in NAME, which tests replace, and not in HOST."
        )
    hosts = hosts.split(",") if isinstance(hosts, str) else hosts
    try:
        return read_address(
            [_with_port(host.strip(), settings.get("PORT")) for host in hosts],
            database=name,
            user=settings.get("USER"),
            password=settings.get("PASSWORD"),
            **{option: options[option] for option in _ADDRESS_OPTIONS if option in options},
        )
    except sqlite3.ProgrammingError as error:
        raise ImproperlyConfigured(str(error)) from error


def _with_port(host: str, port: object) -> str:
    bare = _WITHOUT_PORT.fullmatch(host)
    return f"{bare[1]}:{port}" if bare and port else host
