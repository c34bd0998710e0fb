"""Filter for the rows of Codex that come from another machine."""

from __future__ import annotations

from collections import Counter

from mesh.base.crypto import content_id
from node.base.agents.move_rows import Row, RowFilter, encode_row, only, text_at, word_set
from node.base.agents.transcript import mapping

_TYPES = word_set(
    "response_item compacted token_usage_record inter_agent_communication inter_agent_communication_metadata"
)
_EVENTS = word_set(
    "task_started task_complete turn_aborted item_completed user_message agent_message agent_reasoning token_count "
    "context_compacted "
    "thread_rolled_back"
)
_META = word_set(
    "id session_id parent_thread_id timestamp originator cli_version source thread_source agent_nickname agent_path "
    "history_mode "
    "multi_agent_version context_window git"
)
_CONTEXT = ("<environment_context>", "<hook_prompt")
_COMPACTED = word_set("message replacement_history window_number window_id first_window_id previous_window_id")


class CodexRows(RowFilter):
    """Rows of one file of Codex, which are numbered without gaps; the first one names the thread."""

    def __init__(self, session: str, folder: str, thread: str, provider: str) -> None:
        self._own = {"id": thread, "cwd": folder, "model_provider": provider}
        self._session = session
        self._known: Counter[bytes] = Counter()
        self._next = 0
        self._numbered = self._begun = False

    def _have(self, row: Row) -> None:
        self._begun = True
        if isinstance(ordinal := row.get("ordinal"), int):
            self._numbered, self._next = True, max(self._next, ordinal + 1)
        if kept := self._cleaned(row):
            self._known[content_id(encode_row(kept), size=16)] += 1

    def _take(self, row: Row) -> Row | None:
        if self._begun:
            kept = self._cleaned(row)
            if kept is None or not (line := encode_row(kept)):
                return None
            if self._known[key := content_id(line, size=16)]:
                self._known[key] -= 1
                return None
        elif text_at(row, "type") == "session_meta":
            self._begun, self._numbered = True, "ordinal" in row
            meta = only(mapping(row.get("payload")), _META) | self._own
            kept = only(row, ("timestamp", "type")) | {"payload": meta | only({"session_id": self._session}, meta)}
        else:
            return None
        self._next += 1
        return {"timestamp": kept.get("timestamp"), **({"ordinal": self._next - 1} if self._numbered else {}), **kept}

    @staticmethod
    def _cleaned(row: Row) -> Row | None:
        kind, payload = text_at(row, "type"), mapping(row.get("payload"))
        if kind == "event_msg":
            if text_at(payload, "type") not in _EVENTS or text_at(mapping(payload.get("item")), "type").startswith(
                "Hook"
            ):
                return None
        elif kind not in _TYPES or (kind == "response_item" and not _is_codex_item(payload)):
            return None
        if kind == "compacted":
            payload = only(payload, _COMPACTED)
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
        text_at(mapping(part), "text").startswith(_CONTEXT) for part in content
    )
    return (
        item.get("role") in (None, "user", "assistant")
        and item.get("type") != "additional_tools"
        and not (of_hook or of_machine)
    )
