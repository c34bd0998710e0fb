"""Filter for the rows of a transcript that comes from another machine.

Only the conversation passes: prompts, replies, calls, their results and summaries. Modes, permissions and their
decisions, hook results, system prompts, tool lists and all unknown rows are dropped; the agent writes its own again
when it resumes. Tried with Claude Code 2.1.357 and Codex 0.177.3.
"""

from __future__ import annotations

import json
from collections import Counter
from collections.abc import Collection
from typing import Any, NoReturn

from mesh.base.crypto import content_id
from node.base.agents.transcript import mapping
from node.hooks.protocol import CLAUDE

Row = dict[str, Any]


def _words(text: str) -> frozenset[str]:
    return frozenset(text.split())


_CLAUDE_TYPES = _words("user assistant summary custom-title ai-title")
_CLAUDE_SYSTEM = _words("compact_boundary microcompact_boundary local_command turn_duration")
_CLAUDE_ATTACHMENTS = _words(
    "queued_command file directory edited_text_file pdf_reference compact_file_reference plan_file_reference "
    "selected_lines_in_ide"
)
_CLAUDE_FIELDS = _words(
    "type subtype uuid parentUuid logicalParentUuid leafUuid sessionId agentId promptId requestId timestamp cwd "
    "gitBranch version userType "
    "entrypoint isSidechain isMeta isCompactSummary isVisibleInTranscriptOnly isApiErrorMessage error origin message "
    "attachment toolUseResult "
    "sourceToolAssistantUUID content level durationMs compactMetadata microcompactMetadata summary customTitle aiTitle"
)
_SIDECAR_FIELDS = _words("agentType isBuiltIn description name toolUseId parentAgentId spawnDepth model finished")
_CODEX_TYPES = _words(
    "response_item compacted token_usage_record inter_agent_communication inter_agent_communication_metadata"
)
_CODEX_EVENTS = _words(
    "task_started task_complete turn_aborted item_completed user_message agent_message agent_reasoning token_count "
    "context_compacted "
    "thread_rolled_back"
)
_CODEX_META = _words(
    "id session_id parent_thread_id timestamp originator cli_version source thread_source agent_nickname agent_path "
    "history_mode "
    "multi_agent_version context_window git"
)
_CODEX_CONTEXT = ("<environment_context>", "<hook_prompt")
_CODEX_COMPACTED = _words("message replacement_history window_number window_id first_window_id previous_window_id")


def _no_constant(word: str) -> NoReturn:
    raise ValueError(word)


def parse_row_untrusted(line: bytes) -> Row | None:
    """Parse one line; None if it is no JSON object."""
    try:
        row = json.loads(line, parse_constant=_no_constant)
    except (ValueError, RecursionError):
        return None
    return row if isinstance(row, dict) else None


def _line(row: Row) -> bytes:
    """Encode a row; empty if that is not possible. Half a surrogate pair becomes its escape again."""
    try:
        return (
            json.dumps(row, ensure_ascii=False, allow_nan=False, separators=(",", ":")).encode(
                errors="backslashreplace"
            )
            + b"\n"
        )
    except (ValueError, RecursionError):
        return b""


def _only(row: Row, fields: Collection[str]) -> Row:
    return {name: value for name, value in row.items() if name in fields}


def _word(row: Row, name: str) -> str:
    value = row.get(name)
    return value if isinstance(value, str) else ""


def clean_sidecar_untrusted(data: bytes) -> bytes:
    """Keep of the facts about a sub-agent of Claude Code those that give no right."""
    return _line(_only(parse_row_untrusted(data) or {}, _SIDECAR_FIELDS))


class ClaudeRows:
    """Rows of one file of Claude Code, which form a tree by their ids; the children of a dropped row go to
    its parent.
    """

    def __init__(self, session: str, folder: str, slug: str = "") -> None:
        self._own = {"sessionId": session, "cwd": folder}
        if slug:
            self._own["slug"] = slug
        self._known: set[object] = set()
        self._dropped: dict[str, str | None] = {}
        self._tail = self._shared = ""

    def have(self, row: Row) -> None:
        """Note a row that the file has already."""
        self._known.add(self._key(row))
        self._tail = _word(row, "uuid") or self._tail

    def take(self, row: Row) -> Row | None:
        """Return a received row as it is added; None if it is dropped or known."""
        uuid, key = _word(row, "uuid"), self._key(row)
        if not self._is_conversation(row):
            self._dropped[uuid] = self._kept(_word(row, "parentUuid"))
            return None
        if key in self._known:
            self._shared = uuid or self._shared
            return None
        row = _only(row, _CLAUDE_FIELDS) | _only(self._own, row)
        for name in _only(row, ("parentUuid", "logicalParentUuid", "leafUuid")):
            row[name] = self._kept(_word(row, name))
        if "compactMetadata" in row:
            row["compactMetadata"] = {
                name: self._relinked(value) for name, value in mapping(row["compactMetadata"]).items()
            }
        if uuid:
            # The agent resumes at one leaf, so the new rows follow whatever this machine has added since.
            if self._shared and row.get("parentUuid") == self._shared:
                row["parentUuid"] = self._tail
            self._tail, self._shared = uuid, ""
        self._known.add(key)
        return row

    def _key(self, row: Row) -> object:
        return _word(row, "uuid") or content_id(
            _line(_only(row, ("type", "summary", "customTitle", "aiTitle"))), size=16
        )

    def _kept(self, uuid: str) -> str | None:
        return self._dropped.get(uuid, uuid) if uuid else None

    def _relinked(self, value: object) -> object:
        """Mend the ids by which a compaction names the rows that it keeps."""
        if not isinstance(value, dict):
            return value
        mended = {name: self._kept(one) for name, one in value.items() if isinstance(one, str)}
        lists = {
            name: [one for one in ids if isinstance(one, str) and one not in self._dropped]
            for name, ids in value.items()
            if isinstance(ids, list)
        }
        return value | mended | lists

    @staticmethod
    def _is_conversation(row: Row) -> bool:
        kind = _word(row, "type")
        if kind == "attachment":
            return _word(mapping(row.get("attachment")), "type") in _CLAUDE_ATTACHMENTS
        if kind in ("user", "assistant"):
            return _word(mapping(row.get("message")), "role") == kind
        return kind in _CLAUDE_TYPES or (kind == "system" and _word(row, "subtype") in _CLAUDE_SYSTEM)


class CodexRows:
    """Rows of one file of Codex, which are numbered without gaps; the first one names the thread."""

    def __init__(self, session: str, folder: str, thread: str, provider: str) -> None:
        self._own = {"id": thread, "cwd": folder, "model_provider": provider}
        self._session = session
        self._known: Counter[bytes] = Counter()
        self._next = 0
        self._numbered = self._begun = False

    def have(self, row: Row) -> None:
        """Note a row that the file has already."""
        self._begun = True
        if isinstance(ordinal := row.get("ordinal"), int):
            self._numbered, self._next = True, max(self._next, ordinal + 1)
        if kept := self._cleaned(row):
            self._known[content_id(_line(kept), size=16)] += 1

    def take(self, row: Row) -> Row | None:
        """Return a received row as it is added; None if it is dropped or known."""
        if self._begun:
            kept = self._cleaned(row)
            if kept is None or not (line := _line(kept)):
                return None
            if self._known[key := content_id(line, size=16)]:
                self._known[key] -= 1
                return None
        elif _word(row, "type") == "session_meta":
            self._begun, self._numbered = True, "ordinal" in row
            meta = _only(mapping(row.get("payload")), _CODEX_META) | self._own
            kept = _only(row, ("timestamp", "type")) | {"payload": meta | _only({"session_id": self._session}, meta)}
        else:
            return None
        self._next += 1
        return {"timestamp": kept.get("timestamp"), **({"ordinal": self._next - 1} if self._numbered else {}), **kept}

    @staticmethod
    def _cleaned(row: Row) -> Row | None:
        kind, payload = _word(row, "type"), mapping(row.get("payload"))
        if kind == "event_msg":
            if _word(payload, "type") not in _CODEX_EVENTS or _word(mapping(payload.get("item")), "type").startswith(
                "Hook"
            ):
                return None
        elif kind not in _CODEX_TYPES or (kind == "response_item" and not _is_codex_item(payload)):
            return None
        if kind == "compacted":
            payload = _only(payload, _CODEX_COMPACTED)
            if isinstance(history := payload.get("replacement_history"), list):
                payload["replacement_history"] = [item for item in history if _is_codex_item(mapping(item))]
        return {"timestamp": row.get("timestamp"), "type": kind, "payload": payload}


def _is_codex_item(item: Row) -> bool:
    """Tell the conversation from what Codex and its hooks put beside it."""
    sources = mapping(item.get("internal_chat_message_metadata_passthrough")).get("content_item_metadata")
    of_hook = isinstance(sources, list) and any(
        mapping(mapping(one).get("provenance")).get("hook") is True for one in sources
    )
    content = item.get("content")
    of_machine = isinstance(content, list) and any(
        _word(mapping(part), "text").startswith(_CODEX_CONTEXT) for part in content
    )
    return (
        item.get("role") in (None, "user", "assistant")
        and item.get("type") != "additional_tools"
        and not (of_hook or of_machine)
    )


class RowFilter:
    """Turns the lines of a received transcript into those that are added to this machine's file, which may be empty.

    Args:
        agent: ``claude`` or ``codex``.
        session: Id of the session.
        folder: Its working folder here.
        thread: Id of the session or sub-agent to which a file of Codex belongs.
        provider: The model provider that Codex uses here; it resumes no thread of an unknown one.
        slug: The name by which Claude Code finds the session's plan here.
    """

    def __init__(
        self, agent: str, session: str, folder: str, thread: str = "", provider: str = "", slug: str = ""
    ) -> None:
        self._rows = (
            ClaudeRows(session, folder, slug)
            if agent == CLAUDE
            else CodexRows(session, folder, thread or session, provider)
        )

    def have(self, line: bytes) -> None:
        """Note a line of this machine's file."""
        if row := parse_row_untrusted(line):
            self._rows.have(row)

    def take_untrusted(self, line: bytes) -> bytes:
        """Return the line to add for a received one; empty if there is none."""
        row = parse_row_untrusted(line)
        kept = row and self._rows.take(row)
        return _line(kept) if kept else b""
