"""What a worker takes from a requester beside an offer, and what it tells one that asks."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

import pytest

from mesh.base.errors import PeerFault, Refused
from node.base.config.policy_rules import person_text, read_line
from node.base.messages.tasks import ONLY_LOOK, Lend, Values
from node.base.messages.transfer import PackChunk, PackEnd, TreeRef
from node.tasks.worker import receive_env, receive_pack
from node.tasks.worker.capacity import CapacityServer
from node.tasks.worker.receive_pack import PartialPacks, receive_tree
from node.tasks.worker.tree_refs import create_tree_refs
from tests.support.fakes.machines import Machine
from tests.support.fakes.worker import Script, Worker, files_in


def admit_stranger(worker: Worker) -> None:
    worker.set(policy=(read_line(f"allow owner={person_text(worker.stranger.owner_name, worker.stranger.owner)}"),))


async def lend(worker: Worker, sender: Machine, name: str, value: bytes = b"secret", **more: Any) -> tuple[str, int]:
    """Return the reason of the refusal, and the bytes that the worker has held while the channel was open."""
    held = [0]

    async def look() -> None:
        held.append(worker.context.env_values.size_bytes)

    channel = Script(sender, Lend(b"t" * 16, 1, (name,), **more), Values((value,)), look)
    await receive_env.receive_env(worker.context, channel.opened())
    return channel.heard[0].reason, held[-1]


async def test_only_allowed_variables_are_taken_and_none_is_kept_without_its_task(
    worker: Worker, monkeypatch: pytest.MonkeyPatch
):
    worker.set(env=("TOKEN",))
    assert await lend(worker, worker.stranger, "TOKEN") == ("other_person", 0)
    assert await lend(worker, worker.laptop, "OTHER") == ("env", 0)
    assert await lend(worker, worker.laptop, "OTHER", as_me=True) == ("", 6)
    assert worker.context.env_values.size_bytes == 0
    admit_stranger(worker)
    assert await lend(worker, worker.stranger, "OTHER", as_me=True) == ("env", 0)
    with pytest.raises(PeerFault, match="NUL"):
        await lend(worker, worker.laptop, "TOKEN", b"a\0--bind")
    for limit in ("HELD_MAX", "HELD_BYTES_MAX"):
        with monkeypatch.context() as patch:
            patch.setattr(receive_env, limit, 0)
            assert await lend(worker, worker.laptop, "TOKEN") == ("limit", 0)


async def test_the_variables_of_a_recorded_task_cannot_be_replaced(worker: Worker):
    worker.set(env=("TOKEN",))
    task = await worker.record(worker.task(state="asking", env=("TOKEN",)))
    worker.context.env_values.put(task.key, {"TOKEN": b"first"})
    channel = Script(worker.laptop, Lend(task.key.task, 1, ("TOKEN",)), Values((b"second",)))
    await receive_env.receive_env(worker.context, channel.opened())
    assert worker.context.env_values.get(task.key, ["TOKEN"]) == {"TOKEN": b"first"}


def test_only_the_owner_learns_the_details_of_a_worker(worker: Worker):
    def seen_by(machine: Machine) -> tuple[str, bool, bool]:
        capacity = CapacityServer(worker.context).own(worker.member(machine), ONLY_LOOK)
        return capacity.verdict, bool(capacity.slots), bool(capacity.disk_free_mb)

    assert seen_by(worker.stranger) == ("deny", False, False)
    worker.use_sandbox()
    admit_stranger(worker)
    assert seen_by(worker.stranger) == ("allow", True, False)
    assert seen_by(worker.laptop) == ("allow", True, True)


async def test_a_transfer_ends_at_its_limit_and_before_the_disk_is_full(
    worker: Worker, monkeypatch: pytest.MonkeyPatch
):
    async def receive(*sizes: int) -> int:
        channel = Script(worker.laptop, *(PackChunk(bytes(size)) for size in sizes), PackEnd())
        return sum([len(chunk) async for chunk in receive_pack._PackStream(worker.context, channel, None)])

    monkeypatch.setattr(receive_pack, "PACK_BYTES_MAX", 10)
    assert await receive(5, 5) == 10
    with pytest.raises(Refused, match="exceeds the limit"):
        await receive(5, 6)
    worker.mini.free_bytes = 1
    with pytest.raises(Refused, match="is full"):
        await receive(1)


def test_a_sent_ref_is_a_tag_or_a_remote_branch_and_no_other_file(tmp_path):
    (repo := tmp_path / "repo").mkdir()
    names = ["refs/tags/v1", "refs/heads/main", "config", "refs/tags/../../../outside"]
    create_tree_refs(repo, PackEnd(refs=tuple(TreeRef(name, bytes(20)) for name in names)), "0" * 40)
    assert [name for name, text in files_in(tmp_path).items() if text.startswith("000")] == ["repo/refs/tags/v1"]


@pytest.mark.parametrize(
    ("names", "message", "why"),
    [
        (("TOKEN", "TOKEN"), Values((b"a", b"b")), "named twice"),
        (("TOKEN",), Values((b"a", b"b")), "number of values"),
        (("TOKEN",), PackEnd(), "number of values"),
    ],
)
async def test_each_variable_comes_once_and_with_one_value(
    worker: Worker, names: tuple[str, ...], message: object, why: str
):
    worker.set(env=("TOKEN",))
    channel = Script(worker.laptop, Lend(b"t" * 16, 1, names), message)
    with pytest.raises(PeerFault, match=why):
        await receive_env.receive_env(worker.context, channel.opened())
    assert worker.context.env_values.size_bytes == 0


async def test_a_transfer_resumes_only_what_was_kept(worker: Worker):
    chunk = PackChunk(b"rest", resumes=True)
    with pytest.raises(PeerFault, match="not stored here"):
        await anext(receive_pack._PackStream(worker.context, Script(worker.laptop, chunk), None))


async def test_a_machine_that_has_left_the_mesh_is_not_asked_for_its_tree(worker: Worker):
    task, channel = worker.task(files={"a": ""}), Script(worker.tablet)
    gone = replace(task, key=replace(task.key, requester=bytes(16)))
    with pytest.raises(Refused, match="no longer a member"):
        await receive_tree(worker.context, channel, gone, PartialPacks())
    assert channel.heard == []
