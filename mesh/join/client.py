"""The joining side of an invite: runs the join protocol over a connection and returns the new identity."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from functools import partial

from mesh.base.clock import Now
from mesh.base.crypto import Entropy, SigningKey
from mesh.base.errors import Unreachable
from mesh.base.names import fingerprint_text
from mesh.join.confirm import ASSENT_S
from mesh.join.pipe import JoinPipe, next_message
from mesh.join.protocol import REFUSALS, WAIT, Joined, Joiner, refusal_of
from mesh.records.certificates import Certified
from mesh.records.invite import InviteBody
from mesh.replica.join_credentials import JoinCredentials


class JoinUnfinished(Unreachable):
    """The connection ended before the issuer's last message arrived, so the invite may have been used."""

    kind = "join_unfinished"


async def _answer(pipe: JoinPipe, on_wait: Callable[[], Awaitable[None]] | None = None) -> bytes:
    """Wait for the issuer's next message and raise its refusals; if a user there must approve first, wait
    for that too.
    """
    answer = await next_message(pipe)
    if answer == WAIT and on_wait is not None:
        await on_wait()
        answer = await next_message(pipe, ASSENT_S)
    if answer in REFUSALS:
        raise refusal_of(answer)
    return answer


async def join_over(
    pipe: JoinPipe,
    invite: InviteBody,
    name: str,
    read_clock: Callable[[], Now],
    entropy: Entropy,
    on_wait: Callable[[str], Awaitable[None]] | None = None,
) -> tuple[JoinCredentials, Joined, Certified]:
    """Run the join protocol as the new machine, with a new key.

    Args:
        pipe: A connection to the issuer's ``/join``.
        invite: The content of the invite link.
        name: This machine's display name.
        read_clock: Reads both clocks.
        entropy: Source of randomness.
        on_wait: Called with this machine's fingerprint if a user at the issuer must approve it first, which takes up to
            ASSENT_S longer. If None, such an issuer is not waited for.

    Returns:
        The identity to store in this home, the content of J6, and the issuer's certificate.

    Raises:
        PeerFault, Refused: The peer is not the issuer, or refused.
        JoinUnfinished: The connection ended when the issuer may already have spent a use of the invite.
        Unreachable: The connection ended earlier.
    """
    key = SigningKey(entropy(32))
    owner = None if invite.mine else SigningKey(entropy(32))
    joiner = Joiner(invite, key, owner, name, entropy=entropy)
    await pipe.send(joiner.hello)
    await pipe.send(joiner.request_untrusted(await _answer(pipe)))
    confirmation, issuer = joiner.confirm_untrusted(await next_message(pipe), now_s=read_clock().wall_s)
    try:
        await pipe.send(confirmation)
        grant = await _answer(pipe, None if on_wait is None else partial(on_wait, fingerprint_text(key.public)))
    except Unreachable:
        raise JoinUnfinished(
            "the connection to the other machine ended before the join was complete; "
            "nothing changed on this machine, but the invite may have been used",
            hint="try again; if the invite is refused as used, ask the person who made it for a new one",
        ) from None
    joined = joiner.finish_untrusted(grant, now_ms=read_clock().wall_ms)
    keys = {"node": key} if owner is None else {"node": key, "owner": owner}
    fleet_key = joined.fleet_key if joined.fleet_key is not None else entropy(32)
    return JoinCredentials(keys, joined.genesis, joined.records, joined.gates, fleet_key), joined, issuer
