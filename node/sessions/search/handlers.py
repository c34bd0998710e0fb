"""Handler of ``session search``, and both ends of its channel."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from dataclasses import dataclass, replace
from typing import Any

from hive.redaction.redact import redact
from mesh.base.clock import rfc3339
from mesh.base.errors import PeerFault, Refused, Usage
from mesh.base.names import base32, project_from
from mesh.base.ports import Channels, Incoming, Member
from mesh.replica.replica import Replica
from node.base.agents.transcript import encodable, fit, one_line
from node.base.features import Node
from node.base.messages.search import (
    HITS_MAX,
    QUERY_BYTES_MAX,
    SEARCH_MESSAGES,
    SNIPPET_BYTES_MAX,
    AskSearch,
    Hit,
    SearchEnd,
)
from node.base.messages.sessions import TIME_MS_MAX
from node.base.operations.call import Call
from node.base.peers.asking import ask_all, open_request
from node.base.peers.channels import Conversation
from node.base.peers.machine_names import find_machine
from node.base.peers.purposes import PURPOSE_SEARCH
from node.base.peers.rights import RightSettings
from node.base.peers.serving import check_trusted, request_of
from node.base.supervisor import Supervisor
from node.sessions.callers import sessions_of
from node.sessions.feature import SESSION_DETAILS
from node.sessions.search.query import words_of
from node.sessions.search.ranking import added, question_terms, score
from node.sessions.search.scan import SEARCH_S, Found, Scanner
from node.sessions.show.turns import redacted_prose
from node.sessions.transcripts.store import Key

HITS = 20
RANKED = 5
ANSWER_S = SEARCH_S + 10
"""Time that another machine has for its part of a search; then it is named as not heard."""


@dataclass(frozen=True, slots=True)
class SearchHandlers:
    """Searches here and on the user's other machines."""

    scanner: Scanner
    replica: Replica
    channels: Channels
    rights: Callable[[], RightSettings]

    async def serve(self, incoming: Incoming) -> None:
        """Answer another machine; the table of purposes admits only the owner's."""
        check_trusted(incoming, self.replica, self.rights())
        found = await self.scanner.search(request_of(incoming, SEARCH_MESSAGES, AskSearch))
        await Conversation(incoming.channel, SEARCH_MESSAGES).send(*found.hits, *found.ranked, found.end)

    async def search(self, call: Call) -> object:
        """Return the sessions in which the words were said last; to an agent only those of its own project."""
        request, machines = _request(call), self._machines(call)
        words = words_of(request.text)
        own = set(sessions_of(self.scanner.conversations.watcher, call.agent)) if call.agent else set()
        wanted = call.optional_integer("limit", low=1, high=HITS_MAX) or RANKED
        if terms := question_terms(request.text):
            # An agent's own session has the words of its search, and takes no other's place.
            rank_below = min(wanted, RANKED) + len(own)
            ranked_limit = min(wanted + len(own), HITS_MAX)
            request = replace(request, terms=terms, rank_below=rank_below, ranked_limit=ranked_limit)
        answers = await ask_all(
            machines if words else (), lambda one: self._ask(one, request), first=[self.replica.me.node]
        )
        hits = _merged([(machine, found.hits) for machine, found in answers.got], call, lambda hit: hit.at_ms)
        hits = hits[: request.limit]
        listed = {(hit["agent"], hit["session"]) for hit in hits}
        skipped = listed | own if listed else set()
        count = len(listed - own)
        totals = added([found.end.totals for _, found in answers.got])
        best = _merged(
            [(machine, found.ranked) for machine, found in answers.got], call, lambda hit: score(hit.counts, totals)
        )
        ranked = [hit for hit in best if (hit["agent"], hit["session"]) not in skipped]
        refusals = [one for one in answers.missing if isinstance(one.error, Refused)]
        gaps = [row for machine, one in answers.got for row in _left_out(machine, one.end)]
        gaps += [_gap(one.member, "refused", one.sentence("it")) for one in refusals]
        return {
            "hits": hits,
            "ranked": ranked[: wanted - count] if count < RANKED else [],
            "words": words,
            "unheard": [one.member.name for one in answers.missing if one not in refusals],
            "partial": gaps,
        }

    def _machines(self, call: Call) -> list[Member]:
        own = [self.replica.me, *(one for one in self.replica.members() if one.is_in_fleet)]
        named = call.optional_text("machine", bytes_max=256)
        if named is not None:
            return [find_machine(named, own)]
        # A relay must not learn the words.
        return [own[0], *(one for one in own[1:] if not one.is_mere_relay)]

    async def _ask(self, member: Member, request: AskSearch) -> Found:
        if member.node == self.replica.me.node:
            return await self.scanner.search(request)
        hits: list[Hit] = []
        ranked: list[Hit] = []
        async with open_request(
            self.channels, member, PURPOSE_SEARCH, SEARCH_MESSAGES, request, wait_s=ANSWER_S
        ) as conversation:
            while not isinstance(message := await conversation.receive(), SearchEnd):
                if isinstance(message, Hit):
                    (ranked if message.counts.sessions else hits).append(message)
                if not isinstance(message, Hit) or len(hits) > request.limit or len(ranked) > request.ranked_limit:
                    raise PeerFault(f"{member.name} sent an invalid answer to a search")
        return Found(hits, message, ranked)


def _request(call: Call) -> AskSearch:
    """Read the arguments. The text is redacted like a message, so that a secret in it reaches no other machine."""
    text = call.text("text", bytes_max=QUERY_BYTES_MAX)
    if not text.strip():
        raise Usage("the text to search for is empty", hint="hivemesh session search WORDS")
    project = call.optional_text("project", bytes_max=256)
    project = project if project is None or project.isascii() else project_from(encodable(project))
    if call.agent is not None:
        project = project or call.agent.project
        call.check_read(project, "this search")
    since_ms, until_ms = (call.optional_integer(name, low=0, high=TIME_MS_MAX) for name in ("since_ms", "until_ms"))
    return AskSearch(
        fit(redacted_prose(text, redact), QUERY_BYTES_MAX) or " ",
        call.optional_integer("limit", low=1, high=HITS_MAX) or HITS,
        project,
        since_ms or 0,
        TIME_MS_MAX if until_ms is None else until_ms,
        repository=call.agent.repository if call.agent else "",
    )


def _merged(got: Iterable[tuple[Member, list[Hit]]], call: Call, rank: Callable[[Hit], float]) -> list[dict[str, Any]]:
    """Merge the hits; a session that was moved is on two machines, and counts where it went on."""
    hits = [
        (hit, machine)
        for machine, found in got
        for hit in found
        if call.may_read(hit.session.project, hit.session.repository)
    ]
    rows: dict[Key, dict[str, Any]] = {}
    for hit, machine in sorted(hits, key=lambda one: (-rank(one[0]), -one[0].session.last_ms)):
        rows.setdefault((hit.session.agent, hit.session.session), _row(hit, machine))
    return list(rows.values())


def _row(hit: Hit, machine: Member) -> dict[str, Any]:
    known = hit.session
    return {
        "node": base32(machine.node),
        "name": machine.name,
        "agent": one_line(known.agent, 32),
        "session": one_line(known.session, 256),
        "title": known.title and one_line(known.title, 120),
        "project": known.project and one_line(known.project, 64),
        "at": rfc3339(hit.at_ms),
        "role": "user" if hit.by_person else "assistant",
        "snippet": one_line(hit.snippet, SNIPPET_BYTES_MAX),
        **({"rewound": True} if hit.rewound else {}),
    }


def _left_out(machine: Member, end: SearchEnd) -> list[dict[str, Any]]:
    """Describe each way in which a machine's search was not whole."""
    reasons = {
        "time": end.stopped_ms is not None and "ran out of time; older conversations there may be missing",
        "loading": end.loading and "is still reading its transcripts; conversations there may be missing",
        "unreadable": end.unreadable and f"could not read {end.unreadable} of its transcripts to the end",
    }
    return [
        _gap(machine, reason, f"{machine.label} {text}", end.stopped_ms if reason == "time" else None)
        for reason, text in reasons.items()
        if text
    ]


def _gap(machine: Member, reason: str, text: str, until_ms: int | None = None) -> dict[str, Any]:
    until = rfc3339(until_ms)
    return {"node": base32(machine.node), "name": machine.name, "reason": reason, "text": text, "until": until}


def open_search(node: Node, nursery: Supervisor) -> SearchHandlers:
    """Create the handlers."""
    return SearchHandlers(
        Scanner(node.get(SESSION_DETAILS).conversations), node.replica, node.channels, node.live.rights
    )
