"""Typed records of Claude Code's transcripts, with only the fields that are read.

These transcripts are most of what a first scan reads. The decoder skips all other fields without building objects, and
checks the types. A line that fails the check is decoded again, slowly, and loses only its bad fields.
"""

from __future__ import annotations

import functools
import typing
from contextlib import suppress
from datetime import datetime
from typing import Annotated, Any

import msgspec

from node.base.agents.transcript import (
    CALLS_MAX,
    LINE_BYTES_MAX,
    NAME_CHARS_MAX,
    PATH_CHARS_MAX,
    TOKENS_MAX,
    count,
    encodable,
    load_object_untrusted,
)

Name = Annotated[str, msgspec.Meta(min_length=1, max_length=NAME_CHARS_MAX)]
Id = Annotated[str, msgspec.Meta(min_length=1, max_length=64)]
Tokens = Annotated[int, msgspec.Meta(ge=0, lt=TOKENS_MAX)]


class CacheWrites(msgspec.Struct, gc=False):
    """Tokens written to the cache, by their lifetime."""

    ephemeral_1h_input_tokens: Tokens | None = None


class ServerTools(msgspec.Struct, gc=False):
    """Calls of tools that the model's servers run and charge for."""

    web_search_requests: Tokens | None = None


class Counts(msgspec.Struct, gc=False):
    """Token counts of one request to a model."""

    input_tokens: Tokens | None = None
    output_tokens: Tokens | None = None
    cache_creation_input_tokens: Tokens | None = None
    cache_read_input_tokens: Tokens | None = None
    cache_creation: CacheWrites | None = None


class Iteration(Counts, gc=False):
    """One of the requests that the servers made for a reply."""

    type: str | None = None
    model: Name | None = None


class Usage(Counts, gc=False):
    """Token counts of a reply, and what else decides its price."""

    speed: Id | None = None
    inference_geo: str | None = None
    server_tool_use: ServerTools | None = None
    iterations: list[Iteration] | None = None


class Block(msgspec.Struct, gc=False):
    """Part of a message: text, a tool call or its result."""

    type: str | None = None
    text: str | None = None
    id: Name | None = None
    name: Name | None = None
    input: Any = None
    tool_use_id: Name | None = None
    content: Any = None
    is_error: bool | None = None


class Message(msgspec.Struct, gc=False, frozen=True):
    """Message to or from the model."""

    id: Name | None = None
    model: Name | None = None
    content: str | list[Block] | None = None
    stop_reason: str | None = None
    usage: Usage | None = None


class Reference(msgspec.Struct, gc=False, rename="camel"):
    """Object that names a session or a sub-agent."""

    session_id: Id | None = None
    agent_id: Id | None = None


class Record(msgspec.Struct, gc=False, rename="camel"):
    """One line. Fields of type Any are checked where they are used."""

    type: str | None = None
    subtype: str | None = None
    timestamp: Annotated[datetime, msgspec.Meta(tz=True)] | None = None
    session_id: Name | None = None
    cwd: Annotated[str, msgspec.Meta(max_length=PATH_CHARS_MAX)] | None = None
    git_branch: str | None = None
    entrypoint: Any = msgspec.UNSET
    is_sidechain: bool | None = None
    agent_id: Id | None = None
    message: Message = Message()
    requested_model: Name | None = None
    request_session_id: Id | None = None
    forked_from: Reference | None = None
    is_api_error_message: bool | None = None
    error: Any = None
    api_error: Any = None
    api_error_status: Any = None
    quota_limits: Any = None
    origin: Any = None
    prompt_source: Any = None
    sent_at_ms: Any = None
    is_meta: bool | None = None
    is_compact_summary: bool | None = None
    tool_use_result: str | Reference | list[Any] | None = None
    permission_decision: Any = None
    tool_denial_kind: Any = msgspec.UNSET
    tool_denial_before_run: Any = True
    custom_title: Any = None
    ai_title: Any = None
    summary: Any = None
    model_usage: Any = None
    query_source: str | None = None
    tail: Any = None
    hook_additional_context: Any = None
    attachment: Any = None
    data: str | Reference | list[Any] | None = None


_DECODER = msgspec.json.Decoder(Record)
_fields = functools.cache(msgspec.structs.fields)


def load_record_untrusted(line: bytes) -> Record:
    """Decode a line; a field of a wrong type or size is None.

    Raises:
        BadLine: The line is not one JSON object, or is too long.
    """
    try:
        if len(line) <= LINE_BYTES_MAX:
            return _DECODER.decode(line)
    except (msgspec.DecodeError, ValueError, RecursionError):
        pass
    record: Record = _mended(Record, load_object_untrusted(line))
    return record


def _mended(kind: Any, value: Any) -> Any:
    """Convert parsed JSON to a type, leaving out the fields and items that do not fit."""
    for option in (kind, *typing.get_args(kind)):
        if option is Tokens:
            return count(value)
        if type(value) is list and typing.get_origin(option) is list:
            return [_mended(typing.get_args(option)[0], item) for item in value[:CALLS_MAX] if type(item) is dict]
        if type(value) is dict and isinstance(option, type) and issubclass(option, msgspec.Struct):
            kept = {}
            for field in _fields(option):
                if field.encode_name in value:
                    with suppress(msgspec.ValidationError, ValueError):
                        kept[field.name] = _mended(field.type, value[field.encode_name])
            return option(**kept)
    return msgspec.convert(encodable(value) if type(value) is str else value, kind)
