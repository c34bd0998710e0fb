"""Targets of the replies of a model's server."""

from __future__ import annotations

from node.learning.model.chat import parse_models_untrusted, parse_reply_untrusted
from node.learning.model.client import ResponseReader
from tests.fakes.chat_server import YES, completion, response
from tests.fuzz.target import Target


def take_response(data: bytes) -> None:
    """The connection's end ends the reading."""
    reader = ResponseReader()
    assert reader.feed_untrusted(data) or reader.feed_untrusted(b"")


MODEL = {
    "node.learning.model.chat.parse_reply_untrusted": Target(
        lambda data: parse_reply_untrusted(data).reason.encode(),
        (completion(), completion([{"text": f"<think>x</think>{YES}"}])),
        ("node.learning.model.chat.completion_text_untrusted",),
    ),
    "node.learning.model.chat.parse_models_untrusted": Target(parse_models_untrusted, (b'{"data":[{"id":"small"}]}',)),
    "node.learning.model.client.ResponseReader.feed_untrusted": Target(
        take_response, (response(b"{}"), b"HTTP/1.0 200 OK\r\n\r\n{}")
    ),
}
