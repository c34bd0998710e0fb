"""Filter for the rows of Claude Code that come from another machine."""

from __future__ import annotations

from mesh.base.crypto import content_id
from node.base.agents.move_rows import Row, RowFilter, encode_row, only, parse_row_untrusted, text_at, word_set
from node.base.agents.transcript import mapping

_TYPES = word_set("user assistant summary custom-title ai-title")
_SYSTEM = word_set("compact_boundary microcompact_boundary local_command turn_duration")
_ATTACHMENTS = word_set(
    "queued_command file directory edited_text_file pdf_reference compact_file_reference plan_file_reference "
    "selected_lines_in_ide"
)
_FIELDS = word_set(
    "type subtype uuid parentUuid logicalParentUuid leafUuid sessionId agentId promptId requestId timestamp cwd "
    "gitBranch version userType "
    "entrypoint isSidechain isMeta isCompactSummary isVisibleInTranscriptOnly isApiErrorMessage error origin message "
    "attachment toolUseResult "
    "sourceToolAssistantUUID content level durationMs compactMetadata microcompactMetadata summary customTitle aiTitle"
)
_SIDECAR_FIELDS = word_set("agentType isBuiltIn description name toolUseId parentAgentId spawnDepth model finished")


def clean_sidecar_untrusted(data: bytes) -> bytes:
    """Keep of the facts about a sub-agent of Claude Code those that give no right."""
    return encode_row(only(parse_row_untrusted(data) or {}, _SIDECAR_FIELDS))


class ClaudeRows(RowFilter):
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

    def _have(self, row: Row) -> None:
        self._known.add(self._key(row))
        self._tail = text_at(row, "uuid") or self._tail

    def _take(self, row: Row) -> Row | None:
        uuid, key = text_at(row, "uuid"), self._key(row)
        if not self._is_conversation(row):
            self._dropped[uuid] = self._kept(text_at(row, "parentUuid"))
            return None
        if key in self._known:
            self._shared = uuid or self._shared
            return None
        row = only(row, _FIELDS) | only(self._own, row)
        for name in only(row, ("parentUuid", "logicalParentUuid", "leafUuid")):
            row[name] = self._kept(text_at(row, name))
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
        return text_at(row, "uuid") or content_id(
            encode_row(only(row, ("type", "summary", "customTitle", "aiTitle"))), size=16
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
        kind = text_at(row, "type")
        if kind == "attachment":
            return text_at(mapping(row.get("attachment")), "type") in _ATTACHMENTS
        if kind in ("user", "assistant"):
            return text_at(mapping(row.get("message")), "role") == kind
        return kind in _TYPES or (kind == "system" and text_at(row, "subtype") in _SYSTEM)
