"""Targets of the replies of a model's server."""

from __future__ import annotations

from node.learning.model.chat import parse_models_untrusted, parse_reply_untrusted
from tests.fuzz.target import Target
from tests.support.fakes.chat_server import YES, completion

MODEL = {
    "node.learning.model.chat.parse_reply_untrusted": Target(
        lambda data: parse_reply_untrusted(data).reason.encode(),
        (completion(), completion([{"text": f"<think>x</think>{YES}"}])),
        ("node.learning.model.chat.completion_text_untrusted",),
    ),
    "node.learning.model.chat.parse_models_untrusted": Target(parse_models_untrusted, (b'{"data":[{"id":"small"}]}',)),
}
