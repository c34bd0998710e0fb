"""opencode's sessions, which are all in one database."""

from __future__ import annotations

from node.base.agents.parts.sessions import SessionDatabase, SessionsPart


class _Sessions(SessionsPart):
    database_name = "opencode.db"
    by_folder = True
    process_prefix = "opencode"

    def database(self) -> SessionDatabase:
        from node.base.agents.opencode import database

        return database

    def states_answers(self, *, attended: bool) -> bool:
        return attended  # Without a person, opencode refuses in the same words.


PART = _Sessions()
