"""An operation that another machine calls."""

from __future__ import annotations

import warnings

import pytest

from mesh.base.codec import Malformed
from mesh.base.errors import MeshError, PeerFault, Refused, Usage
from mesh.base.names import NodeId
from node.base.operations.questions import Question
from node.base.peers import remote_calls
from node.base.peers.loopback import channel_pair
from node.base.peers.remote_calls import receive_document, receive_reply, send_document, serve_call


async def test_another_machine_cannot_name_a_folder_of_this_one():
    async def echo(args: dict) -> dict:
        return {"result": args}

    caller, server = channel_pair(NodeId(bytes(16)))
    await send_document(caller, {"args": {"cwd": "/home/ana/bank", "job": "one"}})
    await serve_call(server, "show", echo)
    assert await receive_reply(caller, "mini") == {"job": "one"}


async def test_a_document_beyond_the_limit_is_refused(monkeypatch: pytest.MonkeyPatch):
    monkeypatch.setattr(remote_calls, "DOCUMENT_BYTES_MAX", 20)
    caller, server = channel_pair(NodeId(bytes(16)))
    await send_document(caller, {"args": {"text": "a" * 20}})
    # Trio warns when it closes the generator that would read the rest.
    with (
        warnings.catch_warnings(action="ignore", category=ResourceWarning),
        pytest.raises(Malformed, match="too large"),
    ):
        await receive_document(server)


@pytest.mark.parametrize(
    ("reply", "family", "words"),
    [
        ({"error": {"message": "no", "exit": 5}}, Refused, "on mini: no"),
        ({"error": {"message": "no", "exit": 2}}, Usage, "on mini: no"),
        ({"error": {"message": "no", "exit": 1}}, PeerFault, "on mini: no"),
        ({"args": {}}, Malformed, "no reply"),
    ],
)
async def test_a_reply_without_a_result_is_an_error_of_its_family(reply: dict, family: type[MeshError], words: str):
    caller, server = channel_pair(NodeId(bytes(16)))
    await send_document(server, reply)
    with pytest.raises(family, match=words):
        await receive_reply(caller, "mini")


@pytest.mark.parametrize("asks", [True, False])
async def test_another_machines_question_is_passed_on_only_on_request_and_never_with_a_yes_as_default(asks: bool):
    question = Question("it fails in \udcff", "Merge?", reason="check_failed", default="yes", third_choice="fix")

    async def run(args: dict) -> dict:
        raise question

    caller, server = channel_pair(NodeId(bytes(16)))
    await send_document(caller, {"args": {}})
    await serve_call(server, "job.accept", run)
    with pytest.raises(Refused) as refused:
        await receive_reply(caller, "mini", asks=asks)
    passed = question.question | {"text": "on mini: it fails in \\xff. Merge?", "default": "no"}
    assert refused.value.question == (passed if asks else None)


async def test_a_call_without_arguments_is_not_run():
    async def run(args: dict) -> dict:
        return {"result": {}}

    caller, server = channel_pair(NodeId(bytes(16)))
    await send_document(caller, {"event": {}})
    await serve_call(server, "show", run)
    with pytest.raises(MeshError, match="the arguments are missing"):
        await receive_reply(caller, "mini")
