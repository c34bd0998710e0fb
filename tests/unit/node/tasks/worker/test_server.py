"""What a worker does with offers, cancels and withdrawals: nothing forged runs, and nothing runs twice."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

import pytest

from mesh.base.codec import encode
from mesh.base.crypto import Context
from mesh.base.errors import PeerFault, Refused
from mesh.base.names import TaskId
from node.base.messages.agent_config import AgentConfig, ConfigFile, ConfigOffer
from node.base.messages.agents import AgentSpec
from node.base.messages.auto_setup import AutoSetup, Install
from node.base.messages.extra_files import ExtraFiles
from node.base.messages.steps import StepFileChunk, StepSpec
from node.base.messages.tasks import (
    KIND_AGENT,
    KIND_RUN,
    STATES,
    Cancel,
    Follow,
    FollowStates,
    Offer,
    OfferBody,
    TaskSpec,
    TaskUnknown,
    Withdraw,
)
from node.base.messages.transfer import ResultChunk, ResultTaken
from node.base.peers.purposes import PURPOSE_CANCEL, PURPOSE_FOLLOW, PURPOSE_OFFER, PURPOSE_STATES
from node.tasks.state.task import WORKED, Key, Task
from node.tasks.worker import capacity, server
from node.tasks.worker.left_work import FETCHED
from tests.support.fakes.machines import MESH, Machine
from tests.support.fakes.worker import Script, Worker

ID = TaskId(b"t" * 16)
TRUE = TaskSpec(KIND_RUN, (b"true",), "", None, None, 60)
WITH_TREE = replace(TRUE, tree="a" * 40)
WITH_CONFIG = replace(TRUE, agent_config=ConfigOffer())
CONFIG = StepFileChunk(encode(AgentConfig())), StepFileChunk(b"")


def signed(w: Worker, sender: Machine | None = None, **changes: Any) -> Offer:
    sender, now_ms = sender or w.laptop, w.context.now_ms()
    data = encode(replace(OfferBody(ID, 1, sender.node, w.mini.node, TRUE, now_ms, now_ms + 60_000), **changes))
    return Offer(data, sender.key.sign(Context.OFFER, MESH, data))


async def ask(w: Worker, purpose: Any, *messages: Any, sender: Machine | None = None) -> list[Any]:
    channel = Script(sender or w.laptop, *messages)
    await w.server.serve(channel.opened(purpose.number))
    return channel.heard


async def offer(w: Worker, *more: Any, sender: Machine | None = None, **changes: Any) -> tuple[str, str]:
    report = (await ask(w, PURPOSE_OFFER, signed(w, sender, **changes), *more, sender=sender))[-1]
    return STATES[report.state], report.reason


def key_of(w: Worker, attempt: int = 1) -> Key:
    return Key(WORKED, w.laptop.node, ID, attempt)


def is_empty(w: Worker) -> bool:
    return not w.context.store.live(WORKED) and not any(w.context.folder.iterdir())


async def test_an_offer_that_is_forged_misdirected_or_leads_out_of_its_tree_is_not_taken(worker: Worker):
    outside = ExtraFiles((b"a/../../../b",), bytes(16))
    specs = [
        replace(TRUE, argv=(b"a\0b",)),
        replace(TRUE, argv=(b"x" * 25_000,) * 2),
        replace(TRUE, tree="../" * 14),
        replace(WITH_TREE, git_state="--" + "a" * 38),
        replace(WITH_TREE, pieces="--" + "a" * 38),
        replace(WITH_TREE, folder=b"src/../.."),
        replace(WITH_TREE, artifacts=("out\0--all",)),
        replace(WITH_TREE, git_state="b" * 40, step=StepSpec("job")),
        replace(WITH_TREE, extra_files=outside),
        replace(WITH_TREE, auto_setup=AutoSetup((Install("npm", "../other", "npm ci"),))),
        replace(WITH_TREE, auto_setup=AutoSetup((Install("npm", "", "npm ci\rharmless"),))),
    ]
    offers = [
        replace(signed(worker), signature=bytes(64)),
        signed(worker, worker.tablet),
        signed(worker, requester=worker.tablet.node),
        signed(worker, worker=worker.tablet.node),
        *(signed(worker, spec=spec) for spec in specs),
    ]
    for bad in offers:
        with pytest.raises(PeerFault, match="offer"):
            await ask(worker, PURPOSE_OFFER, bad)
    with pytest.raises(PeerFault, match="purpose"):
        await ask(worker, PURPOSE_FOLLOW, signed(worker))
    assert is_empty(worker)
    assert await offer(worker) == ("starting", "")


async def test_a_task_that_is_offered_again_starts_once(worker: Worker):
    async with worker.running():
        await offer(worker)
        assert (await offer(worker))[0] in ("starting", "running", "done")
        await worker.ended(key_of(worker))
        assert await offer(worker) == ("done", "")
        assert await offer(worker, spec=replace(TRUE, argv=(b"false",))) == ("refused", "other_spec")
    assert len(worker.started) == 1


async def test_an_offer_that_was_made_to_a_version_on_trial_runs_after_it(worker: Worker):
    trial_start_ms = worker.queue.offers_known_since_ms = worker.context.started_ms - 5_000
    assert await offer(worker, issued_ms=trial_start_ms - 1) == ("lost", "restarted")
    assert await offer(worker, issued_ms=trial_start_ms) == ("starting", "")


async def test_an_offer_that_may_have_run_before_or_is_too_old_does_not_run(worker: Worker):
    now_ms, hour_ms = worker.context.now_ms(), 3_600_000
    assert await offer(worker, issued_ms=worker.context.started_ms - 1) == ("lost", "restarted")
    assert await offer(worker, accept_until_ms=now_ms + hour_ms) == ("refused", "clock")
    worker.ahead_ms = hour_ms
    assert await offer(worker, issued_ms=now_ms, accept_until_ms=now_ms + 1) == ("refused", "expired")
    assert is_empty(worker)


async def test_a_task_is_received_on_one_channel_at_a_time(worker: Worker):
    async def offer_again() -> None:
        with pytest.raises(PeerFault, match="already being received"):
            await offer(worker, *CONFIG, spec=WITH_CONFIG)

    assert await offer(worker, offer_again, *CONFIG, spec=WITH_CONFIG) == ("starting", "")


async def test_an_attempt_that_comes_after_a_newer_one_does_not_run(worker: Worker):
    await offer(worker, attempt=2)
    assert await offer(worker) == ("refused", "superseded")


async def test_a_newer_attempt_ends_the_older_one_and_waits_for_that(worker: Worker):
    await offer(worker)
    assert await offer(worker, attempt=2) == ("accepted", "")
    assert worker.context.store.require(key_of(worker)).cancel_asked


async def test_nobody_takes_the_folder_of_another_machines_task_by_its_id(worker: Worker):
    await offer(worker)
    (work := worker.context.folder_of(key_of(worker)) / "tree/work").write_text("mine")
    assert await offer(worker, sender=worker.tablet) == ("refused", "id_taken")
    assert work.read_text() == "mine"


async def test_a_task_that_the_policy_refuses_is_not_even_received(worker: Worker):
    heard = await ask(worker, PURPOSE_OFFER, signed(worker, worker.stranger, spec=WITH_CONFIG), sender=worker.stranger)
    assert [(STATES[report.state], report.reason) for report in heard] == [("refused", "other_person")]
    assert is_empty(worker)


async def test_without_a_sandbox_an_agents_task_waits_for_a_person(worker: Worker):
    assert await offer(worker, agent_depth=1) == ("asking", "")


async def test_a_task_whose_variables_agent_or_version_are_missing_is_refused(
    worker: Worker, monkeypatch: pytest.MonkeyPatch
):
    worker.set(env=("TOKEN",))
    assert await offer(worker, spec=replace(TRUE, env=("TOKEN",))) == ("refused", "env_lost")
    agent = AgentSpec("claude", "go on", continues=bytes(16))
    assert await offer(worker, spec=replace(TRUE, kind=KIND_AGENT, argv=(), agent=agent)) == (
        "refused",
        "no_conversation",
    )
    outdated = replace(worker.member(worker.laptop), is_other_revision=True)
    monkeypatch.setattr(worker.laptop, "member", lambda seen_by: outdated)
    assert await offer(worker) == ("refused", "version")
    assert is_empty(worker)


async def test_a_right_that_ends_during_the_transfer_keeps_the_task_from_starting(worker: Worker):
    async def end_right() -> None:
        worker.set(runs="off")

    assert await offer(worker, end_right, *CONFIG, spec=WITH_CONFIG) == ("refused", "policy")
    assert is_empty(worker)


async def test_a_task_brings_no_file_that_its_offer_does_not_name_or_that_leaves_its_home(worker: Worker):
    for config in (AgentConfig(attached=(ConfigFile("a", b""),)), AgentConfig(files=(ConfigFile("../a", b""),))):
        state, _ = await offer(worker, StepFileChunk(encode(config)), StepFileChunk(b""), spec=WITH_CONFIG)
        assert state == "refused"
        assert is_empty(worker)


async def test_a_cancel_holds_also_if_it_comes_before_the_offer_or_during_the_transfer(worker: Worker):
    async def cancel() -> None:
        await ask(worker, PURPOSE_CANCEL, Cancel(ID, 2))

    await ask(worker, PURPOSE_CANCEL, Cancel(ID, 1))
    assert await offer(worker) == ("cancelled", "cancelled")
    assert await offer(worker, cancel, *CONFIG, attempt=2, spec=WITH_CONFIG) == ("cancelled", "cancelled")
    assert is_empty(worker)


async def test_early_cancels_are_bounded_and_a_stranger_stores_none(worker: Worker, monkeypatch: pytest.MonkeyPatch):
    monkeypatch.setattr(server, "NEVER_MAX", 1)
    await ask(worker, PURPOSE_CANCEL, Cancel(ID, 1), sender=worker.stranger)
    assert worker.context.store.count(WORKED, worker.stranger.node) == 0
    await ask(worker, PURPOSE_CANCEL, Cancel(ID, 1))
    with pytest.raises(PeerFault, match="too many"):
        await ask(worker, PURPOSE_CANCEL, Cancel(b"u" * 16, 1))


async def test_a_started_task_is_never_given_up_for_a_move(worker: Worker):
    for state, after in {"running": "running", "starting": "starting", "accepted": "cancelled"}.items():
        task = await worker.record(worker.task(state=state))
        (report,) = await ask(worker, PURPOSE_CANCEL, Withdraw(task.key.task, 1))
        assert (STATES[report.state], worker.now(task).state) == (after, after)
        assert not worker.now(task).cancel_asked


async def test_only_its_requester_follows_or_ends_a_task(worker: Worker):
    task = await worker.record(worker.task(state="accepted"))
    id_, other = task.key.task, worker.tablet
    assert await ask(worker, PURPOSE_CANCEL, Withdraw(id_, 1), sender=other) == [TaskUnknown(id_, 1)]
    assert await ask(worker, PURPOSE_FOLLOW, Follow(id_, 1, 0), sender=other) == [TaskUnknown(id_, 1)]
    await ask(worker, PURPOSE_CANCEL, Cancel(id_, 1), sender=other)
    assert worker.now(task) == task


async def test_only_an_ended_run_of_the_owner_is_forgotten(worker: Worker):
    cases = [(worker.laptop, "done", False), (worker.laptop, "running", True), (worker.stranger, "done", True)]
    for sender, state, stays in cases:
        task = await worker.record(worker.task(sender, state))
        await ask(worker, PURPOSE_CANCEL, Cancel(task.key.task, 1, forget=True), sender=sender)
        assert (worker.context.store.get(task.key) is not None) == stays
        assert state == "done" or worker.now(task).cancel_asked


async def test_a_result_counts_as_fetched_only_when_its_requester_says_so(worker: Worker):
    task: Task = await worker.record(worker.task(state="done"), result_bytes=4)
    (worker.folder(task) / "result").write_bytes(b"work")
    for last, is_fetched in (((), False), ((ResultTaken(),), True)):
        heard = await ask(worker, PURPOSE_FOLLOW, Follow(task.key.task, 1, 0), *last)
        assert heard[0] == ResultChunk(0, b"work")
        assert bool(worker.now(task).fetched_ms) == (worker.folder(task) / FETCHED).exists() == is_fetched


async def test_one_requester_cannot_fill_the_worker(worker: Worker, monkeypatch: pytest.MonkeyPatch):
    worker.set(runs="ask")
    for limit, reason in {"WAITING_MAX": "queue_full", "OPEN_ASKS_MAX": "asks_full", "KEPT_MAX": "ledger_full"}.items():
        with monkeypatch.context() as patch:
            patch.setattr(capacity, limit, 0)
            assert await offer(worker) == ("refused", reason)
    monkeypatch.setattr(capacity, "LEFT_BYTES_MAX", 0)
    assert capacity.reached_limit(worker.context, worker.stranger.node, None)[0] == "ledger_full"
    worker.mini.free_bytes = 1
    assert capacity.reached_limit(worker.context, worker.laptop.node, None)[0] == "disk_full"
    assert is_empty(worker)


async def test_an_offer_from_outside_the_mesh_is_not_taken(worker: Worker):
    channel = Script(worker.laptop, signed(worker))
    channel.peer = bytes(16)
    with pytest.raises(PeerFault, match="not a member"):
        await worker.server.serve(channel.opened(PURPOSE_OFFER.number))
    assert is_empty(worker)


async def test_nothing_is_received_for_a_cluster_that_was_just_removed(worker: Worker):
    channel = Script(worker.laptop, *CONFIG)
    with pytest.raises(Refused, match="cluster was removed"):
        await worker.server._receive_tree(channel, worker.task(cluster="hpc", agent_config=ConfigOffer()))
    assert channel.heard == []


async def test_one_channel_follows_a_limited_number_of_tasks(worker: Worker, monkeypatch: pytest.MonkeyPatch):
    monkeypatch.setattr(server, "FOLLOWED_MAX", 1)
    follows = [Follow((await worker.record(worker.task(state="accepted"))).key.task, 1, 0) for _ in range(2)]
    await ask(worker, PURPOSE_STATES, FollowStates(), follows[0])
    with pytest.RaisesGroup(pytest.RaisesExc(PeerFault, match="follows too many")):
        await ask(worker, PURPOSE_STATES, FollowStates(), *follows)
