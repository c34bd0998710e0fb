"""This machine's past sessions by project, and the messages that a person typed in them. Everything here blocks."""

from __future__ import annotations

import os
from collections import Counter
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path
from typing import NamedTuple

from hive.distil.recurring import INPUT_CHARS_MAX, SENT_CHARS_MAX, Message, is_short, reason_to_skip, short_message
from mesh.base.crypto import digest
from mesh.base.db import Connection
from mesh.base.names import project_from
from mesh.base.readonly_db import read_once
from node.base.agents.catalog import JOB_AGENTS
from node.base.agents.say_label import LABEL
from node.base.agents.transcript import BadLine
from node.base.projects.clones import read_clones
from node.base.projects.identity import short_id
from node.learning.distil.typed_words import InboxAnswers, typed_words
from node.learning.observe.repositories import repository_at
from node.sessions.transcripts import store
from node.sessions.transcripts.failures_and_corrections import MUTED_MS, mute_times
from node.sessions.transcripts.given_prompts import was_given
from node.sessions.transcripts.reader import each_row
from node.sessions.transcripts.workspace import read_identified_place, read_place

SESSIONS_MAX = 2_000
"""The latest sessions of a machine that are looked at."""
READ_SESSIONS_MAX = 200
"""The latest sessions of a project that are read for one question."""

Place = tuple[str, str]
"""The name of a project, and the identity of its repository or nothing."""


class PastSession(NamedTuple):
    """A session that a person attended, and whose transcript exists.

    Attributes:
        folder: The one in which it began.
        project: The name that was stored for it; only a guess if its folder was gone by then.
    """

    agent: str
    session: str
    path: str
    folder: str
    project: str
    model: str
    last_ms: int

    @property
    def mark(self) -> str:
        """A short hash under which facts about it are stored."""
        return mark_of(f"{self.agent} {self.session}")


@dataclass(frozen=True, slots=True)
class Project:
    """A repository with all its clones and work trees, or a folder without one; the newest session is first."""

    name: str
    repository: str
    sessions: list[PastSession] = field(default_factory=list)

    @property
    def key(self) -> str:
        """The name under which facts about it are stored."""
        return short_id(self.repository) or f"folder {self.name}"


class History(NamedTuple):
    """The projects by key, the one that was used last first; and the sessions of vanished folders without a project."""

    projects: dict[str, Project]
    homeless: list[PastSession]


class Reading(NamedTuple):
    """The messages of some sessions, the oldest first.

    Attributes:
        left_out: The number of sessions for which there was no room.
        unread: The numbers of the other sessions' messages that are left out or cut, by reason.
    """

    messages: list[Message]
    left_out: int
    unread: Counter[str]


def mark_of(text: str) -> str:
    """Hash a session's id or a folder's path."""
    return digest(text.encode(errors="replace"), size=16, person=b"hivemesh-past")[:8].hex()


def project_at(history: History, folder: str) -> Project | None:
    """Return the project of a folder; outside a repository without sessions of its own, the one that was used last."""
    place = read_identified_place(folder)
    project = history.projects.get(Project(place.project or "", place.repository).key)
    if project is None and not place.top:
        return next(iter(history.projects.values()), None)
    return project


class PastSessions:
    """Reads the history from ``sessions.db`` and the transcripts."""

    def __init__(self, sessions_db: Path, gate_dir: str, answers: Callable[[], InboxAnswers] = InboxAnswers) -> None:
        self._answers = answers
        self._sessions_db = sessions_db
        self._gate_dir = gate_dir
        self._known: dict[store.SessionRow, PastSession | None] = {}

    def history(self, assigned: Mapping[str, Place]) -> History:
        """Sort the sessions into projects; ``assigned`` has name and repository by the mark of a vanished folder."""
        read_once(self._sessions_db, self._update)
        sessions = list(filter(None, list(self._known.values())))
        places = {key: _present_place(*key) for key in {(session.folder, session.project) for session in sessions}}
        present = set(filter(None, places.values()))
        history = History({}, [])
        for session in sessions:
            key = session.folder, session.project
            places[key] = places[key] or self._recorded_place(session, present) or assigned.get(mark_of(session.folder))
            place = places[key]
            if place is None:
                history.homeless.append(session)
            elif place[0]:
                project = Project(*place)
                history.projects.setdefault(project.key, project).sessions.append(session)
        return history

    def _update(self, connection: Connection) -> None:
        rows = [row for row in store.sessions_since(connection, 0, SESSIONS_MAX) if row.agent in JOB_AGENTS]
        # Decoding a state is the slow part, and most sessions never change again.
        self._known = {row: self._known[row] if row in self._known else _past(connection, row) for row in rows}

    def _recorded_place(self, session: PastSession, present: Collection[Place]) -> Place | None:
        """Return the project that a vanished work tree had, if that was recorded and its name is unique."""
        if session.project == project_from(os.path.basename(session.folder)):
            return None
        here = [repository for name, repository in present if name == session.project]
        repositories = read_clones(self._gate_dir).repositories(session.project, here)
        return (session.project, repositories[0]) if len(repositories) == 1 else None

    def read(self, sessions: Sequence[PastSession], is_wide: bool) -> Reading:
        """Read the messages of the newest sessions, as far as one question has room and the consent reaches."""
        taken: list[list[Message]] = []
        seen: set[tuple[int, str]] = set()
        room = INPUT_CHARS_MAX
        answers, unread = self._answers(), Counter[str]()
        for session in sessions[:READ_SESSIONS_MAX]:
            # A fork repeats the messages of its origin.
            typed = [one for one in self._typed(session, is_wide, answers) if (one[0].at_ms, one[0].text) not in seen]
            messages = [message for message, reason in typed if not reason]
            size = sum(len(message.text) for message in messages)
            if size > room and taken:
                break
            while size > room:
                size -= len(messages.pop(0).text)
                unread["no_room"] += 1
            seen.update((message.at_ms, message.text) for message, _ in typed)
            unread.update(reason for _, reason in typed if reason)
            unread.update("cut" for message in messages if len(message.text) >= SENT_CHARS_MAX)
            taken.append(messages)
            room -= size
        oldest_first = [message for messages in reversed(taken) for message in messages]
        return Reading(oldest_first, len(sessions) - len(taken), unread)

    def _typed(self, session: PastSession, is_wide: bool, answers: InboxAnswers) -> Iterator[tuple[Message, str]]:
        """Yield each message with the reason why a model does not get it, if there is one."""
        muted = read_once(self._sessions_db, partial(mute_times, agent=session.agent, session=session.session))
        with suppress(OSError, BadLine):  # The agent deletes old transcripts.
            for row, words, is_other_kind in typed_words(session.agent, session.path):
                at_ms = row.at_ms or session.last_ms
                is_further = is_other_kind or is_short(words)
                message = Message(session.agent, session.session, at_ms, short_message(words), is_further)
                # A labelled message may come from a script or a phone.
                is_delivered = LABEL in row.text or any(0 <= at_ms - mute_ms <= MUTED_MS for mute_ms in muted)
                if (
                    is_delivered
                    or was_given(self._gate_dir, row.text)
                    or (row.results and answers.may_have_sent(at_ms))
                ):
                    yield message, "sent_through_hivemesh"
                elif message.text:
                    yield message, reason_to_skip(words, is_further=is_further, is_wide=is_wide)


def _present_place(folder: str, stored_name: str) -> Place | None:
    """Return the project of a folder that exists, or that lay inside a repository of its stored name."""
    place = read_place(folder)
    if os.path.isdir(folder) or (place.top and place.project == stored_name):
        return place.project or "", repository_at(folder, place.project or "")
    return None


def _past(connection: Connection, row: store.SessionRow) -> PastSession | None:
    position = store.main_position(connection, row.agent, row.session)
    if position is None or position.helper or not os.path.exists(position.path):
        return None
    state = position.state
    if state.parent or not state.turns or not state.folder or not state.project:
        return None
    if state.person is False and not state.in_app and not _began_in_app(row.agent, position.path):
        return None
    model = state.model or ""
    return PastSession(row.agent, row.session, position.path, state.folder, state.project, model, row.last_ms)


def _began_in_app(agent: str, path: str) -> bool:
    """Look at the transcript itself, since the states that released versions stored take apps for scripts."""
    with suppress(OSError, BadLine):
        return next((row.in_app for row in each_row(agent, path) if row.person is not None), False)
    return False
