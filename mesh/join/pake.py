"""Exchange of a short code for the signed invite link behind it, by a password-authenticated key exchange (PAKE).

Both sides are pure.

::

    C1 I->R  "HC1" slot u16 A          A, B: SPAKE2 elements of 33 bytes
    C2 R->I  B                         contains nothing that a guess could be checked against
    C3 I->R  mac(K, "joiner")          shows the issuer whether the joiner knows the password
    C4 R->I  AEAD(K; signed link)      only now the joiner learns anything

Each guess at the password needs a run of the exchange that the other side notices, and a recorded run cannot be
searched offline. The result is an ordinary invite link, used like any other: its issuer, the new machine's owner and
its roles are signed in the link, not in the code.

With T = H(C1, C2), C3 is ``derive(K, "code joiner proof", T)``, and C4 is sealed under ``derive(K, "code link", T)``.
SPAKE2 runs over Ed25519 with the identities ``hivemesh joiner`` and ``hivemesh issuer``. The slot 65535 stands for a
code with an address. The issuer may answer ``HC-none`` or ``HC-slow`` in place of C2, and ``HC-wrong`` or ``HC-burned``
in place of C4.

Source: RFC 9382 (SPAKE2), implemented by the ``spake2`` package; docs/internals/decisions/0013-codes.md.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from mesh.base.crypto import Entropy, derive, digest, same, seal_once, unseal_once
from mesh.base.errors import PeerFault
from mesh.join.short_code import Code
from mesh.records.invite import LINK_CHARS_MAX, BadInvite

if TYPE_CHECKING:
    from spake2.spake2 import SPAKE2_A, SPAKE2_B

MAGIC = b"HC1"
ELEMENT_BYTES = 33
PROOF_BYTES = 32
_HELLO_BYTES = len(MAGIC) + 2 + ELEMENT_BYTES
_JOINER, _ISSUER = b"hivemesh joiner", b"hivemesh issuer"


def is_code_hello(message: bytes) -> bool:
    """Return whether the first message of a connection requests the link of a short code."""
    return message[: len(MAGIC)] == MAGIC


def slot_of_untrusted(hello: bytes) -> int:
    """Parse the first message (C1) of a request for a code's link: check its SPAKE2 element and return the code's slot.

    Raises:
        PeerFault: The message is not a valid C1.
    """
    if len(hello) != _HELLO_BYTES or not is_code_hello(hello):
        raise PeerFault("the first message is not a request for a short code's link")
    _element_checked(hello[-ELEMENT_BYTES:], b"A")
    return int.from_bytes(hello[len(MAGIC) : len(MAGIC) + 2], "big")


def _element_checked(message: bytes, side: bytes) -> bytes:
    """Check a SPAKE2 message: it is from the given side, and contains a point of the group in its canonical encoding.

    The ``spake2`` package alone would accept a second encoding of the identity element.

    Raises:
        PeerFault: The message is not valid.
    """
    from spake2.ed25519_basic import NotOnCurve
    from spake2.spake2 import DefaultParams

    if len(message) != ELEMENT_BYTES or message[:1] != side:
        raise PeerFault("the peer sent no SPAKE2 element")
    group = DefaultParams.group
    try:
        element = group.bytes_to_element(message[1:])
        sound = element.to_bytes() == message[1:] and element.to_bytes() != group.Zero.to_bytes()
    except (ValueError, AssertionError, ArithmeticError, TypeError, NotOnCurve):
        sound = False
    if not sound:
        raise PeerFault("the peer sent an unusable element")
    return message


def _finish(exchange: SPAKE2_A | SPAKE2_B, message: bytes) -> bytes:
    from spake2.spake2 import SPAKEError

    try:
        return bytes(exchange.finish(message))
    except (SPAKEError, ValueError, AssertionError):
        raise PeerFault("the peer sent an unusable element") from None


class _Keys:
    """The keys that both sides derive from the shared secret and the messages so far."""

    def __init__(self, shared: bytes, hello: bytes, reply: bytes) -> None:
        self.transcript = digest(hello, reply)
        self.proof = derive(shared, "code joiner proof", self.transcript)
        self.seal = derive(shared, "code link", self.transcript)


class CodeJoiner:
    """The joining side, where the user typed the code.

    Args:
        code: From :func:`mesh.join.short_code.read_code_untrusted`.
        entropy: Source of randomness.
    """

    def __init__(self, code: Code, *, entropy: Entropy) -> None:
        from spake2.spake2 import SPAKE2_A

        self._exchange = SPAKE2_A(code.password, idA=_JOINER, idB=_ISSUER, entropy_f=entropy)
        self.hello = MAGIC + code.slot.to_bytes(2, "big") + bytes(self._exchange.start())
        self._keys: _Keys | None = None

    def proof_untrusted(self, reply: bytes) -> bytes:
        """Process the issuer's SPAKE2 element (C2); returns the proof that this side knows the code (C3).

        Raises:
            PeerFault: The message is not a valid C2.
        """
        shared = _finish(self._exchange, _element_checked(reply, b"B"))
        self._keys = _Keys(shared, self.hello, reply)
        return self._keys.proof

    def link_untrusted(self, sealed: bytes) -> str:
        """Decrypt the issuer's last message (C4); returns the signed invite link.

        Raises:
            BadInvite: The machine that answered does not know the code.
        """
        assert self._keys is not None
        try:
            if len(sealed) > 2 * LINK_CHARS_MAX:
                raise PeerFault("the encrypted invite link is too long")
            return unseal_once(self._keys.seal, sealed, self._keys.transcript).decode()
        except (PeerFault, UnicodeDecodeError):
            raise BadInvite(
                "the machine that answered does not know the code",
                reason="not_proved",
                hint="ask the person who made it for an invite link instead",
            ) from None


class CodeIssuer:
    """The issuing side, which created the code; serves one attempt.

    Args:
        password: The password of the stored code.
        hello: A C1 checked by :func:`slot_of_untrusted`.
        entropy: Source of randomness.
    """

    def __init__(self, password: bytes, hello: bytes, *, entropy: Entropy) -> None:
        from spake2.spake2 import SPAKE2_B

        exchange = SPAKE2_B(password, idA=_JOINER, idB=_ISSUER, entropy_f=entropy)
        self.reply = bytes(exchange.start())
        self._keys = _Keys(_finish(exchange, hello[-ELEMENT_BYTES:]), hello, self.reply)

    def is_proved(self, proof: bytes) -> bool:
        """Return whether the joiner's second message (C3) proves that it knows the code."""
        return len(proof) == PROOF_BYTES and same(proof, self._keys.proof)

    def link(self, link: str) -> bytes:
        """Encrypt the invite link for the joiner; this is the last message (C4)."""
        return seal_once(self._keys.seal, link.encode(), self._keys.transcript)
