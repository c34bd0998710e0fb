"""Parser for Claude Code's transcripts and for the status files of its processes.

Based on the output of versions 1.0 to 2.1.357. One reply of the model is written as one line for each block of its
content; each line has the same message id and the usage of the whole reply. A file usually ends with bookkeeping lines.
"""

from __future__ import annotations

import itertools
import re
from collections.abc import Callable, Sequence

from msgspec import UNSET
from msgspec.structs import replace

from node.base.agents.calls import tool_call
from node.base.agents.claude.errors import stated_cause
from node.base.agents.claude.records import Block, Counts, Record, Reference, load_record_untrusted
from node.base.agents.parts.sessions import STATUS_BYTES_MAX, TypedPrompt
from node.base.agents.pricing import WEB_SEARCH, priced_name
from node.base.agents.say_label import labelled_part
from node.base.agents.service_errors import names_used_up_quota
from node.base.agents.transcript import (
    CALLS_MAX,
    COMPACTED,
    LINE_BYTES_MAX,
    MODELS_MAX,
    PROSE_CHARS_MAX,
    TEXT_CHARS_MAX,
    BadLine,
    Kind,
    Owner,
    ProcessNote,
    QuotaNote,
    Row,
    StatedCost,
    TokenUsage,
    ToolCall,
    ToolResult,
    count,
    instant_ms,
    load_object_untrusted,
    mapping,
    text_of,
    word,
)

SIDECAR_SUFFIX = ".meta.json"

_RECORD = b'{"parentUuid"'
_BOOKKEEPING = re.compile(
    rb'\{"type" ?: ?"(?!(?:user|assistant|system|summary|custom-title|ai-title|cost-state)")(api-request")?'
    rb'|\{[^{]{0,256}+(?:(?<="attachment":)|(?<="attachment": ))\{(?!"type" ?: ?"queued_command")'
)
_NOTHING_NEW = re.compile(rb'"tail": ?\[\]')
"""Mark of a request that adds no message to the one before it."""
_CONTENT = re.compile(rb'"content":(?:\[\{"(?:(tool_use_id"|type":"tool_result")|(type":"(?:tool_use|thinking)")))?')
"""Start of a line's content. Quotes within a text are escaped, so no text can look like it."""
_TURN_SOURCES = ("repl_main_thread", "sdk", "agent:")
_COMMAND = re.compile(r"<command-name>([^<]*)</command-name>(?:\s*<command-args>([^<]*))?")
_EXITS = ("<command-name>/exit<", "<command-name>/quit<")
_NOT_TURNS = ("<command-name>", "<local-command-", "<bash-input>", "<bash-stdout>", "<bash-stderr>", "Caveat: ")
"""Starts of lines about local commands; a command that goes to the model starts with ``<command-message>``."""
_APPS = ("claude-vscode", "claude-desktop", "claude-desktop-3p", "local-agent")
_GENERATED = ("<task-notification>", "<teammate-message", "<scheduled-task", "Implement the following plan:")
"""Starts of prompts that nobody typed, for the versions that state no origin."""
_OWN_MOD = {"kind": "plugin", "name": "hivemesh", "asUser": True}
_SUBMIT_MS = 15_000
_INTERRUPTED = "[Request interrupted"
_DENIED = ("User rejected tool use", "Error: The user doesn't want to proceed with this tool use.")
"""Start of a tool's result after a person's No, in the versions since 2.1 and before."""
_NOT_RUN = ("<tool_use_error>", "The user doesn't want", _INTERRUPTED)
_REFUSED = re.compile(
    r"Permission (?:to use|for this|denied by)|Claude requested permission|(?:Hook )?PreToolUse:|The user doesn't|"
    r"(?:Exit code \d+\n)?\[Request interrupted|"
    r"<tool_use_error>(?:Sibling tool call errored|Cancelled: parallel tool call)"
)
"""Start of the result of a call that was refused, stopped, or cancelled because another one failed."""
_BLOCKED = re.compile(r"PreToolUse:\S+ hook error: \[(?!.*hivemesh)")
"""Start of the result after a hook's exit status 2; HiveMesh's own reasons are about the moment, and teach nothing."""
_HOOK_FAILED = 'blocking because onFailure is "block"'
_BACKGROUND = ("Command running in background", "Command was manually backgrounded")
_USER_SOURCES = frozenset({"user_temporary", "user_permanent"})
_LIMIT_RESET = re.compile(r"\|([0-9]{10})\b")
_SYNTHETIC = "<synthetic>"
_IN_OWN_COUNTS = (None, "message", "fallback_message")
"""Kinds of iterations whose tokens the counts of the reply contain."""


def owner_of(parts: Sequence[str]) -> Owner | None:
    """Return the session of a file, given the parts of its path below ``projects``; None if it is no transcript."""
    if not parts[-1].endswith(".jsonl"):
        return None
    if "subagents" in parts[2:-1]:
        return Owner(parts[parts.index("subagents", 2) - 1], helper=True)
    if parts[-1].startswith("agent-"):
        return Owner("", helper=True)
    return Owner(parts[-1].removesuffix(".jsonl")) if len(parts) == 2 else None


def is_bookkeeping(line: bytes) -> bool:
    """Return whether a line can be skipped, without parsing it.

    Most of a transcript consists of such lines: copies of requests, file snapshots and attachments.
    """
    found = _BOOKKEEPING.match(line)
    return found is not None and not (found[1] and _NOTHING_NEW.search(line, len(line) - 1_024))


def lacks_prose(line: bytes) -> bool:
    """Return whether a line surely has no prompt, reply or title, without parsing it."""
    if line.find(b'"type":"progress","data":', 0, 512) < 0 and not _BOOKKEEPING.match(line):
        found = _CONTENT.search(line, 0, 1_024)
        if found is None or not (found[1] or (found[2] and b'"text"' not in line)):
            return False
    return line.rfind(_RECORD, 1) < 0


def lacks_message(line: bytes) -> bool:
    """Return whether a line surely has no prompt, reply or call, without parsing it."""
    is_result = line.find(b'tool_use_id":', 0, 1_024) >= 0
    is_progress = line.find(b'progress","data', 0, 512) >= 0
    return (is_result or is_progress or _BOOKKEEPING.match(line) is not None) and lacks_prose(line)


def parse_line_untrusted(line: bytes) -> Row | None:
    """Parse one line of a transcript.

    Args:
        line: One line without its newline; may be any bytes.

    Returns:
        The parsed line, or None for a kind that is not needed.

    Raises:
        BadLine: The line is not a record.
    """
    record = _record(line)
    return None if record is None else _parse(record)


class Skimmer:
    """Faster parser of one transcript, which leaves out the tool calls that no person has answered.

    Tokens, turns, times and answers come out as from :func:`parse_line_untrusted`; edits, errors and open calls do not.

    Args:
        left_out: Gets each such call with its result, the time and the working folder.
        count: Gets the usage of each reply that is left out because it changes nothing else.
    """

    def __init__(
        self, left_out: Callable[[ToolCall, ToolResult, int, str | None], None], count: Callable[[TokenUsage], None]
    ) -> None:
        self._left_out, self._count = left_out, count
        self._context: object = None
        self._calls: dict[str | None, tuple[Record, Block]] = {}
        self._counted: object = None
        self._last: Record | None = None

    def parse(self, line: bytes) -> Sequence[Row]:
        """Return the events of the next line; raises BadLine if it is not a record."""
        if (record := _record(line)) is None:
            return ()
        content = record.message.content
        block = content[0] if type(content) is list and len(content) == 1 else None
        if record.type == "assistant":
            return self._skim_reply(record, block)
        if block and block.type == "tool_result":
            asked, use = self._calls.pop(block.tool_use_id, (None, None))
            if _verdict(record) is None:
                self._last = record
                if use and use.id and use.name:
                    self._left_out(
                        tool_call(use.id, use.name, mapping(use.input)),
                        _result(record, block),
                        _time(record) or 0,
                        record.cwd,
                    )
                return (row,) if (row := _spawned(record, record.tool_use_result)) else ()
            if asked and (row := _parse(record)):
                self._context = None
                return replace(_reply(asked), message_id=None, text=""), row
        if (row := _parse(record)) is None:
            return ()
        self._context = None
        return (row,)

    def _skim_reply(self, record: Record, block: Block | None) -> Sequence[Row]:
        message, context = record.message, None
        for one in message.content[:CALLS_MAX] if type(message.content) is list else ():
            if one.type == "tool_use":
                self._calls[one.id] = record, one
        counted, self._counted = self._counted, (message.id, message.model, message.usage)
        if block and block.type == "tool_use" and counted == self._counted:
            self._last = record
            return ()
        if (
            message.stop_reason in ("tool_use", None)
            and message.model != _SYNTHETIC
            and not record.is_api_error_message
        ):
            context = (record.cwd, record.git_branch, record.is_sidechain, record.agent_id, message.model)
            if block and context == self._context and (usage := _usage(record)) and not _extras(record):
                self._last = record
                self._count(usage)
                return ()
        row = _reply(record)
        self._context = context if row.usage else None
        return (row,)

    def last_ms(self) -> int:
        """Return the time of the last line that was left out, or 0."""
        return (_time(self._last) or 0) if self._last else 0


def _record(line: bytes) -> Record | None:
    if is_bookkeeping(line):
        if not line[-64:].rstrip().endswith(b"}") or line.rfind(_RECORD, 1) > 0:
            raise BadLine("the line is incomplete")
        return None
    return load_record_untrusted(line)


def _parse(record: Record) -> Row | None:
    read = _READERS.get(record.type or "")
    return read(record) if read else None


def _time(record: Record) -> int | None:
    at_ms = int(record.timestamp.timestamp() * 1000 + 0.5) if record.timestamp else -1
    return at_ms if 0 <= at_ms < 1 << 47 else None


def _row(kind: Kind, record: Record, text: str = "") -> Row:
    """Create a row with the fields that all kinds of lines have in common."""
    return Row(
        kind,
        _time(record),
        session=record.session_id,
        cwd=record.cwd or None,
        branch=record.git_branch or None,
        person=record.entrypoint == "cli" if type(record.entrypoint) is str else None,
        in_app=record.entrypoint in _APPS,
        helper=record.is_sidechain or record.agent_id is not None,
        subagent=record.agent_id,
        text=text,
    )


def _text(record: Record, chars_max: int = PROSE_CHARS_MAX) -> str:
    content = record.message.content
    if isinstance(content, list):
        content = (
            content[0].text
            if len(content) == 1
            else "\n".join([block.text for block in content[:CALLS_MAX] if block.text])
        )
    return content[:chars_max] if content else ""


def _usage(record: Record) -> TokenUsage | None:
    message, usage = record.message, record.message.usage
    if usage is None or message.id is None or (usage.input_tokens is None and usage.output_tokens is None):
        return None
    return _counted(record, message.id, message.model, usage, usage.speed, usage.inference_geo)


def _counted(
    record: Record, name: str, model: str | None, counts: Counts, speed: str | None, region: str | None
) -> TokenUsage:
    sent, read = counts.input_tokens or 0, counts.cache_read_input_tokens or 0
    written = counts.cache_creation_input_tokens or 0
    hour = min(written, (counts.cache_creation.ephemeral_1h_input_tokens if counts.cache_creation else 0) or 0)
    priced = priced_name(model or "unknown", speed, region, sent + read + written)
    first = record.request_session_id or (record.forked_from.session_id if record.forked_from else None)
    return TokenUsage(name, priced, sent, counts.output_tokens or 0, read, written - hour, hour, first)


def _extras(record: Record) -> tuple[TokenUsage, ...]:
    """Read what a reply's own counts leave out: advisors, compactions and searches on the servers."""
    message, usage = record.message, record.message.usage
    if usage is None:
        return ()
    found = []
    for number, one in enumerate((usage.iterations or ())[:CALLS_MAX]):
        if one.type not in _IN_OWN_COUNTS:
            model, speed = (message.model, usage.speed) if one.type == "compaction" else (one.model, None)
            found.append(_counted(record, f"{message.id}#{number}", model, one, speed, usage.inference_geo))
    if searches := usage.server_tool_use and usage.server_tool_use.web_search_requests:
        found.append(_counted(record, f"{message.id}#web", WEB_SEARCH, Counts(searches), None, None))
    return tuple(found)


def _reply(record: Record) -> Row:
    if record.is_api_error_message:
        return _failure(record, _text(record))
    message, row = record.message, _row(Kind.REPLY, record, _text(record))
    if len(row.text) == PROSE_CHARS_MAX:
        row.uncut = _text(record, LINE_BYTES_MAX)
    if isinstance(message.content, list):
        for block in message.content[:CALLS_MAX]:
            if block.type == "tool_use" and block.id and block.name:
                row.calls += (tool_call(block.id, block.name, mapping(block.input)),)
    if message.model != _SYNTHETIC:
        row.model, row.requested, row.message_id = message.model, record.requested_model, message.id
        if usage := _usage(record):
            row.extras = _extras(record)
            row.usage, row.context_tokens = usage, usage.prompt_tokens + usage.output
    row.final = message.stop_reason not in (None, "", "tool_use") and not row.calls
    return row


def _failure(record: Record, text: str) -> Row:
    """Parse an error line that takes the place of a model's reply, after the last retry."""
    quota = mapping(record.quota_limits)
    is_rejected = record.error == "rate_limit" and "resetsAt" in quota and quota.get("status") in (None, "rejected")
    if not is_rejected and not names_used_up_quota(text):
        cause = stated_cause(
            text,
            error=record.error,
            api_error=record.api_error,
            status=record.api_error_status,
            stop_reason=record.message.stop_reason,
        )
        return replace(_row(Kind.ENDED, record, text), failed=True, cause=cause)
    reset = _LIMIT_RESET.search(text)
    lower = text.lower()
    window = "5h" if "5-hour" in lower or "session limit" in lower else "7d" if "weekly" in lower else None
    resets_ms = int(reset[1]) * 1000 if reset else instant_ms(quota.get("resetsAt"), 1000)
    limit = QuotaNote(window, 100, resets_ms)
    return replace(_row(Kind.LIMIT, record, text.partition("|")[0]), limit=limit)


def _verdict(record: Record) -> str | None:
    """Return the user's answer to a permission prompt, or None if no user answered.

    Refusals by a rule, hook or script contain the same text. So any sign of one of them, or of a tool that was stopped
    while it ran, excludes the line.
    """
    result = record.tool_use_result
    denied = type(result) is str and result.startswith(_DENIED)
    if not denied and record.permission_decision is None and record.tool_denial_kind is UNSET:
        return None
    if record.entrypoint != "cli" and not (denied and record.entrypoint is UNSET):
        return None
    decision = mapping(record.permission_decision)
    source = word(decision.get("source"))
    if decision.get("decision") == "accept":
        return "approve" if source in _USER_SOURCES and decision.get("reasonType") is None else None
    if record.tool_denial_kind != "user-rejected" and not (denied and record.tool_denial_kind is UNSET):
        return None
    if record.tool_denial_before_run is not True:
        return None
    return "deny" if source is None or source.startswith("user") else None


def _user_line(record: Record) -> Row | None:
    """Parse a line of type ``user``: a prompt, results of tools, or a note by the program."""
    content = record.message.content
    answered = (
        [block for block in content[:CALLS_MAX] if block.type == "tool_result"] if isinstance(content, list) else None
    )
    if not answered:
        return _prompt(record, _text(record))
    row, alone = _row(Kind.RESULTS, record), len(answered) == 1
    verdict = _verdict(record) if alone else None
    started = record.tool_use_result.agent_id if alone and isinstance(record.tool_use_result, Reference) else None
    row.results = tuple(_result(record, block, verdict, started) for block in answered if block.tool_use_id)
    return row


def _result(record: Record, block: Block, verdict: str | None = None, started: str | None = None) -> ToolResult:
    output, failed = text_of(block.content, LINE_BYTES_MAX), block.is_error is True
    result = ToolResult(block.tool_use_id or "", verdict, failed, output[:TEXT_CHARS_MAX], started, True, output)
    result.attributed = record.permission_decision is not None
    result.complete = record.tool_denial_kind is UNSET and not output.startswith(_BACKGROUND)
    if failed:
        result.ran, result.blocked = not output.startswith(_NOT_RUN), _BLOCKED.match(output) is not None
        result.ran &= _HOOK_FAILED not in output[:200]
        result.complete &= mapping(record.permission_decision).get("decision") in (
            None,
            "accept",
        ) and not _REFUSED.match(output)
    if verdict == "deny":
        result.feedback = output.partition("the user said:\n")[2].partition("\n\nNote: ")[0]
    return result


def _prompt(record: Record, text: str) -> Row | None:
    if text.startswith(_INTERRUPTED):
        return _row(Kind.INTERRUPTED, record)
    if record.is_meta or record.is_compact_summary or not text:
        return None
    if text.startswith(_NOT_TURNS):
        return replace(_row(Kind.ENDED, record), closed=text.startswith(_EXITS))
    command = _COMMAND.search(text) if text.startswith("<command-message>") else None
    if command:
        row = replace(_row(Kind.PROMPT, record, f"{command[1]} {command[2] or ''}".strip()), generated=True)
        if mapping(record.origin).get("kind") in (None, "human"):
            row.arguments = command[2] or ""
        return row
    if said := labelled_part(text):
        return _row(Kind.PROMPT, record, said)
    row = _row(Kind.PROMPT, record, text)
    origin = mapping(record.origin).get("kind")
    row.in_app |= origin == "human" and not row.person  # An app that is built on the SDK can say so.
    is_persons = origin in (None, "human") or _is_prompt_reply(record, row)
    row.generated = not is_persons or text.lstrip().startswith(_GENERATED)
    return row


def _is_prompt_reply(record: Record, row: Row) -> bool:
    """Tell whether a prompt is a person's reply that HiveMesh's mod has just submitted.

    That of a phone must teach no lesson, and is known only by its time. So one that has waited does not count.
    """
    if record.origin != _OWN_MOD or type(record.sent_at_ms) is not int or row.at_ms is None:
        return False
    return row.at_ms - record.sent_at_ms < _SUBMIT_MS


def parse_typed_untrusted(line: bytes) -> TypedPrompt | None:
    """Parse a line of type ``user`` if it is marked as a human's prompt. A queued one was entered before its line."""
    try:
        record = load_record_untrusted(line)
    except BadLine:
        return None
    at_ms = None
    if record.prompt_source == "typed":
        at_ms = _time(record)
    elif record.prompt_source == "queued":
        at_ms = record.sent_at_ms
    if type(at_ms) is not int or record.is_meta or mapping(record.origin).get("kind") != "human":
        return None
    return TypedPrompt(_text(record), at_ms)


def _attachment(record: Record) -> Row | None:
    """Parse what a person typed during a turn; it has no line of type ``user``."""
    attachment = mapping(record.attachment)
    is_prompt = attachment.get("type") == "queued_command" and attachment.get("commandMode") == "prompt"
    is_typed = mapping(attachment.get("origin")).get("kind") in (None, "human") and not attachment.get("isMeta")
    text = text_of(attachment.get("prompt"), PROSE_CHARS_MAX)
    if attachment.get("commandMode") == "task-notification" and text.startswith("<task-notification>"):
        return None if labelled_part(text) else _row(Kind.NOTICE, record, text)
    if not (is_prompt and is_typed and text):
        return None
    return replace(_row(Kind.PROMPT, record, text), mid_turn=True)


def _system(record: Record) -> Row | None:
    if record.subtype == "compact_boundary":
        return _row(Kind.NOTICE, record, COMPACTED)
    if record.subtype == "api_error":
        return _row(Kind.RETRY, record)
    if record.subtype == "stop_hook_summary" and type(outputs := record.hook_additional_context) is list:
        for output in outputs[:CALLS_MAX]:
            if said := labelled_part(word(output, PROSE_CHARS_MAX) or ""):
                return _row(Kind.PROMPT, record, said)
    if record.subtype in ("turn_duration", "stop_hook_summary", "local_command"):
        return _row(Kind.ENDED, record)
    return None


def _request(record: Record) -> Row | None:
    """Parse the copy of a request; a repeated one is the only trace of a retry in newer versions."""
    return (
        _row(Kind.RETRY, record)
        if record.tail == [] and (record.query_source or "").startswith(_TURN_SOURCES)
        else None
    )


def _title(record: Record) -> Row | None:
    text = word(record.custom_title or record.ai_title or record.summary, TEXT_CHARS_MAX)
    return replace(_row(Kind.TITLE, record, text), named=record.type == "custom-title") if text else None


def _costs(record: Record) -> Row:
    """Parse the agent's own account of the session, which it writes when a process ends."""
    costs = []
    for name, used in itertools.islice(mapping(record.model_usage).items(), MODELS_MAX):
        model, output, dollars = word(name), count(mapping(used).get("outputTokens")), mapping(used).get("costUSD")
        if model and output is not None and isinstance(dollars, int | float) and 0 <= dollars < 1_000_000:
            costs.append(StatedCost(model, output, round(dollars * 1_000_000)))
    return replace(_row(Kind.USAGE, record), costs=tuple(costs), closed=True)


def _spawned(record: Record, named: object) -> Row | None:
    if isinstance(named, Reference) and named.agent_id:
        return Row(Kind.SPAWNED, _time(record), results=(ToolResult("", subagent=named.agent_id),))
    return None


_READERS = {
    "progress": lambda record: _spawned(record, record.data),  # The only trace of an interrupted sub-agent.
    "assistant": _reply,
    "user": _user_line,
    "attachment": _attachment,
    "system": _system,
    "api-request": _request,
    "summary": _title,
    "custom-title": _title,
    "ai-title": _title,
    "cost-state": _costs,
}


def sidecar_of(path: str) -> str | None:
    """Return the file that describes the sub-agent of a transcript; None for a session's own."""
    return path.removesuffix(".jsonl") + SIDECAR_SUFFIX if "/subagents/" in path else None


def parse_sidecar_untrusted(data: bytes, session: str) -> Row | None:
    """Parse a sub-agent's ``.meta.json``; None if it is invalid, as it is while it is written."""
    try:
        meta = load_object_untrusted(data)
    except BadLine:
        return None
    return Row(
        Kind.TITLE,
        helper=True,
        text=word(meta.get("description"), TEXT_CHARS_MAX) or "",
        started_by=word(meta.get("parentAgentId"), 64),
        started_in=word(meta.get("toolUseId")),
        role=word(meta.get("agentType")),
        closed=meta.get("finished") is True,
    )


def parse_note_untrusted(data: bytes) -> ProcessNote | None:
    """Parse ``sessions/PID.json``, the status file that Claude Code keeps for each of its processes.

    Args:
        data: Content of the file; may be any bytes.

    Returns:
        The note, or None if it is invalid; the file is rewritten in place, so it may be incomplete while it is read.
    """
    if len(data) > STATUS_BYTES_MAX:
        return None
    try:
        note = load_object_untrusted(data)
    except BadLine:
        return None
    pid, session = note.get("pid"), word(note.get("sessionId"), 64)
    if type(pid) is not int or not 0 < pid < (1 << 31) or session is None:
        return None
    entrypoint = word(note.get("entrypoint"))
    return ProcessNote(
        pid=pid,
        session=session,
        cwd=word(note.get("cwd"), 4096),
        start=word(note.get("procStart")),
        domain=word(note.get("pidDomain")),
        person=None if entrypoint is None else entrypoint == "cli",
        word=word(note.get("status"), 20),
        waiting_for=word(note.get("waitingFor")),
        word_ms=instant_ms(note.get("statusUpdatedAt"), 1),
        started_ms=instant_ms(note.get("startedAt"), 1),
        name=word(note.get("name")),
        named=note.get("nameSource") not in (None, "derived"),
        inbox=word(note.get("messagingSocketPath"), 4096),
    )
