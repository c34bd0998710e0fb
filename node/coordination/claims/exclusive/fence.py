"""The checks of writes and of results against exclusive claims. No I/O."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Sequence

from mesh.base.printable import duration, escaped
from node.base.operations.questions import Question
from node.coordination.claims.claim import holder_name
from node.coordination.claims.exclusive.held_periods import HeldPeriod
from node.coordination.claims.exclusive.index import PathIndex
from node.coordination.claims.exclusive.view import ExclusiveClaim

IsOwn = Callable[[ExclusiveClaim], bool]


def _touching(claims: Iterable[ExclusiveClaim], paths: Sequence[str]) -> Iterable[tuple[ExclusiveClaim, str]]:
    index = PathIndex()
    for path in paths:
        index.add(path, [path])
    return ((claim, path) for claim in claims for path in index.near(claim.paths) if claim.overlap((path,)))


def _question(claim: ExclusiveClaim, message: str, reason: str, hint: str) -> Question:
    prompt = "Change it all the same?"
    return Question(message, prompt, reason=reason, hint=hint, about=[claim.id, claim.token], needs_full_rights=True)


def held_questions(
    claims: Iterable[ExclusiveClaim], paths: Sequence[str], is_own: IsOwn, now_ms: int
) -> Iterator[Question]:
    """Yield a question for each path of a result that another holds; one answer covers all paths of a claim."""
    for claim, path in _touching((one for one in claims if one.state == "held" and not is_own(one)), paths):
        message = (
            f"the result changes {escaped(path)}, which is held exclusively by {holder_name(claim.holder)} for "
            f"{duration((now_ms - claim.since_ms) / 1000, 1)}"
        )
        yield _question(claim, message, "claimed", f"wait for its end, or end it: hivemesh claim remove {claim.id}")


def stale_questions(
    periods: Iterable[HeldPeriod], paths: Sequence[str], is_own: IsOwn, *, is_heard: bool
) -> Iterator[Question]:
    """Yield a question for each path that a result changed under a token which is no longer the newest.

    Args:
        periods: This machine's ended claims of the time in which the result was made.
        paths: The files that it changes.
        is_own: Tells the claims of the one who delivers it.
        is_heard: The keeper has just sent its table; without it, a lost claim may have any successor.
    """
    by_id = {one.claim.id: one for one in periods}
    for claim, path in _touching((one.claim for one in by_id.values()), paths):
        made = f"the result changed {escaped(path)} under token {claim.token}"
        later = next((one for one in by_id[claim.id].successors if not is_own(one) and one.overlap((path,))), None)
        if later is not None:
            message = f"{made}, and {holder_name(later.holder)} got token {later.token} for it afterwards"
            yield _question(claim, message, "stale_token", "get that work first, and run it again")
        elif by_id[claim.id].is_lost and not is_heard:
            message = f"{made}, which has run out, and the keeper cannot be reached"
            yield _question(claim, message, "stale_token", "repeat this when the keeper is back")
