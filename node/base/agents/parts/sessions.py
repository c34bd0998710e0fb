"""Interface of an agent's part ``sessions``: its transcripts, its processes, and what its hooks leave unsaid.

Every member has a default. The defaults describe an agent of which only hook events are known. An agent that writes one
JSON record a line needs ``roots``, ``owner_of`` and ``parse``; the rest is for agents that differ in some way.

A parser must accept any value in any field. It ends each turn with ``ENDED`` or a ``final`` reply. Each ``TokenUsage``
has an id that stays the same in copies of the session, and its ``input`` excludes cached tokens. The first row of a
fork has ``forked``, and a result that may have failed before the hook has ``ran=False``.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING, NamedTuple, Protocol

from mesh.base.errors import Refused
from node.base.agents.transcript import Owner, ProcessNote, Row, TokenUsage, ToolCall, ToolResult

if TYPE_CHECKING:
    from node.base.system.process_table import ProcessTable

STATUS_BYTES_MAX = 64 << 10
"""Bytes of a process's status file; a larger one is ignored."""

Cursor = tuple[int, bytes]
"""Place and id of a message in a database."""
LeftOut = Callable[[ToolCall, ToolResult, int, str | None], None]
"""Takes a call that a skimmer leaves out, with its result, the time and the working folder."""


class Listed(NamedTuple):
    """A session in a database.

    Attributes:
        helper: It is a sub-agent's.
        checksum: Changes with its latest messages, which ``updated_ms`` need not.
    """

    session: str
    helper: bool
    updated_ms: int
    checksum: int


@dataclass(slots=True)
class MessagesRead:
    """Result of reading on in a session of a database.

    Attributes:
        cursor: The last message that will not change any more; the next reading starts after it.
        bad: Number of invalid records up to it.
    """

    cursor: Cursor
    messages: int = 0
    bytes_read: int = 0
    bad: int = 0
    more: bool = False


class SessionDatabase(Protocol):
    """Reader of an agent's SQLite database, in which a session has the path ``DATABASE/ID``.

    Its functions block, and raise BadLine if the database is locked, damaged or has other tables.
    """

    def list_sessions(self, database: str, limit: int) -> list[Listed]:
        """List the most recently updated sessions."""

    def read_after(
        self, path: str, cursor: Cursor, budget_bytes: int, take: Callable[[Row], None]
    ) -> MessagesRead | None:
        """Pass on the events of a session after a cursor; None if the session does not exist."""

    def last_rows(self, path: str, bytes_max: int) -> list[Row]:
        """Read the events of a session's last messages, oldest first; empty if they cannot be read."""

    def each_row(self, path: str) -> Iterator[Row]:
        """Yield the events of a whole session, oldest first."""


class Skimming(Protocol):
    """Faster parser of one old transcript, which leaves out the calls that no person has answered."""

    def parse(self, line: bytes) -> Sequence[Row]:
        """Return the events of the next line."""

    def last_ms(self) -> int:
        """Return the time of the last line that was left out."""


class ProcessRole(NamedTuple):
    """What a process of an agent is for.

    Attributes:
        helper: It is never guessed to show a session because of its folder.
        server: It has sessions on behalf of other programs.
        shared: It is the server that all terminals share, which keeps a session after its terminal was closed.
        standalone: It works without that server.
    """

    helper: bool = False
    server: bool = False
    shared: bool = False
    standalone: bool = False


class HistoryBase(NamedTuple):
    """The history with which a file begins, and which lies in an earlier one.

    Attributes:
        at_ms: Time at which the file began.
        is_rewind: It continues the same session. Otherwise it is a fork.
        patterns: Glob patterns of the earlier file; none if no history is kept.
        end_bytes: Length of the part of that file which is kept.
    """

    at_ms: int
    is_rewind: bool
    patterns: tuple[str, ...]
    end_bytes: int


class TypedPrompt(NamedTuple):
    """A prompt that came from the agent's own input box, and the time at which it was entered."""

    text: str
    at_ms: int


class TurnSandbox(NamedTuple):
    """The limits of an agent's own sandbox in a turn."""

    is_read_only: bool = False
    is_offline: bool = False


class PromptLink(NamedTuple):
    """A prompt's own id, and that of the line which it follows; empty for the first."""

    parent: str
    own: str
    at_ms: int


class IdleSession(NamedTuple):
    """A session that is to be woken or steered.

    Attributes:
        folder: The agent's folder that has the session.
        program: Name or path of the agent's program.
        served: The session is in the server that all terminals share.
    """

    session: str
    folder: Path
    program: str
    served: bool


class SessionsPart:
    """Finds and reads the agent's sessions. Methods that take bytes must cope with any bytes."""

    # Transcripts

    roots: tuple[str, ...] = ()
    """Folders with transcripts, relative to the agent's folder. Only files named ``*.jsonl`` are looked at."""
    depth = 5
    """Levels of folders below a root that can have transcripts; deeper ones are not looked at."""
    database_name = ""
    """Name of the database in the agent's folder, for an agent that keeps one instead; see :meth:`database`."""
    rewrites = False
    """A line replaces earlier ones with the same message id."""
    spans_files = False
    """A conversation can go on in another file. Otherwise further files of a session are copies."""
    rewinds_in_file = False
    """After a rewind the same file goes on; see :meth:`prompt_link`."""
    sidecar_suffix = ""
    """Ending of a sidecar that is named after its transcript, and may be written later."""
    id_chars = 8
    """Characters at the start of a session's id that tell it from others."""
    quota_outlasts_replies = False
    """The transcript states the quota regularly. Otherwise it states only a refusal, which the next reply ends."""
    counts_after_calls = False
    """The tokens of a reply are written only when its tool calls have ended."""
    knows_prices = False
    """The agent states the cost of each reply from its own list of prices, or none if it has no price."""
    message_mark = b""
    """Pattern that each line with a prompt, a reply or a shell command matches; without one, a search parses all."""
    retention: tuple[str, int] | None = None
    """The key in its ``settings.json`` for the days after which it deletes a conversation, and the default."""
    unsaved_option = ""
    """Its option with which it writes no transcript, so that nothing is counted."""
    infers_answers = False
    """The transcript does not say who allowed a call, but has the approval policy and the time that a call waited."""

    def owner_of(self, parts: Sequence[str]) -> Owner | None:
        """Return the session of a file, given the parts of its path below a root; None if it is no transcript."""
        return None

    def parse(self, line: bytes) -> Sequence[Row]:
        """Convert one line to its events; raises BadLine if it is not a record."""
        return ()

    def sidecar_of(self, path: str) -> str | None:
        """Return the file with further facts about a transcript, such as its title."""
        return None

    def parse_sidecar(self, data: bytes, session: str) -> Row | None:
        """Convert the end of that file to an event, given the session in the transcript's path."""
        return None

    def earlier_files(self, path: str) -> str | None:
        """Return a glob pattern of the files whose first line names the session of a file that names none."""
        return None

    def history_base(self, path: str, first_line: bytes) -> HistoryBase | None:
        """Read where a file has its history; None if it has none. Raises BadLine."""
        return None

    def prompt_link(self, line: bytes) -> PromptLink | None:
        """Read the place of a prompt in its conversation; None for any other line. Raises BadLine."""
        return None

    def lacks_prose(self, line: bytes) -> bool:
        """Tell cheaply that a line has no prompt, reply or title, to speed up a search; False if that is not sure."""
        return False

    def lacks_message(self, line: bytes) -> bool:
        """Tell cheaply that a line has no prompt, reply or shell command although it matches ``message_mark``."""
        return False

    def skimmer(self, left_out: LeftOut, count: Callable[[TokenUsage], None]) -> Skimming | None:
        """Return a faster parser for the first scan of old transcripts; ``count`` takes the replies left out."""
        return None

    def database(self) -> SessionDatabase:
        """Return the reader of the database that ``database_name`` names."""
        raise AssertionError("only an agent with a database_name is asked for its database")

    def states_answers(self, *, attended: bool) -> bool:
        """Tell whether a result's verdict proves a person's answer; scripts and sub-agents are not attended."""
        return False

    def without_bookkeeping(self, output: str) -> str:
        """Remove what the agent adds to the output of a call, and a reader does not need."""
        return output

    # Hook events

    starts_with_prompt = False
    """``SessionStart`` is fired only as part of the first turn."""
    reloads_silently = False
    """A rewind or a resumption fires ``SessionEnd``, and then only a new line or lock shows that it goes on."""
    writes_end_after_stop = False
    """The transcript gets the end of a turn only after all hooks of ``Stop`` have let it end."""
    stop_joins_replies = False
    """The text of ``Stop`` has all replies of the turn, so the last words are taken from the transcript."""
    gate_ends_silently = False
    """The gate can end a turn, and then no ``Stop`` is fired."""
    polls_during_hooks = False
    """While a hook keeps a call waiting, the agent goes on asking its model."""

    hooked_tools: Collection[str] = ()
    """The tools whose calls reach the hook; empty if all do."""

    def is_hooked(self, tool: str) -> bool:
        """Tell whether every call of a tool, by its name in the transcript, fires ``PreToolUse``."""
        return not self.hooked_tools or tool in self.hooked_tools

    version_start = b""
    """Pattern of what stands before the agent's version in a transcript; empty if it has none."""

    # Processes

    status_folder = ""
    """Folder, relative to the agent's, with a file ``PID.json`` for each process; see :meth:`parse_status`."""
    keeps_open = False
    """A process keeps the transcripts of its sessions open for writing."""
    by_folder = False
    """Only its working folder shows which session a process has."""
    process_prefix = ""
    """Start of the name of its processes, for ``keeps_open`` and ``by_folder``."""
    process_name = ""
    """Their whole name instead, if the names of other programs begin with it."""
    scripts: tuple[str, ...] = ()
    """File names of its script, if the agent itself runs in Node.js."""
    command_variable = ""
    """Variable in which the agent tells a command the id of its session or sub-agent."""
    helper_prefix = ""
    """Start of the names of child processes that are part of the agent, and not commands."""
    guesses_owner = False
    """:meth:`has_started` may take the command of another session for this one's."""
    owner_variable = ""
    """Like ``command_variable``, but only read to end or name commands. Of the children that lead a session of the
    kernel, only commands may have it.
    """
    command_pattern = ""
    """Regular expression for the arguments of the shell in which the agent runs a command, if it has no variable."""
    commands_outlast_calls = False
    """The agent stops waiting for a command after some seconds, and asks for its output with further calls."""

    def detaches_only_commands(self, arguments: Sequence[str]) -> bool:
        """Tell whether commands are the only children of a process of the agent that lead a session of the kernel."""
        return False

    def has_started(self, table: ProcessTable, pid: int, threads: Collection[str], agent_pid: int) -> bool:
        """Tell whether a process that has left the agent came of a command of a session or its sub-agents."""
        return bool(self.owner_variable) and table.variable(pid, self.owner_variable) in threads

    def parse_status(self, data: bytes) -> ProcessNote | None:
        """Parse a file of ``status_folder``; None if it is not valid."""
        return None

    def transcript_of(self, open_path: str) -> str | None:
        """Return the transcript for which a process keeps a file below a root open, for ``keeps_open``."""
        return open_path if open_path.endswith(".jsonl") else None

    def role_of(self, name: str, arguments: Sequence[str]) -> ProcessRole:
        """Tell what a process of the agent is for."""
        return ProcessRole()

    def retries(self, folders: Sequence[Path], sessions: Collection[str], now_ms: int) -> dict[str, int]:
        """Read when each session last repeated a failed request, if the transcript does not say. May block."""
        return {}

    def lock_owner(self, path: str) -> str:
        """Return the session whose lock a file is, else empty. The shared server makes it when it loads the session."""
        return ""

    def creation_of(self, name: str) -> tuple[str, int] | None:
        """Return the id and creation time of a session, given its id or its transcript's path, for :meth:`opener`."""
        return None

    def opener(
        self, folders: Sequence[Path], created_ms: int, starts: Mapping[int, int], clients: dict[str, int]
    ) -> int | None:
        """Read which terminal's process opened a session in the shared server. May block.

        Args:
            folders: The agent's folders.
            created_ms: Time of the session's creation.
            starts: Start time of each of its terminals, by process.
            clients: Process of each connection to the server; the caller keeps what is added.

        Returns:
            Its id, 0 if that cannot be told, or None if it is not logged yet.
        """
        return 0

    # Interruption. An agent whose hook has the act ``end_turn`` needs none of these. Each method takes the agent's
    # folder whose shared server has the session, and raises Refused.

    interrupts = False
    """:meth:`interrupt` ends the turn of a session in the shared server."""

    async def interrupt(self, folder: Path, session: str, *, ends_commands: bool) -> None:
        """End the turns of a session and its sub-agents, and with ``ends_commands`` all their commands too."""
        raise Refused("this agent cannot be interrupted")

    async def pause_goal(self, folder: Path, session: str) -> bool:
        """Pause the goal for which the agent starts turns by itself; returns False if it pursues none."""
        return False

    async def resume_goal(self, folder: Path, session: str) -> None:
        """Let a paused goal go on."""

    def turn_sandbox(self, path: str) -> TurnSandbox:
        """Read from a transcript those limits of the latest turn that hooks do not report; blocks."""
        return TurnSandbox()

    marks_typed_prompts = False
    """Its transcript tells a typed prompt from every other."""

    def last_typed_prompt(self, path: str) -> TypedPrompt | None:
        """With ``marks_typed_prompts``, find the newest one near the end of a transcript."""
        return None

    # Messages. An agent whose hook has the event ``Idle`` is woken by that hook, and needs none of these.

    wakes = False
    """:meth:`wake` starts a turn in an idle session."""
    steers = False
    """:meth:`steer` adds a message to a running turn."""
    takes_text_as_user = True
    """A message that is not typed still counts as the user's word."""
    has_mod = False
    """Its plugin has a mod that submits a text as the user's prompt."""
    holds_back = ""
    """Says why a message that the agent has taken may not begin a turn."""
    inbox_dialog_modes: tuple[str, ...] = ()
    """Permission modes in which a line of :meth:`inbox_line` can put a dialog before the user."""

    async def wake(self, idle: IdleSession, text: str) -> bool:
        """Give a session a text as its next prompt; returns whether the turn has begun, or raises Refused."""
        raise Refused("this agent cannot be woken")

    async def steer(self, working: IdleSession, text: str) -> None:
        """Give a session a text that its model reads before the next tool call, or raise Refused."""
        raise Refused("this agent cannot be steered")

    def inbox_line(self, text: str) -> bytes | None:
        """Encode a message for the socket that a process names in its status file; None without such sockets."""
        return None
