"""Conversions between claims and their form in messages, and the checks of what other machines send."""

from __future__ import annotations

from typing import Literal, cast

from mesh.base.codec import Malformed
from mesh.base.names import base32
from mesh.base.ports import CHANNEL_MESSAGE_BYTES_MAX
from mesh.base.printable import one_line, truncate
from node.base.messages.keeper import KEEPER_MESSAGES, Answer, Ask, Changes, Entry, Note, Wish
from node.coordination.claims.claim import LIFE_S_MIN
from node.coordination.claims.exclusive.turn import LATE_MS
from node.coordination.claims.exclusive.view import ExclusiveClaim
from node.coordination.claims.paths import is_valid_path, overlaps
from node.coordination.roles.proven_caller import Party

_Kind = Literal["person", "session", "task", "node"]


def read_message_untrusted(data: bytes) -> Note | None:
    """Decode a message; None for one of a later version.

    Raises:
        Malformed: It is none, or describes an impossible claim.
    """
    message: Note | None = KEEPER_MESSAGES.decode_untrusted(data, bytes_max=CHANNEL_MESSAGE_BYTES_MAX)
    match message:
        case Ask(wish=wish) | Answer(obstacle=Entry(wish=wish)):
            _check(wish)
        case Changes(entries=entries):
            for entry in entries:
                _check(entry.wish)
    return message


def _check(wish: Wish) -> None:
    is_plain = wish.id.isascii() and wish.id.isalnum() and all(map(str.isprintable, _words(wish)))
    if not (
        is_plain
        and wish.paths
        and all(map(is_valid_path, wish.paths))
        and wish.life_s >= LIFE_S_MIN
        and wish.kind in ("person", "session", "task", "node")
    ):
        raise Malformed("a message describes an impossible claim")


def _words(wish: Wish) -> tuple[str, ...]:
    return wish.project, wish.branch, wish.why, wish.key, wish.kind, wish.agent, wish.session, wish.task, wish.role


def size_of(wish: Wish) -> int:
    """Return an upper bound for the bytes of an entry."""
    return 128 + sum(len(text.encode()) + 3 for text in (*wish.paths, *_words(wish)))


def _word(text: str) -> str:
    printable = text if text.isprintable() else "".join(filter(str.isprintable, one_line(text, 256)))
    return truncate(printable, 256)


def wish_of(claim: ExclusiveClaim, life_s: int) -> Wish:
    """Describe a claim of this machine for the keeper."""
    who = claim.holder
    words = claim.project, claim.branch, claim.why, claim.key, who.kind, who.agent, who.session, who.task, who.role
    return Wish(claim.id, claim.paths, claim.folds, life_s, *map(_word, words))


def claim_of(entry: Entry, repository: bytes, name: str, wall_ms: int) -> ExclusiveClaim:
    """Return the claim of an entry that arrived at ``wall_ms``; ``name`` is that of its machine."""
    wish = entry.wish
    holder = Party(
        cast("_Kind", wish.kind), base32(entry.node), name, wish.agent, wish.session, wish.task, wish.role, wish.project
    )
    since_ms, expires_ms = max(0, wall_ms - entry.age_ms), wall_ms + entry.left_ms - (LATE_MS if entry.token else 0)
    return ExclusiveClaim(
        wish.id,
        "exclusive",
        repository.hex(),
        wish.project,
        wish.paths,
        holder,
        since_ms,
        expires_ms,
        why=wish.why,
        state="held" if entry.token else "queued",
        token=entry.token or None,
        branch=wish.branch,
        folds=wish.folds,
        key=wish.key,
    )


def shared_path(wish: Wish, other: Wish) -> str | None:
    """Return the first path of a claim that overlaps one of another."""
    return next(
        (one for one in wish.paths for path in other.paths if overlaps(one, path, folds=wish.folds or other.folds)),
        None,
    )
