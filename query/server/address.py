"""Public address of the outsiders' server, which it records at its start so that ``share add --outsider`` can print
working commands, and the lock that tells whether a server is running.
"""

from __future__ import annotations

import fcntl
import json
import os
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path
from typing import NamedTuple

from mesh.base.db import replace_private
from mesh.base.errors import write_fault

FOLDER = "serve"
"""Folder for the address, the lock and the self-signed certificate, beside the grants database."""
FORMER_MAX = 32
"""Former addresses that are remembered; the oldest is dropped."""


class FormerAddress(NamedTuple):
    """An address that links had until the server started with another."""

    url: str
    until_ms: int


class PublicAddress(NamedTuple):
    """The address at which outsiders reach the server; all but ``url`` are None unless its certificate is self-signed.

    Attributes:
        url: Scheme, host and port, without a final slash.
        fingerprint: SHA-256 of the certificate in hex, as a browser shows it.
        pin: Hash of the public key, as curl's ``--pinnedpubkey`` takes it.
        certificate: Path of the certificate's PEM file.
    """

    url: str
    fingerprint: str | None = None
    pin: str | None = None
    certificate: str | None = None

    def page(self, project: str) -> str:
        """Return the link to a project's page; the fingerprint is in the fragment, which browsers do not send."""
        return f"{self.url}/p/{project}" + (f"#sha256={self.fingerprint}" if self.fingerprint else "")


def with_token(page: str, token: str) -> str:
    """Return a link that signs in; the page's script takes the token out of the fragment, and of the tab's history."""
    return f"{page}{'&' if '#' in page else '#'}token={token}"


def read_address(data_dir: Path) -> PublicAddress | None:
    """Read the address of the server that started last; None if there was none, or the record is damaged."""
    try:
        stored = json.loads((data_dir / FOLDER / "address.json").read_bytes())
        address = PublicAddress(*(stored[name] for name in PublicAddress._fields))
    except (OSError, ValueError, TypeError, KeyError, RecursionError):
        return None
    return address if address.url and all(value is None or isinstance(value, str) for value in address) else None


def read_former(data_dir: Path) -> list[FormerAddress]:
    """Read the server's former addresses, the oldest first."""
    try:
        stored = json.loads((data_dir / FOLDER / "address.json").read_bytes())
        return [FormerAddress(str(url), int(until_ms)) for url, until_ms in stored["former"]]
    except (OSError, ValueError, TypeError, KeyError, RecursionError, OverflowError):
        return []


def write_address(data_dir: Path, address: PublicAddress) -> None:
    """Record the address, and remember the one that it replaces; errors are those of :func:`replace_file`."""
    former = read_former(data_dir)
    if (last := read_address(data_dir)) and last.url != address.url:
        former.append(FormerAddress(last.url, int(1000 * time.time())))
    record = address._asdict() | {"former": former[-FORMER_MAX:]}
    replace_file(data_dir / FOLDER / "address.json", json.dumps(record).encode())


@contextmanager
def mark_served(data_dir: Path) -> Iterator[None]:
    """Hold the lock that all running servers share; the system releases it also after a kill."""
    with ExitStack() as stack:
        with suppress(OSError):  # Only a warning depends on the lock, so a server also runs without it.
            (data_dir / FOLDER).mkdir(mode=0o700, exist_ok=True)
            lock = os.open(data_dir / FOLDER / "lock", os.O_CREAT | os.O_RDONLY, 0o600)
            stack.callback(os.close, lock)
            fcntl.flock(lock, fcntl.LOCK_SH)
        yield


def is_served(data_dir: Path) -> bool:
    """Return whether a server is running, whoever started it."""
    try:
        with (data_dir / FOLDER / "lock").open("r+b") as lock:
            fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
    except OSError as error:
        return isinstance(error, BlockingIOError)
    return False


def replace_file(path: Path, content: bytes) -> None:
    """Write a file of FOLDER atomically, readable only by its owner.

    Raises:
        OurFault: It cannot be written.
    """
    try:
        path.parent.mkdir(mode=0o700, exist_ok=True)
        replace_private(path, [content])
    except OSError as error:
        raise write_fault(path, error) from error
