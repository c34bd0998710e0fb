"""opencode's sessions, which are all in one database."""

from __future__ import annotations

from collections.abc import Collection, Sequence

from node.base.agents.parts.sessions import ProcessRole, SessionDatabase, SessionsPart
from node.base.system.process_table import ProcessTable


class _Sessions(SessionsPart):
    database_name = "opencode.db"
    id_chars = 13  # An id begins with the time.
    counts_after_calls = True
    knows_prices = True
    by_folder = True
    process_prefix = "opencode"
    owner_variable = "OPENCODE_SESSION_ID"  # Version 1 does not set it.
    hooked_tools = ("shell", "bash", "write", "edit", "patch", "apply_patch", "read", "grep", "glob", "webfetch")

    def database(self) -> SessionDatabase:
        from node.base.agents.opencode import database

        return database

    def states_answers(self, *, attended: bool) -> bool:
        return attended  # Without a person, opencode refuses in the same words.

    def detaches_only_commands(self, arguments: Sequence[str]) -> bool:
        return "serve" not in arguments  # The server of version 2 also detaches MCP servers.

    def has_started(self, table: ProcessTable, pid: int, threads: Collection[str], agent_pid: int) -> bool:
        return super().has_started(table, pid, threads, agent_pid) or (
            table.variable(pid, "OPENCODE_PID") == str(agent_pid) and not table.variable(pid, self.owner_variable)
        )

    def role_of(self, name: str, arguments: Sequence[str]) -> ProcessRole:
        is_service = "serve" in arguments and "--service" in arguments  # The terminals of version 2 share it.
        return ProcessRole(helper=is_service, server=is_service, shared=is_service)


PART = _Sessions()
