"""The pure core of one repository on one machine: the register of its keeper, and the parts that this machine plays.

No two holders believe overlapping claims, because a holder counts a claim from its request and stops early, the keeper
counts from its commit and frees late, and a new keeper opens only when each machine has said that it believes nothing
of an earlier one, or the longest claim of that one is over. The exception is a keeper that is replaced while it is cut
off and goes on granting; when the two meet, the claims of the lower epoch are lost.
"""

from __future__ import annotations

from collections.abc import Callable, Collection
from dataclasses import dataclass, field, replace

from mesh.base.clock import Now
from mesh.base.names import NodeId
from node.base.messages.keeper import (
    EPOCH_MAX,
    TOKENS_PER_EPOCH,
    Answer,
    Appoint,
    Ask,
    Canvass,
    Changes,
    Free,
    Note,
    Progress,
    Register,
    Vote,
)
from node.coordination.claims.exclusive.election import Election
from node.coordination.claims.exclusive.held_periods import HeldPeriod, HeldPeriods
from node.coordination.claims.exclusive.holder import ANSWER_MS, Holder, Own
from node.coordination.claims.exclusive.keeper import Grant, Keeper, Office
from node.coordination.claims.exclusive.mirror import Mirror
from node.coordination.claims.exclusive.turn import LATE_MS, RETRY_MS, Action, Turn
from node.coordination.claims.exclusive.view import ExclusiveClaim

GREET_MS = 60_000
"""Time after a start, or after a new keeper became known, in which the table is asked for until it comes."""


@dataclass(frozen=True, slots=True)
class Standing:
    """The stored register, with what this machine granted under earlier ones.

    Attributes:
        owed_ms: Steady time by which all that is over.
        handed_over: This register is the one that replaced this machine as the keeper.
        token: The last one that it gave.
    """

    register: Register | None = None
    owed_ms: int = 0
    handed_over: bool = False
    token: int = 0


@dataclass(slots=True)
class Stored:
    """The rows of one repository."""

    standing: Standing = field(default_factory=Standing)
    vote: Vote | None = None
    office: Office | None = None
    grants: list[Grant] = field(default_factory=list)
    own: list[Own] = field(default_factory=list)
    periods: list[HeldPeriod] = field(default_factory=list)


@dataclass(frozen=True, slots=True)
class Start:
    """The first event; ``rebooted`` if the stored times are those of another boot."""

    stored: Stored
    rebooted: bool = False


@dataclass(frozen=True, slots=True)
class Tick:
    """A second has passed; ``stopped`` has the ids of the claims whose process does not run."""

    stopped: Collection[str] = ()


@dataclass(frozen=True, slots=True)
class Received:
    """A message has arrived."""

    sender: NodeId
    message: Note


@dataclass(frozen=True, slots=True)
class Bounced:
    """A machine could not be reached."""

    node: NodeId


@dataclass(frozen=True, slots=True)
class Learned:
    """A record names a keeper."""

    register: Register


@dataclass(frozen=True, slots=True)
class Take:
    """Somebody here wants a claim."""

    claim: ExclusiveClaim
    life_s: int
    wait_ms: int = 0


@dataclass(frozen=True, slots=True)
class Abandon:
    """Nobody waits for a claim any more."""

    id: str


@dataclass(frozen=True, slots=True)
class Release:
    """Somebody here ends a claim of any machine."""

    id: str
    cause: str = "freed"


@dataclass(frozen=True, slots=True)
class Refresh:
    """Somebody here needs the table as it is now."""


@dataclass(frozen=True, slots=True)
class Nominate:
    """A person here makes a machine the keeper."""

    node: NodeId


Event = Start | Tick | Received | Bounced | Learned | Take | Abandon | Release | Refresh | Nominate


@dataclass(frozen=True, slots=True)
class Machine:
    """This machine among those of its owner.

    Attributes:
        store: Id of its database.
        run: Random at each start.
        voters: Lists the machines that take part, this one included.
    """

    me: NodeId
    store: bytes
    run: bytes
    voters: Callable[[], frozenset[NodeId]]
    name_of: Callable[[NodeId], str]


class Core:
    """Handles the events of one repository."""

    def __init__(self, repository: bytes, machine: Machine) -> None:
        self.repository, self._machine = repository, machine
        self.standing = Standing()
        self.election, self.mirror, self.holder = Election(), Mirror(), Holder(HeldPeriods())
        self.keeper: Keeper | None = None
        self._saved = self.standing
        self._greet_ms = self._retry_ms = self._appointed_ms = 0

    def is_busy(self, now_ms: int) -> bool:
        """Return whether it needs ticks."""
        is_greeting = not self.mirror.fresh_ms and now_ms < self._greet_ms
        is_holding = any(one.claim.state == "held" or one.claim.process for one in self.holder.own.values())
        is_keeping = self.keeper is not None and self.keeper.is_busy(now_ms)
        return bool(
            is_greeting or is_holding or is_keeping or self.holder.requests or self._appointed_ms or self._unwanted()
        )

    def handle(self, event: Event, now: Now) -> list[Action]:
        """Return the actions for an event."""
        machine = self._machine
        turn = Turn(
            self.repository, machine.me, machine.voters(), self.standing.register, int(now.steady_s * 1000), now.wall_ms
        )
        self.holder.expire(turn)
        if self.keeper is not None:
            self.keeper.expire(turn)
        self._dispatch(turn, event)
        if turn.register is None:
            self._elect(turn)
        if self.keeper is not None:
            self.keeper.push(turn)
        self.standing = replace(self.standing, register=turn.register)
        if self.standing != self._saved:
            self._saved = self.standing
            turn.save("standing", "", self.standing)
        return turn.actions

    def _dispatch(self, turn: Turn, event: Event) -> None:
        match event:
            case Start():
                self._start(turn, event)
            case Tick():
                self._tick(turn, event)
            case Received():
                self._receive(turn, event.sender, event.message)
            case Bounced() if turn.register is None:
                self.election.silent.add(event.node)
            case Bounced() if turn.register is not None and event.node == turn.register.keeper:
                self.holder.on_silence(turn)
            case Learned():
                self._learn(turn, event.register)
            case _:
                self._obey(turn, event)

    def _obey(self, turn: Turn, event: Event) -> None:
        match event:
            case Take():
                self.holder.take(turn, event.claim, event.life_s, event.wait_ms)
            case Abandon():
                self.holder.abandon(turn, event.id)
            case Release():
                self._release(turn, event)
            case Refresh():
                self._tell_progress(turn, turn.now_ms)
            case Nominate():
                turn.send(event.node, Appoint(self.repository, turn.register))

    def _release(self, turn: Turn, event: Release) -> None:
        row = self.mirror.rows.get(event.id)
        if event.id in self.holder.own or event.id in self.holder.requests:
            self._announce_end(turn, event.id)
            self.holder.free(turn, event.id, event.cause)
        elif turn.register is not None:
            turn.send(
                row.node if row and row.is_former else turn.register.keeper,
                Free(self.repository, turn.register, event.id),
            )

    def _announce_end(self, turn: Turn, key: str) -> bool:
        """Tell all machines of the end of an own claim if an earlier keeper granted it, since no table has it; returns
        whether it is one.
        """
        own = self.holder.own.get(key)
        if own is None or turn.register is None or own.term == turn.register.term:
            return False
        for node in sorted(turn.voters - {turn.me}):
            turn.send(node, Free(self.repository, turn.register, key))
        return True

    def _on_free(self, turn: Turn, sender: NodeId, key: str) -> None:
        if (row := self.mirror.rows.get(key)) is not None and row.is_former and row.node == sender:
            del self.mirror.rows[key]
        if self._announce_end(turn, key):
            self.holder.lose(turn, key, "revoked")
        elif self.keeper is not None:
            self.keeper.on_free(turn, sender, key)

    def _start(self, turn: Turn, event: Start) -> None:
        stored = event.stored
        self.standing = self._saved = stored.standing
        turn.register, self.election.vote = stored.standing.register, stored.vote
        if event.rebooted:
            self.standing = replace(self.standing, owed_ms=0, handed_over=False)
        self.holder.periods.rows = {one.claim.id: one for one in stored.periods}
        self.holder.load(turn, stored.own, rebooted=event.rebooted)
        if turn.register is None:
            return
        if stored.office is not None and turn.register.store == self._machine.store:
            self.keeper = Keeper(stored.office, self._run(turn.register))
            self.keeper.load(turn, stored.grants, rebooted=event.rebooted)
            if turn.register.keeper != turn.me:  # This machine has changed its key, and with it its id.
                self.standing = replace(self.standing, owed_ms=self.keeper.resign(turn), token=self.keeper.office.token)
                self._take_over(turn)
        elif turn.register.keeper == turn.me:
            self._take_over(turn)
        self._greet_ms = turn.now_ms + GREET_MS
        self._tell_progress(turn, turn.now_ms)

    def _tick(self, turn: Turn, event: Tick) -> None:
        self.holder.tick(turn, event.stopped)
        self.mirror.expire(turn.now_ms)
        if turn.now_ms >= self._retry_ms:
            self._retry_ms = turn.now_ms + RETRY_MS
            self._give_back(turn)
            if not self.mirror.fresh_ms and turn.now_ms < self._greet_ms:
                self._tell_progress(turn, turn.now_ms)

    def _receive(self, turn: Turn, sender: NodeId, message: Note) -> None:
        if message.register is not None:
            self._learn(turn, message.register)
        if turn.register is None:
            self._receive_without_keeper(turn, sender, message)
        elif message.register is None or message.register.term != turn.register.term:
            turn.send(sender, Note(self.repository, turn.register))
        else:
            self._receive_in_term(turn, sender, message, is_from_keeper=sender == turn.register.keeper)

    def _receive_without_keeper(self, turn: Turn, sender: NodeId, message: Note) -> None:
        match message:
            case Appoint():
                self._appointed_ms = self._appointed_ms or turn.now_ms + ANSWER_MS // 2
            case Canvass():
                self.election.on_canvass(turn, sender, message)
            case Vote() if chosen := self.election.on_vote(turn, sender, message, self._candidate(turn)):
                self._learn(turn, chosen)

    def _receive_in_term(self, turn: Turn, sender: NodeId, message: Note, *, is_from_keeper: bool) -> None:
        keeper = self.keeper
        match message:
            case Appoint():
                if keeper is None:
                    self._take_over(turn)
                turn.send(sender, Note(self.repository, turn.register))
            case Ask() if keeper is not None:
                keeper.on_ask(turn, sender, message)
            case Free():
                self._on_free(turn, sender, message.id)
            case Progress() if keeper is not None:
                keeper.on_progress(turn, sender, message)
            case Answer() if is_from_keeper:
                self.holder.on_answer(turn, message)
            case Changes() if is_from_keeper:
                self._on_changes(turn, message)

    def _elect(self, turn: Turn) -> None:
        if not self.holder.requests and not self._appointed_ms:
            self.election.ballot = None
            return
        self.election.campaign(turn)
        if self._appointed_ms and turn.now_ms >= self._appointed_ms:
            self._learn(turn, self._candidate(turn))  # A person's word stands in for the majority.
        elif self.election.is_hopeless(turn):
            self.holder.on_silence(turn)
            if not self.holder.requests and not self._appointed_ms:
                self.election.ballot = None

    def _candidate(self, turn: Turn) -> Register:
        before = turn.register
        epoch = min(max(before.epoch + 1 if before else 1, turn.wall_ms // 1000), EPOCH_MAX)
        return Register(epoch, turn.me, self._machine.store, 0, before.longest_s if before else 0)

    def _run(self, register: Register) -> bytes:
        return (int.from_bytes(self._machine.run) ^ register.epoch).to_bytes(8)

    def _learn(self, turn: Turn, register: Register) -> None:
        before = turn.register
        if before is not None and register.rank <= before.rank:
            return
        if before is not None and register.term == before.term:
            turn.register = register
            return
        owed_ms, token = (0, 0) if self.keeper is None else (self.keeper.resign(turn), self.keeper.office.token)
        self.standing = Standing(
            register, max(owed_ms, self.standing.owed_ms), self.keeper is not None, max(token, self.standing.token)
        )
        turn.register, self.keeper = register, None
        is_appointed, self._appointed_ms = self._appointed_ms, 0
        if (register.keeper, register.store) == (turn.me, self._machine.store):
            self._begin(turn, Office(register.epoch * TOKENS_PER_EPOCH, is_open=True))
        elif register.keeper == turn.me or is_appointed:
            self._take_over(turn)
        else:
            self._follow(turn)

    def _take_over(self, turn: Turn) -> None:
        turn.register = register = self._candidate(turn)
        self.standing = replace(self.standing, handed_over=False)
        self._begin(
            turn,
            Office(
                register.epoch * TOKENS_PER_EPOCH,
                is_open=False,
                assumed_ms=turn.now_ms + register.longest_s * 1000 + LATE_MS,
            ),
        )

    def _begin(self, turn: Turn, office: Office) -> None:
        assert turn.register is not None
        self.keeper = Keeper(office, self._run(turn.register))
        self.keeper.load(turn, (), rebooted=False)
        turn.save("office", "", office)
        self._follow(turn)

    def _follow(self, turn: Turn) -> None:
        self.mirror.on_keeper()
        self._greet_ms = turn.now_ms + GREET_MS
        self._tell_progress(turn, turn.now_ms)
        self.holder.on_keeper(turn)

    def _on_changes(self, turn: Turn, changes: Changes) -> None:
        assert turn.register is not None
        granted = self.mirror.apply(turn, changes, self._machine.name_of)
        for key, own in list(self.holder.own.items()):
            if own.term != turn.register.term and not changes.closed_ms:
                self.holder.lose(turn, key, "keeper_changed")
        for claim in granted:
            if (row := self.mirror.rows.get(claim.id)) is not None and row.is_revoked:
                self.holder.lose(turn, claim.id, "revoked")
            self.holder.periods.see(turn, claim)
        if changes.entries:
            self._give_back(turn)
        self._tell_progress(turn, 0)

    def _unwanted(self) -> list[str]:
        """List this machine's rows in the table that it does not know, as after a lost message, or that
        were revoked.
        """
        own, requests, me = self.holder.own, self.holder.requests, self._machine.me
        mine = ((key, row) for key, row in self.mirror.rows.items() if row.node == me and not row.is_former)
        return [
            key
            for key, row in mine
            if key not in requests and (key not in own or (row.is_revoked and own[key].claim.state == "lost"))
        ]

    def _give_back(self, turn: Turn) -> None:
        if turn.register is not None:
            for key in self._unwanted()[:32]:
                turn.send(turn.register.keeper, Free(self.repository, turn.register, key))

    def _tell_progress(self, turn: Turn, stamp: int) -> None:
        if turn.register is not None:
            token = max([self.standing.token, *(one.claim.token or 0 for one in self.holder.periods.rows.values())])
            earlier = self.holder.believed_ms(turn), turn.until(self.standing.owed_ms), self.standing.handed_over, token
            turn.send(
                turn.register.keeper,
                Progress(self.repository, turn.register, self.mirror.run, self.mirror.upto, stamp, *earlier),
            )
