"""Pairing of two machines by short authentication strings (SAS): each user types the digits of the other screen. Pure.

::

    P1 S->A  "HP1" 1 | instance of S 16 | instance of A 16 | H(e_S)   a commitment, so that e_S cannot depend on A's key
    P2 A->S  e_A 32
    P3 S->A  e_S 32 | AEAD(introduction of S)
    P4 A->S  AEAD(introduction of A)
             each screen shows six digits of its own; each user types those of the other screen
    P5 both  AEAD(right or wrong)
    P6 I->J  AEAD(signed link)          from the issuer, whichever side it is; then the joiner joins by that link

An attacker in between must run one exchange with each side. The digits of both depend on keys that were fixed
before the digits could be known. So the attacker gets matching digits once in a million runs at each side, and
each run must be started by a user. The digits do not cover the introductions, which are sent after the keys: an
attacker could vary them to search for matching digits. They are encrypted with the key that the digits confirm,
which authenticates them as well.

With T = H(P1, P2, e_S), the secret and the sealing are those of a join, without a seed. A side's digits are the first
16 bytes of ``derive(secret, "pair digits starter" or "pair digits answerer", T)``, modulo 10^6.

A machine is *able* if it may admit machines. It is *alone* if it has no peer and no unfinished task. The issuer is the
side that is able while the other side is alone. If both sides qualify, the older mesh issues the invite; in a tie, the
smaller mesh id does. The invite admits one machine of the issuer's owner, as member, worker and relay. The joining
machine rejects an invite that contradicts what the issuer said about itself in P3 or P4.

Source: docs/internals/decisions/0020-pair.md.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import Annotated

from mesh.base.codec import Id16, Key32, Range, decode_untrusted, encode
from mesh.base.crypto import Entropy, digest, exchange_keypair, same, seal_once, unseal_once
from mesh.base.errors import PeerFault, Refused
from mesh.join.protocol import JoinKeys
from mesh.records.invite import LINK_CHARS_MAX, InviteBody, Name, read_link_untrusted
from mesh.records.kinds import Role

MAGIC = b"HP1"
VERSION = 1
DIGITS = 6
INSTANCE_BYTES = 16
INTRODUCTION_BYTES_MAX = 512
"""The largest introduction of a machine during pairing; a longer one ends the pairing."""
ROLES = Role.MEMBER | Role.WORKER | Role.RELAY
"""Roles of a machine that joins by pairing: the same as with a default invite."""
_HELLO_BYTES = len(MAGIC) + 1 + 2 * INSTANCE_BYTES + 32
_RIGHT, _WRONG = b"\x01", b"\x00"
_STARTER, _ANSWERER = "starter", "answerer"


@dataclass(frozen=True, slots=True)
class Introduction:
    """A machine's information about itself, sent encrypted during pairing.

    Attributes:
        mesh: The mesh it is in; every machine is in one.
        founded_s: When that mesh was founded, in seconds of the wall clock.
        alone: True if it may leave that mesh: it has no other machine and no unfinished task there.
        able: True if it may invite a further machine of its owner.
    """

    name: Name
    mesh: Id16
    public_key: Key32
    owner_name: Name
    founded_s: Annotated[int, Range(0, 1 << 40)]
    alone: bool
    able: bool


def is_issuer(mine: Introduction, theirs: Introduction) -> bool:
    """Decide which of two machines invites the other; both sides get the same result.

    Returns:
        True if it is this one. If both could, it is the one whose mesh is older.

    Raises:
        Refused: They are in one mesh already, or neither may invite the other.
    """
    if mine.mesh == theirs.mesh:
        raise Refused("both machines are in the same mesh already", reason="member", hint="see `hivemesh machine list`")
    here, there = mine.able and theirs.alone, theirs.able and mine.alone
    if here and there:
        return (mine.founded_s, mine.mesh) < (theirs.founded_s, theirs.mesh)
    if not here and not there:
        if mine.able or theirs.able:
            raise Refused(
                "both machines are in a mesh with other machines, or with tasks that are not finished",
                reason="in_a_mesh",
                hint="run `leave` on the machine that is to change its mesh, or end its tasks (hivemesh task list); "
                "then pair again",
            )
        raise Refused(
            "neither machine may invite another one",
            reason="role",
            hint="run `pair` on the machine that founded the mesh",
        )
    return here


class KeyAgreement:
    """The result of the key exchange, not authenticated until both users have typed the right digits.

    Args:
        exchange: The session keys.
        peer: The peer's introduction.
        shown: The digits for this screen.
        wanted: The digits of the other screen.
        starts: True if this side sent P1.

    Attributes:
        peer: The peer's introduction; not to be trusted before the digits were typed on both sides.
        shown: Six digits for this screen.
    """

    def __init__(self, exchange: JoinKeys, peer: Introduction, shown: str, wanted: str, *, starts: bool) -> None:
        self._exchange = exchange
        self._wanted = wanted
        self._sent = False
        self._sides = (_STARTER, _ANSWERER) if starts else (_ANSWERER, _STARTER)
        self.peer = peer
        self.shown = shown

    def judge(self, typed: str) -> str:
        """Compare the digits that the user typed with those of the other screen.

        Args:
            typed: Untrusted text; spaces and dashes are ignored.

        Returns:
            ``right`` or ``wrong``; ``malformed`` if the text is not six digits; ``own`` for the digits of this screen.
        """
        clean = typed.replace(" ", "").replace("-", "").encode(errors="replace")
        if same(clean, self._wanted.encode()):
            return "right"
        if len(clean) != DIGITS or not clean.isdigit():
            return "malformed"
        return "own" if same(clean, self.shown.encode()) else "wrong"

    def result(self, *, right: bool) -> bytes:
        """Make the message (P5) that reports whether this machine's user typed the right digits; may be called only
        once.
        """
        assert not self._sent, "the key is for one message only"
        self._sent = True
        return self._seal(f"pair word {self._sides[0]}", _RIGHT if right else _WRONG)

    def result_untrusted(self, sealed: bytes) -> bool:
        """Process the peer's message P5; returns whether the right digits were typed on that machine.

        Raises:
            PeerFault: The message is not a P5.
        """
        return self._unseal_untrusted(f"pair word {self._sides[1]}", sealed, 64) == _RIGHT

    def seal_link(self, link: str) -> bytes:
        """Encrypt the invite link for the other machine (message P6), on the machine that issues it."""
        return self._seal("pair link", link.encode())

    def link_untrusted(self, sealed: bytes) -> InviteBody:
        """Decrypt and check the invite link (message P6), on the machine that joins; returns the invite.

        Raises:
            PeerFault: The message is no invite, or its machine, mesh or owner differs from the introduction.
        """
        try:
            body = read_link_untrusted(self._unseal_untrusted("pair link", sealed, 2 * LINK_CHARS_MAX).decode())
        except (Refused, UnicodeDecodeError):
            raise PeerFault("the other machine sent no invite") from None
        peer = self.peer
        promised = (peer.mesh, peer.public_key, peer.owner_name, True, int(ROLES), 1, None)
        if (body.mesh, body.issuer_key, body.owner_name, body.mine, body.roles, body.uses, body.life_s) != promised:
            raise PeerFault("the other machine's invite does not match its introduction")
        return body

    def _seal(self, label: str, plain: bytes) -> bytes:
        return seal_once(self._exchange.derive(label), plain, self._exchange.transcript)

    def _unseal_untrusted(self, label: str, sealed: bytes, bytes_max: int) -> bytes:
        if len(sealed) > bytes_max:
            raise PeerFault("a message of the pairing is too large")
        return unseal_once(self._exchange.derive(label), sealed, self._exchange.transcript)


def is_pair_hello(message: bytes) -> bool:
    """Return whether the first message of a connection starts a pairing."""
    return message[: len(MAGIC)] == MAGIC


def instances_untrusted(hello: bytes) -> tuple[bytes, bytes]:
    """Parse the first message of a pairing (P1): the names under which the machine that starts and the chosen one
    announce themselves. They are not authenticated.

    Raises:
        PeerFault: The message is not a P1.
    """
    if len(hello) != _HELLO_BYTES or not is_pair_hello(hello) or hello[len(MAGIC)] != VERSION:
        raise PeerFault("not the beginning of a pairing")
    at = len(MAGIC) + 1
    return hello[at : at + INSTANCE_BYTES], hello[at + INSTANCE_BYTES : at + 2 * INSTANCE_BYTES]


def _commitment(public: bytes) -> bytes:
    return digest(public, person=b"hivemesh-pair")


def _digits(exchange: JoinKeys, side: str) -> str:
    number = int.from_bytes(exchange.derive(f"pair digits {side}")[:16], "big")
    return f"{number % 10**DIGITS:0{DIGITS}}"


def _introduction_untrusted(plain: bytes) -> Introduction:
    return decode_untrusted(Introduction, plain, bytes_max=INTRODUCTION_BYTES_MAX)


class SasInitiator:
    """The side of a pairing that opened the connection.

    Args:
        mine: This machine's introduction.
        instances: Instance names of this machine and of its peer on the local network, 16 bytes each.
        entropy: Source of randomness.

    Attributes:
        hello: The first message, P1.
    """

    def __init__(self, mine: Introduction, instances: tuple[bytes, bytes], *, entropy: Entropy) -> None:
        self._mine = mine
        self._public, self._secret = exchange_keypair(entropy)
        self.hello = MAGIC + bytes((VERSION,)) + b"".join(instances) + _commitment(self._public)
        self._exchange: JoinKeys | None = None
        self._digits = ("", "")

    def opening_untrusted(self, reply: bytes) -> bytes:
        """Process the other machine's key (P2); returns P3, which reveals this machine's key. Once P3 is sent, the run
        counts as an attempt.

        Raises:
            PeerFault: The message is not a P2.
        """
        if len(reply) != 32 or same(reply, self._public):
            raise PeerFault("the answer to the pairing is not a key")
        ours = self._exchange = JoinKeys(b"", self._secret, reply, self.hello, reply, self._public)
        self._digits = (_digits(ours, _STARTER), _digits(ours, _ANSWERER))
        return self._public + ours.seal("pair standing starter", encode(self._mine))

    def agreement_untrusted(self, sealed: bytes) -> KeyAgreement:
        """Process the other machine's introduction (P4); returns the key agreement, whose digits the users must
        compare.

        Raises:
            PeerFault: The message is not a P4.
        """
        assert self._exchange is not None
        peer = _introduction_untrusted(self._exchange.unseal_untrusted("pair standing answerer", sealed))
        return KeyAgreement(self._exchange, peer, *self._digits, starts=True)


class SasResponder:
    """The side of a pairing that accepted the connection.

    Args:
        mine: This machine's introduction.
        hello: A P1 checked by :func:`instances_untrusted`.
        entropy: Source of randomness.

    Attributes:
        reply: The message P2. The peer can compute the digits of both screens from it, so once it is
            sent, the run counts as an attempt.
    """

    def __init__(self, mine: Introduction, hello: bytes, *, entropy: Entropy) -> None:
        self._mine = mine
        self._hello = hello
        self.reply, self._secret = exchange_keypair(entropy)

    def agreement_untrusted(self, opening: bytes) -> tuple[bytes, KeyAgreement]:
        """Process the other machine's key and introduction (P3); returns this machine's introduction (P4) and the key
        agreement.

        Raises:
            PeerFault: The message is not a P3, or its key does not match the commitment.
        """
        public, sealed = opening[:32], opening[32:]
        if not same(_commitment(public), self._hello[-32:]):
            raise PeerFault("the other machine's key is not the one it committed to")
        ours = JoinKeys(b"", self._secret, public, self._hello, self.reply, public)
        shown, wanted = _digits(ours, _ANSWERER), _digits(ours, _STARTER)
        peer = _introduction_untrusted(ours.unseal_untrusted("pair standing starter", sealed))
        return ours.seal("pair standing answerer", encode(self._mine)), KeyAgreement(
            ours, peer, shown, wanted, starts=False
        )
