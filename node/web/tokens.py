"""Bearer tokens of the HTTP interface, their rights, and the single-use codes that a page exchanges for one.

Only hashes are stored. Tokens of pages and the token in ``run/api.token`` end with the process, so a program that takes
the port while the node is down gains nothing by them. The others are stored in a file that names the change time of a
second, empty file. No copy keeps that time, so a token that was revoked does not come back with an older copy of the
home.
"""

from __future__ import annotations

import hashlib
import hmac
import json
import logging
import math
import os
import secrets
from collections.abc import Awaitable, Callable, Collection, Mapping
from contextlib import suppress
from dataclasses import astuple, dataclass, field, replace
from pathlib import Path

import trio

from mesh.base.clock import Now, rfc3339
from mesh.base.errors import Refused, Usage, write_fault
from mesh.base.recent import put_newest
from node.base.storage.restore_mark import ACCEPT_HINT
from node.base.system.disk import replace_file, sync_path
from node.base.system.files import read_plain
from node.base.wakeup import Wakeup

RIGHTS: Mapping[str, frozenset[str]] = {
    "page": frozenset({"read", "metrics", "work", "say", "answer", "always", "teach", "terminal", "manage", "start"}),
    "script": frozenset({"read", "metrics", "work"}),
    "read": frozenset({"read", "metrics"}),
    "device": frozenset({"read", "answer"}),
    "watch": frozenset({"watch"}),
}
"""Rights by the kind of token."""
ALLOW_ASKED = "allow_asked"
"""The right of a device behind a relay to allow the calls about which only its user's own ``ask`` rules ask."""
START = "start"
"""The right to start an agent in a recent project, and to continue a session."""
SPEND = "spend"
"""The right of a device to allow the further amount that a reached limit of its user proposes."""
EDITS = "edits"
"""The right of a device to let an agent edit files without further prompts, for one session."""
FULL = "full"
"""Full control of the agents: the device's replies are the user's prompts, and it answers the agents' own dialogs. It
is never in effect through a relay.
"""
CHOOSE = "choose"
"""The right of a device to pick a choice of an agent's own question, to wait for a quota, and to end its own pause."""
PART_OF_FULL = frozenset({"say", "manage", START, EDITS, CHOOSE})
"""Rights that come with ``FULL``. Together they are less than it."""
CONSENTS = ("say", "manage", ALLOW_ASKED, START, SPEND, EDITS, FULL, CHOOSE)
"""Rights that a device has only if a person gave them to it, each by the option of the same name."""
PERSONS_RIGHTS = frozenset({"say", "answer", "always", "teach", "terminal", "manage", START, FULL, CHOOSE})
"""Rights that speak for the user; they are not in effect on a connection that others can read."""
DIRECT, ON_LAN, VIA_RELAY = "", "lan", "relay"
"""The ways by which a device connects, each the ``subject`` of its token; the first is a VPN or an own certificate."""
ORDINARY_ONLY = "ordinary_only"
"""Stands among the rights of a device that a relay could impersonate: it cannot allow what the gate asks about,
except by ``ALLOW_ASKED``.
"""
TOKENS_MAX = 128
"""Tokens of one kind; a further page replaces the oldest, and a further one of another kind is refused."""
CODES_MAX = 64
"""Codes that wait to be used; a further one replaces the oldest."""
HANDOVER_S = 600.0
"""Seconds in which an installed page can use the code that hands it the login of the phone's browser."""
HANDOVERS_MAX = 4
"""Such codes of one device; a further one replaces the oldest."""
NAME_CHARS_MAX = 64
"""Characters of a token's name; a longer one is a usage error."""
FILE_BYTES_MAX = 1 << 20
"""Bytes of the file of tokens; a larger one counts as empty."""
LOOK_S = 10.0
"""Longest time between two looks at the clock for a token in use, which may jump, as after a sleep."""

_log = logging.getLogger(__name__)


@dataclass(frozen=True, slots=True)
class Ticket:
    """Description of a token to make.

    Attributes:
        life_s: Seconds for which it is valid; None for no limit.
        subject: The only thing that it gives access to, such as a session; its routes decide the form.
        consents: The rights of ``CONSENTS`` that a device gets.
        secret: That of a token which exists. A code then hands this token over, and none is made.
        replaces: Id of a token that is revoked by the same write that stores the new one.
    """

    kind: str
    name: str
    life_s: float | None = None
    subject: str = ""
    consents: frozenset[str] = frozenset()
    secret: str = field(default="", repr=False)
    replaces: str = ""


@dataclass(frozen=True, slots=True)
class Token:
    """A token without its secret.

    Attributes:
        digest: SHA-256 of the secret, hexadecimal.
        stored: It outlasts the node's process.
        consents: As in :class:`Ticket`; the token stays the same one when this changes.
    """

    id: str
    digest: str
    kind: str
    name: str
    subject: str
    created_ms: int
    expires_ms: int | None
    stored: bool = True
    consents: frozenset[str] = field(default=frozenset(), compare=False)

    @property
    def rights(self) -> frozenset[str]:
        """The rights of its kind, and those that a person has added to a device."""
        if self.kind != "device":
            return RIGHTS[self.kind]
        rights = RIGHTS["device"] | self.consents
        if self.subject == VIA_RELAY:
            return (rights - {FULL}) | {ORDINARY_ONLY}
        if FULL in rights:
            return rights | PART_OF_FULL
        return rights

    def json(self) -> dict[str, object]:
        """Convert the token to the JSON object that scripts rely on."""
        times = {"created_at": rfc3339(self.created_ms), "expires_at": rfc3339(self.expires_ms)}
        return {
            "id": self.id,
            "kind": self.kind,
            "name": self.name,
            "rights": sorted(self.rights),
            "subject": self.subject or None,
            **times,
        }


def _digest(secret: str) -> str:
    return hashlib.sha256(secret.encode(errors="surrogatepass")).hexdigest()


def _sign(token: Token, text: str) -> str:
    return hmac.digest(token.digest.encode(errors="surrogatepass"), text.encode(errors="surrogatepass"), "sha256").hex()


def parse_tokens_untrusted(data: bytes) -> tuple[str, int, list[Token]]:
    """Parse the file of tokens into the name of its anchor, the anchor's change time and the tokens; an invalid file
    has none.
    """
    try:
        found = json.loads(data)
        tokens = [
            Token(
                str(id_),
                str(digest),
                str(kind),
                str(name),
                str(subject),
                int(created_ms),
                None if expires_ms is None else int(expires_ms),
                consents=frozenset(right for right in CONSENTS if id_ in found.get(f"may_{right}", ())),
            )
            for id_, digest, kind, name, subject, created_ms, expires_ms in found["tokens"]
        ]
        return (
            os.path.basename(found["anchor"]),
            int(found["changed_ns"]),
            [token for token in tokens if token.kind in RIGHTS],
        )
    except (ValueError, TypeError, KeyError, OverflowError, RecursionError):
        return "", 0, []


def _read(folder: Path) -> list[Token]:
    anchor, changed_ns, tokens = parse_tokens_untrusted(read_plain(folder / "tokens.json", FILE_BYTES_MAX) or b"")
    with suppress(OSError, ValueError):
        if (folder / anchor).lstat().st_ctime_ns == changed_ns:
            return tokens
    if tokens:
        _log.warning("%d tokens of the HTTP interface are void, because %s is a copy", len(tokens), folder)
    return []


def _write(folder: Path, tokens: Collection[Token]) -> None:
    anchor = folder / f"anchor-{secrets.token_hex(8)}"
    try:
        folder.mkdir(mode=0o700, exist_ok=True)
        anchor.touch(0o600)
        sync_path(anchor)
        content = {
            "anchor": anchor.name,
            "changed_ns": anchor.stat().st_ctime_ns,
            "tokens": [astuple(token)[:7] for token in tokens],
            # Beside the rows, because an older version takes a file with longer rows for empty.
            **{f"may_{right}": [token.id for token in tokens if right in token.consents] for right in CONSENTS},
        }
        replace_file(folder / "tokens.json", json.dumps(content).encode(), durable=True)
        for old in set(folder.glob("anchor-*")) - {anchor}:
            old.unlink()
        sync_path(folder)
        sync_path(folder.parent)
    except OSError as error:
        raise write_fault(f"the tokens in {folder}", error) from None


class TokenStore:
    """The valid tokens and codes of one node.

    Args:
        folder: Holds the stored tokens; it is made with the first.
        clock: Reads the time.
        is_restored: Returns whether the home was restored and has not resumed; stored tokens are not valid then.
        record: Writes an event to the journal.

    Attributes:
        changed: Set and replaced whenever a token is made, changed or revoked.
        after_loss: Awaited once a token is revoked, or has other rights.
    """

    def __init__(
        self, folder: Path, clock: Callable[[], Now], is_restored: Callable[[], bool], record: Callable[..., None]
    ) -> None:
        self.changed = Wakeup()
        self.after_loss: Callable[[], Awaitable[None]] = trio.lowlevel.checkpoint
        self._folder = folder
        self._clock = clock
        self._is_restored = is_restored
        self._record = record
        self._tokens = {token.digest: token for token in _read(folder)}
        self._codes: dict[str, tuple[Ticket, int]] = {}
        self._writing = trio.Lock()
        self._pages_ended = False

    def is_valid(self, token: Token) -> bool:
        """Return whether a token has neither been revoked nor expired."""
        is_void = self._is_restored() if token.stored else token.kind == "page" and self._pages_ended
        return token.digest in self._tokens and self._left_s(token) > 0 and not is_void

    def is_unchanged(self, token: Token) -> bool:
        """Return whether a token is valid, and still has these rights."""
        return self.is_valid(token) and self._tokens[token.digest].consents == token.consents

    def _left_s(self, token: Token) -> float:
        return math.inf if token.expires_ms is None else (token.expires_ms - self._clock().wall_ms) / 1000

    def find_untrusted(self, secret: str) -> Token | None:
        """Return the valid token with a secret."""
        token = self._tokens.get(_digest(secret))
        if token is None or not self.is_valid(token):
            return None
        return token

    def prove_untrusted(self, fingerprint: str, challenge: str) -> str | None:
        """Show that this node knows a valid token, so that its holder can check a listener before it sends the token.

        The fingerprint is the HMAC-SHA-256 of ``fingerprint``, and the proof that of ``proof CHALLENGE``. The key is
        the token's digest, and all three are hexadecimal.
        """
        wanted = _digest(fingerprint)  # The time of a comparison of hashes tells nothing.
        token = next((one for one in self.listed() if _digest(_sign(one, "fingerprint")) == wanted), None)
        return None if token is None else _sign(token, f"proof {challenge}")

    def listed(self, kind: str | None = None) -> list[Token]:
        """List the valid tokens, all or those of one kind, oldest first."""
        return [token for token in self._tokens.values() if kind in (None, token.kind) and self.is_valid(token)]

    async def wait_changed(self, token: Token) -> None:
        """Wait until a token is revoked, expires or gets other rights."""
        while self.is_unchanged(token):
            await self.changed.wait(max(0.0, min(self._left_s(token), LOOK_S)))

    def new_code(self, ticket: Ticket, valid_s: float) -> str:
        """Return a code that can be exchanged for a token once, within ``valid_s``.

        Raises:
            Usage, Refused: As for :meth:`mint`.
        """
        self._check(ticket)
        code = secrets.token_urlsafe(24)
        put_newest(self._codes, _digest(code), (ticket, self._clock().wall_ms + int(1000 * valid_s)), CODES_MAX)
        return code

    def new_handover(self, device: Token, secret: str) -> str:
        """Return a code that can be exchanged once for a device's present token, whose secret stays in memory.

        Raises:
            Refused: As for :meth:`mint`.
        """
        # Earlier codes stay valid, because a page may have been installed with one, and not been opened yet.
        for digest in self._handovers(secret)[: 1 - HANDOVERS_MAX]:
            del self._codes[digest]
        return self.new_code(Ticket(device.kind, device.name, subject=device.subject, secret=secret), HANDOVER_S)

    def _handovers(self, secret: str) -> list[str]:
        return [digest for digest, (ticket, _) in self._codes.items() if ticket.secret == secret]

    def has_code(self, code: str) -> bool:
        """Return whether a code waits to be used."""
        return _digest(code) in self._codes

    def take_code_untrusted(self, code: str) -> Ticket | None:
        """Use up a code; None if it is unknown, used or too old."""
        ticket, until_ms = self._codes.pop(_digest(code), (None, 0))
        if ticket is None or self._clock().wall_ms >= until_ms:
            return None
        for digest in self._handovers(ticket.secret) if ticket.secret else ():
            del self._codes[digest]
        return ticket

    def _check(self, ticket: Ticket) -> None:
        if not 0 < len(ticket.name) <= NAME_CHARS_MAX or not ticket.name.isprintable():
            raise Usage(f"a token's name must have 1 to {NAME_CHARS_MAX} printable characters")
        if ticket.kind != "page" and self._is_restored():
            raise Refused(
                "this home was restored from a backup, and makes no tokens for now", reason="restored", hint=ACCEPT_HINT
            )
        if ticket.kind != "page" and len(self.listed(ticket.kind)) >= TOKENS_MAX:
            raise Refused(
                f"there are already {TOKENS_MAX} tokens of this kind",
                reason="limit",
                hint="revoke some; see: hivemesh dashboard tokens",
            )

    def _make(self, ticket: Ticket, secret: str, *, stored: bool) -> Token:
        now_ms = self._clock().wall_ms
        expires_ms = None if ticket.life_s is None else now_ms + int(1000 * ticket.life_s)
        described = ticket.kind, ticket.name, ticket.subject
        return Token(secrets.token_hex(4), _digest(secret), *described, now_ms, expires_ms, stored, ticket.consents)

    def accept_for_run(self, ticket: Ticket, secret: str) -> None:
        """Accept a secret as a token until the node stops."""
        self._tokens[_digest(secret)] = self._make(ticket, secret, stored=False)

    async def mint(self, ticket: Ticket) -> tuple[str, Token]:
        """Make a token; returns its secret, which is kept nowhere, and the token. All but a page's are on disk then.

        Raises:
            Usage: The name is invalid.
            Refused: There are too many, or the home was restored.
            OurFault: The disk failed.
        """
        async with self._writing:
            self._check(ticket)
            secret = new_secret()
            token = self._make(ticket, secret, stored=ticket.kind != "page")
            surplus = self.listed("page")[: 1 - TOKENS_MAX] if ticket.kind == "page" else []
            replaced = [old for old in self.listed(ticket.kind) if old.id == ticket.replaces]
            kept = [old for old in self._tokens.values() if old not in surplus + replaced]
            await self._keep([*kept, token], write=token.stored)
        for old in replaced:
            self._record_event("token.revoked", old)
        self._record_event("token.issued", token, rights=sorted(token.rights))
        return secret, token

    async def set_consents(self, device: Token, wanted: Mapping[str, bool]) -> Token:
        """Give a device rights of ``CONSENTS``, or take them back; the change is on disk then.

        Raises:
            OurFault: The disk failed; the rights stay as they were.
        """
        async with self._writing:
            had = self._tokens.get(device.digest, device).consents
            changed = replace(device, consents=frozenset(one for one in CONSENTS if wanted.get(one, one in had)))
            await self._keep([changed if one == device else one for one in self._tokens.values()], write=True)
        self._record_event("token.changed", device, rights=sorted(changed.rights))
        await self.after_loss()
        return changed

    async def revoke(self, named: str, kinds: Collection[str] = RIGHTS) -> list[Token]:
        """Revoke the tokens of these kinds with an id or a name, and return them.

        Raises:
            Usage: There is none.
            OurFault: The disk failed; the tokens stay valid.
        """
        found = [token for token in self.listed() if token.kind in kinds and named in (token.id, token.name)]
        if not found:
            raise Usage(
                f"no token has the id or name {named[:NAME_CHARS_MAX]!r}", hint="list them: hivemesh dashboard tokens"
            )
        await self._remove(found)
        await self.after_loss()
        return found

    def end_pages(self) -> None:
        """Take no page's token from now on, because another program can get the port and read what browsers keep."""
        self._pages_ended = True
        self.changed.set()

    async def void_stored(self) -> None:
        """Revoke all stored tokens, because a restore may have brought revoked ones back.

        Raises:
            OurFault: The disk failed.
        """
        await self._remove([token for token in self._tokens.values() if token.stored])

    async def _remove(self, tokens: list[Token]) -> None:
        async with self._writing:
            await self._keep(
                [token for token in self._tokens.values() if token not in tokens],
                write=any(token.stored for token in tokens),
            )
        for token in tokens:
            self._record_event("token.revoked", token)

    def _record_event(self, event: str, token: Token, **more: object) -> None:
        self._record(event, token=token.id, kind=token.kind, label=token.name, **more)

    async def _keep(self, tokens: list[Token], *, write: bool) -> None:
        tokens = [token for token in tokens if self._left_s(token) > 0]
        if write:
            await trio.to_thread.run_sync(_write, self._folder, [token for token in tokens if token.stored])
        self._tokens = {token.digest: token for token in tokens}
        self.changed.set()


def new_secret() -> str:
    """Return the secret of a new token."""
    return f"hmt_{secrets.token_urlsafe(32)}"
