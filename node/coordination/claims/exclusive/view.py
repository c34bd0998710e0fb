"""An exclusive claim as the rest of the node sees it."""

from __future__ import annotations

from dataclasses import dataclass

from node.coordination.claims.claim import Claim

PERSON = "person"
"""Key of the person at a machine."""


@dataclass(frozen=True, slots=True)
class ExclusiveClaim(Claim):
    """A claim that a keeper grants.

    Attributes:
        key: Tells its holder from the others on that machine, also after ``/clear``.
        tree: The work tree in which it was taken; empty if that is on another machine.
    """

    key: str = PERSON
    tree: str = ""

    @property
    def owner(self) -> tuple[str, str]:
        """Its holder in the whole fleet."""
        return self.holder.node, self.key


def exclusive_claim(claim: Claim, key: str) -> ExclusiveClaim:
    """Make the exclusive form of a claim, which holds in every work tree."""
    return ExclusiveClaim(
        claim.id,
        "exclusive",
        claim.repository,
        claim.project,
        claim.paths,
        claim.holder,
        claim.since_ms,
        claim.expires_ms,
        why=claim.why,
        branch=claim.branch,
        folds=claim.folds,
        process=claim.process,
        key=key,
        tree=claim.top,
    )
