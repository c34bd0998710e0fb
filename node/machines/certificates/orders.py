"""Gets, stores and renews the certificate for one host. Its key stays on this machine."""

from __future__ import annotations

import logging
from collections.abc import Awaitable, Callable, Mapping
from contextlib import AbstractAsyncContextManager, suppress
from dataclasses import asdict, replace
from functools import partial
from importlib import import_module
from pathlib import Path
from typing import Any

import msgspec
import trio
from cryptography.hazmat.primitives.serialization import load_pem_private_key

from mesh.base.clock import read_clock, rfc3339
from mesh.base.errors import MeshError, OurFault, Refused
from node.base.storage.state_file import StateFile
from node.base.supervisor import require_own_files
from node.base.system.files import read_plain
from node.machines.certificates.certificate import FILE_BYTES_MAX, Certificate, claims_untrusted, load_certificate
from node.machines.certificates.renewal import ADVICE_MS, MINUTE_MS, Attempts, Subject, renewal_ms
from query.server.address import replace_file

LOOK_S = 60.0
"""Longest time between two looks at the clock, which jumps after a sleep."""
REQUEST_BYTES_MAX = 8_192
REQUEST_S = 10.0
"""Size and time within which the authority's request for a challenge must arrive."""

Answer = Callable[[trio.SocketStream, str], Awaitable[None]]
"""Serves one connection, given the IP address from which it comes."""
ChallengePort = Callable[[Answer], AbstractAsyncContextManager[object]]
"""Keeps the host's port 80 open for the time of a block, and has each connection answered."""

_log = logging.getLogger(__name__)


async def answer_challenge(answers: Mapping[bytes, bytes], stream: trio.abc.Stream, _: str) -> None:
    """Answer one HTTP request; nothing but a challenge is ever served without TLS."""
    with trio.move_on_after(REQUEST_S), suppress(trio.BrokenResourceError):
        head = b""
        while b"\r\n\r\n" not in head:
            if len(head) > REQUEST_BYTES_MAX or not (piece := await stream.receive_some(REQUEST_BYTES_MAX)):
                return
            head += piece
        body = answers.get(head.removeprefix(b"GET ").partition(b" ")[0], b"")
        status = b"200 OK" if body else b"404 Not Found"
        await stream.send_all(
            b"HTTP/1.1 %s\r\ncontent-length: %d\r\nconnection: close\r\n\r\n%s" % (status, len(body), body)
        )


async def _import_client() -> Any:
    require_own_files()
    try:
        return await trio.to_thread.run_sync(import_module, "node.machines.certificates.acme_client")
    except ImportError as error:
        raise OurFault(
            f"the library for certificates cannot be loaded: {error}",
            hint="install HiveMesh again; see: hivemesh help install",
        ) from None


class Certificates:
    """The certificate in a file, and the account beside it. Making it blocks.

    Attributes:
        current: The stored certificate, which may have expired.
        fault: Why the last order failed.
    """

    def __init__(self, file: Path) -> None:
        self._file, self._account_file = file, file.with_name("account.pem")
        self._attempts = StateFile(
            str(file.with_name("orders.json")), Attempts(), lambda fields: msgspec.convert(fields, Attempts), asdict
        )
        self._advised_ms: int | None = None
        self._advice_due_ms = 0
        self.fault: MeshError | None = None
        self.current: Certificate | None = None
        with suppress(Refused):
            self.current = load_certificate(str(self._file), "")

    def attempts(self, subject: Subject) -> Attempts:
        """Return the state of the orders for a subject."""
        stored = self._attempts.state
        is_same = (stored.authority, stored.host) == (subject.authority, subject.host)
        return stored if is_same else Attempts(subject.authority, subject.host)

    def until_ms(self, subject: Subject) -> int:
        """Return when a subject's certificate expires; 0 if there is none."""
        return self.current.claims.until_ms if self.current and subject.host in self.current.claims.names else 0

    def due_ms(self, subject: Subject) -> int:
        """Return when a subject needs a new certificate."""
        if self.current is None or not self.until_ms(subject):
            return 0
        return renewal_ms(self.current.claims.from_ms, self.current.claims.until_ms, self._advised_ms)

    async def read_advice(self, subject: Subject) -> None:
        """Ask the authority when to renew, if that is due; it advises an early time before it revokes."""
        now_ms = read_clock().wall_ms
        if now_ms < max(self._advice_due_ms, self.attempts(subject).blocked_ms) or now_ms >= self.due_ms(subject):
            return
        client = (await _import_client()).AcmeClient(subject.authority)
        try:
            chain = read_plain(self._file, FILE_BYTES_MAX) or b""
            self._advised_ms = await trio.to_thread.run_sync(client.advised_ms, chain, abandon_on_cancel=True)
        except Refused as error:
            _log.info("no advice on renewal: %s", error.message)
        self._advice_due_ms = now_ms + max(client.wait_ms or ADVICE_MS, MINUTE_MS)

    async def renew_if_due(self, subject: Subject, open_port: ChallengePort) -> float:
        """Renew by the authority's advice and the pauses; returns the seconds until the next look."""
        try:
            await self.read_advice(subject)
            attempts = self.attempts(subject)
            left_ms = max(self.due_ms(subject), attempts.retry_ms, attempts.blocked_ms) - read_clock().wall_ms
            if left_ms > 0:
                return min(left_ms / 1000, LOOK_S)
            await self.order(subject, open_port)
        except MeshError as error:
            self.fault = error
            return LOOK_S
        return 0

    async def order(self, subject: Subject, open_port: ChallengePort) -> None:
        """Get a new certificate; the old one stays after an error. The caller makes one order at a time.

        Raises:
            Refused, Unreachable, OurFault: The port, the authority or the disk failed.
        """
        attempts = self.attempts(subject)
        if read_clock().wall_ms < attempts.blocked_ms:
            raise _blocked(attempts)
        module = await _import_client()
        client = module.AcmeClient(subject.authority)
        account = await trio.to_thread.run_sync(self._keep_account, module.new_key())
        # The port comes first, so that its fault does not count against the authority's limits.
        async with open_port(partial(answer_challenge, client.answers)):
            await self._attempts.save(attempts := attempts.begun(read_clock().wall_ms))
            try:
                pem = await trio.to_thread.run_sync(client.order, account, subject.host, abandon_on_cancel=True)
                claims = claims_untrusted(pem)
                claims.host(subject.host)
            except Refused as error:
                blocked_ms = read_clock().wall_ms + client.wait_ms if client.wait_ms else 0
                await self._attempts.save(attempts := replace(attempts, error=error.message, blocked_ms=blocked_ms))
                if client.wait_ms >= MINUTE_MS:
                    raise _blocked(attempts) from None
                raise
        with trio.CancelScope(shield=True):
            await trio.to_thread.run_sync(replace_file, self._file, pem)
            self.current = await trio.to_thread.run_sync(load_certificate, str(self._file), "")
            now_ms = read_clock().wall_ms
            self.fault = None
            self._advised_ms, self._advice_due_ms = None, now_ms + ADVICE_MS
            await self._attempts.save(attempts.succeeded(now_ms, claims.until_ms - claims.from_ms))

    def _keep_account(self, new_key: bytes) -> bytes:
        key = read_plain(self._account_file, FILE_BYTES_MAX) or b""
        try:
            load_pem_private_key(key, None)
        except (ValueError, TypeError):
            replace_file(self._account_file, key := new_key)
        return key


def _blocked(attempts: Attempts) -> Refused:
    hint = f"it wants no request before {rfc3339(attempts.blocked_ms)}"
    return Refused(attempts.error, reason="certificate", hint=hint)
