"""Election of a repository's first keeper by a majority of the owner's machines, so that two who ask at once get the
same one.

Source: Lamport, "Paxos Made Simple", 2001; one decree.
"""

from __future__ import annotations

from dataclasses import dataclass, field, replace

from mesh.base.names import NodeId
from node.base.messages.keeper import Ballot, Canvass, Register, Vote
from node.coordination.claims.exclusive.turn import RETRY_MS, Turn

ROUND_MAX = 1 << 48


@dataclass(slots=True)
class Election:
    """This machine as a voter and as a proposer.

    Attributes:
        vote: Its stored state as a voter.
        ballot: Its attempt under way, or None.
        candidate: Set once a majority has promised.
        silent: The voters that were not reached in this attempt.
    """

    vote: Vote | None = None
    ballot: Ballot | None = None
    candidate: Register | None = None
    silent: set[NodeId] = field(default_factory=set)
    _replies: dict[NodeId, Vote] = field(default_factory=dict)
    _round: int = 0
    _retry_ms: int = 0

    def campaign(self, turn: Turn) -> None:
        """Begin an attempt, unless one is under way; machines wait different times, so that they do not outbid each
        other for ever.
        """
        if self.ballot is not None and turn.now_ms < self._retry_ms:
            return
        self._round = min(max(self._round, self.vote.promised.round if self.vote else 0) + 1, ROUND_MAX)
        self.ballot, self.candidate, self._replies, self.silent = Ballot(self._round, turn.me), None, {}, set()
        self._retry_ms = turn.now_ms + RETRY_MS * (1 + sorted(turn.voters).index(turn.me) % 3)
        # Its own promise is stored before the others hear of the ballot, so a restart never uses one twice.
        self.on_canvass(turn, turn.me, Canvass(turn.repository, None, self.ballot, None))
        for node in sorted(turn.voters - {turn.me}):
            turn.send(node, Canvass(turn.repository, None, self.ballot, None))

    def is_hopeless(self, turn: Turn) -> bool:
        """Return whether too many voters were not reached."""
        return 2 * len(turn.voters - self.silent) <= len(turn.voters)

    def on_canvass(self, turn: Turn, sender: NodeId, canvass: Canvass) -> None:
        """Promise or vote, unless a higher ballot has a promise."""
        vote = self.vote or Vote(turn.repository, None, canvass.ballot, None, None)
        if canvass.ballot >= vote.promised:
            vote = replace(vote, promised=canvass.ballot)
            if canvass.candidate is not None:
                vote = replace(vote, voted=canvass.ballot, candidate=canvass.candidate)
        if vote != self.vote:
            self.vote = vote
            turn.save("vote", "", vote)
        turn.send(sender, vote)

    def on_vote(self, turn: Turn, sender: NodeId, vote: Vote, own: Register) -> Register | None:
        """Count a reply, and return the register once it is chosen; ``own`` is proposed if nobody has voted yet."""
        self._round = max(self._round, min(vote.promised.round, ROUND_MAX))
        if self.ballot is None or self.ballot != (vote.promised if self.candidate is None else vote.voted):
            return None
        self._replies[sender] = vote
        if 2 * len(turn.voters & self._replies.keys()) <= len(turn.voters):
            return None
        if self.candidate is not None:
            return self.candidate
        earlier = {one.voted: one.candidate for one in self._replies.values() if one.voted and one.candidate}
        self.candidate, self._replies = earlier[max(earlier)] if earlier else own, {}
        for node in sorted(turn.voters):
            turn.send(node, Canvass(turn.repository, None, self.ballot, self.candidate))
        return None
