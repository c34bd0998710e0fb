"""Signatures, key derivation and encryption: the only module that calls libsodium.

Every signature covers ``"hivemesh/<type>/1" || mesh id || bytes as sent``. The types are the members of
:class:`Context`, so a signature made for one purpose or one mesh is never valid for another.
Randomness is passed in as an argument.
"""

from __future__ import annotations

import hashlib
import hmac
from collections.abc import Callable
from enum import Enum

from nacl import bindings
from nacl.exceptions import CryptoError

from mesh.base.errors import OurFault, PeerFault

Entropy = Callable[[int], bytes]
"""A source of randomness: returns the requested number of unpredictable bytes."""

KEY_BYTES = 32
SIGNATURE_BYTES = 64
SEAL_OVERHEAD_BYTES = 24 + 16
_FIELD_PRIME = 2**255 - 19


class BadSeal(PeerFault):
    """Encrypted bytes cannot be decrypted: wrong key, or the bytes were changed."""

    kind = "bad_seal"


class Context(Enum):
    """The purposes a signature may have. Each kind of signed data needs its own, so that none passes for another."""

    CERTIFICATE = "certificate"
    OWNER = "owner"
    RECORD = "record"
    INVITE = "invite"
    LINK_RESPONDER = "link-responder"
    LINK_INITIATOR = "link-initiator"
    JOIN_RESPONDER = "join-responder"
    JOIN_INITIATOR = "join-initiator"
    OFFER = "offer"
    ANSWER = "answer"
    ROTATION = "rotation"
    SUCCESSION = "succession"
    GRANTS = "grants"


class SigningKey:
    """An Ed25519 private key; its repr never shows the bytes.

    Args:
        seed: 32 secret bytes.
    """

    __slots__ = ("_secret", "public", "seed")

    def __init__(self, seed: bytes) -> None:
        assert len(seed) == KEY_BYTES
        self.public, self._secret = bindings.crypto_sign_seed_keypair(seed)
        self.seed = seed

    def __repr__(self) -> str:
        return "<SigningKey>"

    def sign(self, context: Context, mesh: bytes, data: bytes) -> bytes:
        """Sign bytes for one purpose in one mesh.

        Args:
            context: The purpose.
            mesh: 16 bytes of mesh id.
            data: The bytes exactly as they will be sent.

        Returns:
            64 bytes.
        """
        return bindings.crypto_sign(_signed(context, mesh, data), self._secret)[:SIGNATURE_BYTES]

    def agree(self, public: bytes, label: str, *parts: bytes) -> bytes:
        """Derive a key shared by two signing keys: only the holder of either private key can compute it.

        The signing keys are converted to X25519. Signatures carry a context, which keeps the two uses of a key apart.

        Args:
            public: The peer's public signing key, 32 bytes.
            label: The purpose of the derived key.
            parts: Further input to the derivation; both sides must pass equal parts.

        Returns:
            32 bytes.

        Raises:
            PeerFault: ``public`` is not a valid key.
        """
        try:
            theirs = bindings.crypto_sign_ed25519_pk_to_curve25519(public)
        except (CryptoError, ValueError, TypeError, RuntimeError):
            raise PeerFault("the peer's key is unusable") from None
        return derive(exchange(bindings.crypto_sign_ed25519_sk_to_curve25519(self._secret), theirs), label, *parts)


def _signed(context: Context, mesh: bytes, data: bytes) -> bytes:
    assert len(mesh) == 16
    return b"hivemesh/" + context.value.encode() + b"/1" + mesh + data


def verify(public_key: bytes, context: Context, mesh: bytes, data: bytes, signature: bytes) -> bool:
    """Check a signature.

    Args:
        public_key: 32 bytes.
        context: The purpose it must have been made for.
        mesh: 16 bytes of mesh id.
        data: The bytes as received.
        signature: 64 bytes.

    Returns:
        True if it is valid; never raises for bad input.
    """
    if len(public_key) != KEY_BYTES or len(signature) != SIGNATURE_BYTES:
        return False
    try:
        bindings.crypto_sign_open(signature + _signed(context, mesh, data), public_key)
    except (CryptoError, ValueError, TypeError):
        return False
    return True


def digest(*parts: bytes, size: int = 32, key: bytes = b"", person: bytes = b"") -> bytes:
    """Hash a list of byte strings, each prefixed with its length, so that no two lists of parts collide by
    concatenation.

    Args:
        parts: The byte strings to hash.
        size: Length of the result, 1 to 64 bytes.
        key: Makes it a keyed hash; at most 64 bytes.
        person: BLAKE2b's personalisation, which names the use; at most 16 bytes.
    """
    state = hashlib.blake2b(digest_size=size, key=key, person=person)
    for part in parts:
        state.update(len(part).to_bytes(8, "big"))
        state.update(part)
    return state.digest()


def content_id(data: bytes, *, size: int = 32) -> bytes:
    """Hash one byte string with BLAKE2b, without a length prefix."""
    return hashlib.blake2b(data, digest_size=size).digest()


def same(a: bytes, b: bytes) -> bool:
    """Compare two secrets in constant time."""
    return hmac.compare_digest(a, b)


def derive(key: bytes, label: str, *parts: bytes) -> bytes:
    """Derive a 32-byte key from a key, a label and further input, by keyed and personalised BLAKE2b."""
    return digest(label.encode(), *parts, key=key, person=b"hivemesh-derive")


def exchange_keypair(entropy: Entropy) -> tuple[bytes, bytes]:
    """Make an ephemeral X25519 key pair; returns the public key, then the secret key."""
    secret = entropy(KEY_BYTES)
    return bindings.crypto_scalarmult_base(secret), secret


def exchange(secret: bytes, public: bytes) -> bytes:
    """Compute the shared X25519 secret.

    Raises:
        PeerFault: The peer's point is of low order, not canonical, or not 32 bytes.
    """
    if len(public) != KEY_BYTES or int.from_bytes(public, "little") >= _FIELD_PRIME:
        raise PeerFault("the peer sent a key that is not in canonical form")
    try:
        return bindings.crypto_scalarmult(secret, public)
    except (CryptoError, ValueError, TypeError, RuntimeError):
        raise PeerFault("the peer sent an unusable key") from None


def seal(key: bytes, plain: bytes, *, entropy: Entropy, associated: bytes = b"") -> bytes:
    """Encrypt and authenticate with XChaCha20-Poly1305; the random 24-byte nonce precedes the ciphertext."""
    nonce = entropy(24)
    return nonce + bindings.crypto_aead_xchacha20poly1305_ietf_encrypt(plain, associated, nonce, key)


def unseal(key: bytes, sealed: bytes, *, associated: bytes = b"") -> bytes:
    """Decrypt the result of :func:`seal`.

    Raises:
        BadSeal: Wrong key, or the bytes were changed.
    """
    if len(sealed) < SEAL_OVERHEAD_BYTES:
        raise BadSeal("encrypted bytes are too short")
    try:
        return bindings.crypto_aead_xchacha20poly1305_ietf_decrypt(sealed[24:], associated, sealed[:24], key)
    except (CryptoError, ValueError, TypeError):
        raise BadSeal("encrypted bytes cannot be decrypted with this key") from None


def seal_once(key: bytes, plain: bytes, associated: bytes) -> bytes:
    """Encrypt with a key that is used only once, as for a handshake message; that makes a fixed nonce safe."""
    return bindings.crypto_aead_xchacha20poly1305_ietf_encrypt(plain, associated, bytes(24), key)


def unseal_once(key: bytes, sealed: bytes, associated: bytes) -> bytes:
    """Decrypt the result of :func:`seal_once`.

    Raises:
        BadSeal: Wrong key, or the bytes were changed.
    """
    try:
        return bindings.crypto_aead_xchacha20poly1305_ietf_decrypt(sealed, associated, bytes(24), key)
    except (CryptoError, ValueError, TypeError):
        raise BadSeal("a handshake message cannot be decrypted") from None


STREAM_OVERHEAD_BYTES = bindings.crypto_aead_aegis256_ABYTES
REKEY_BYTES = 1 << 30
_NONCE_BYTES = bindings.crypto_aead_aegis256_NPUBBYTES
_FRAME, _FINAL_FRAME = b"frame", b"final"


class _Stream:
    """State shared by :class:`StreamSealer` and :class:`StreamOpener`: the current key and the number of frames under
    it.
    """

    def __init__(self, key: bytes) -> None:
        assert len(key) == KEY_BYTES
        self._key = key
        self._frames = self._bytes = 0

    def _nonce(self) -> bytes:
        return self._frames.to_bytes(_NONCE_BYTES, "little")

    def _step(self, plain_bytes: int) -> None:
        """Count a frame. After each GiB both sides replace the key by one derived from it."""
        self._frames += 1
        self._bytes += plain_bytes
        if self._bytes >= REKEY_BYTES:
            self._key, self._frames, self._bytes = derive(self._key, "stream rekey"), 0, 0


class StreamSealer(_Stream):
    """Encrypts the frames that one side of a link sends, in order, with AEGIS-256 and a new key after every GiB.

    The nonce is the frame's number. That is safe because the key is derived from both sides' ephemeral keys and used
    for one direction of one link only, so no pair of key and nonce repeats.

    Args:
        key: 32 bytes, used for this direction only.
    """

    def push(self, plain: bytes, *, final: bool = False) -> bytes:
        """Encrypt the next frame. ``final`` marks the last one, so that the receiver detects a truncated stream."""
        associated = _FINAL_FRAME if final else _FRAME
        sealed = bindings.crypto_aead_aegis256_encrypt(plain, associated, self._nonce(), self._key)
        self._step(len(plain))
        return sealed


class StreamOpener(_Stream):
    """Decrypts the frames that one side of a link receives, in order.

    Args:
        key: 32 bytes, used for this direction only.
    """

    def __init__(self, key: bytes) -> None:
        super().__init__(key)
        self.finished = False

    def pull(self, sealed: bytes) -> bytes:
        """Decrypt the next frame.

        Raises:
            BadSeal: The frame was changed, reordered or repeated, or follows the final frame.
        """
        if self.finished:
            raise BadSeal("a frame arrived after the final one")
        if len(sealed) < STREAM_OVERHEAD_BYTES:
            raise BadSeal("a frame is too short")
        plain = self._opened(sealed, _FRAME)
        if plain is None:
            # The final marker is in the associated data, not in a byte of its own, so the last frame takes a second
            # attempt.
            plain = self._opened(sealed, _FINAL_FRAME)
            self.finished = plain is not None
        if plain is None:
            raise BadSeal("a frame was changed in transit")
        self._step(len(plain))
        return plain

    def _opened(self, sealed: bytes, associated: bytes) -> bytes | None:
        try:
            return bindings.crypto_aead_aegis256_decrypt(sealed, associated, self._nonce(), self._key)
        except (CryptoError, ValueError, TypeError):
            return None


SALT_BYTES: int = bindings.crypto_pwhash_SALTBYTES
FILE_HEADER_BYTES: int = bindings.crypto_secretstream_xchacha20poly1305_HEADERBYTES
FILE_OVERHEAD_BYTES: int = bindings.crypto_secretstream_xchacha20poly1305_ABYTES
_TAG_FINAL = bindings.crypto_secretstream_xchacha20poly1305_TAG_FINAL


def passphrase_key(passphrase: bytes, salt: bytes, *, passes: int, memory_bytes: int) -> bytes:
    """Derive a 32-byte key from a passphrase with Argon2id (RFC 9106).

    Raises:
        OurFault: The memory is not available.
    """
    try:
        return bindings.crypto_pwhash_alg(
            KEY_BYTES, passphrase, salt, passes, memory_bytes, bindings.crypto_pwhash_ALG_ARGON2ID13
        )
    except CryptoError:
        raise OurFault(
            f"the passphrase needs {memory_bytes >> 20} MiB of memory, which are not free",
            hint="end some programs and try again",
        ) from None


class FileSealer:
    """Encrypts the frames of a file in order, as libsodium's secret stream (XChaCha20-Poly1305).

    Attributes:
        header: Random bytes from libsodium, which :class:`FileOpener` needs.
    """

    def __init__(self, key: bytes) -> None:
        self._state = bindings.crypto_secretstream_xchacha20poly1305_state()
        self.header = bindings.crypto_secretstream_xchacha20poly1305_init_push(self._state, key)

    def push(self, plain: bytes, *, final: bool = False) -> bytes:
        """Encrypt the next frame. ``final`` marks the last one, so that the reader detects a truncated file."""
        return bindings.crypto_secretstream_xchacha20poly1305_push(self._state, plain, None, _TAG_FINAL if final else 0)


class FileOpener:
    """Decrypts the frames of :class:`FileSealer`, in order."""

    def __init__(self, key: bytes, header: bytes) -> None:
        self._state = bindings.crypto_secretstream_xchacha20poly1305_state()
        bindings.crypto_secretstream_xchacha20poly1305_init_pull(self._state, header, key)

    def pull(self, sealed: bytes) -> tuple[bytes, bool]:
        """Decrypt the next frame; returns its content, and whether it is the last one.

        Raises:
            BadSeal: Wrong key, or the frame was changed, moved or repeated.
        """
        try:
            plain, tag = bindings.crypto_secretstream_xchacha20poly1305_pull(self._state, sealed, None)
        except (CryptoError, ValueError):
            raise BadSeal("a frame cannot be decrypted with this key") from None
        return plain, tag == _TAG_FINAL
