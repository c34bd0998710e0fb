"""The runner with the real engine and store: what is on disk when it acts, and what a fault or a full disk does."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import closing
from pathlib import Path

import msgspec
import pytest
import trio

from mesh.base.db import Database, StorageFull
from mesh.base.errors import Refused
from node.jobs import engine
from node.jobs.branch.base import Base
from node.jobs.plan.plan import Plan, StepPlan
from node.jobs.service import runner
from node.jobs.service.runner import JobRun
from node.jobs.service.store import LISTED_MAX, Change, JobStore, Json, Origin, Stored, decode_job
from node.jobs.state.actions import Action, Inspect, Merge, RunCommand
from node.jobs.state.events import Conditions, Done, Ended, Event, Inspected, Merged, Order
from node.jobs.state.job import Job
from node.tasks.state.store import SCHEMA

ORIGIN = Origin(Base("/shop", "/shop/.git/objects", "0" * 40))


class Disk(JobStore):
    """A store that can be full."""

    refusals = written_bytes = 0

    async def put(self, change: Change) -> None:
        if self.refusals:
            self.refusals -= 1
            raise StorageFull("the disk is full")
        self.written_bytes += len(msgspec.json.encode(change.delta) if change.delta else change.body)
        await super().put(change)


class World:
    """Surroundings in which every action succeeds, unless ``act`` raises."""

    def __init__(self, store: Disk) -> None:
        self.store, self.performed, self.finished = store, list[str](), list[str]()
        self.act: Callable[[Action], object] = lambda action: None
        self.troubled = trio.Event()

    async def new(self, id_: str = "job", more: int = 0) -> JobRun:
        plan = Plan(
            (
                StepPlan("one", run="true"),
                StepPlan("two", run="true", after=("one",)),
                *(StepPlan(f"s{at}", run="true") for at in range(more)),
            )
        )
        job = engine.new_job(id_, project="shop", text="tasks", base=ORIGIN.base.commit, now=1, plan=plan)
        run = JobRun(Stored(ORIGIN, msgspec.json.encode(job)), self.store, self, is_new=True)
        await run.apply(None)
        return run

    def now(self) -> float:
        return 2

    def conditions(self, run: JobRun) -> Conditions:
        return Conditions()

    def summary(self, job: Job, origin: Origin) -> Json:
        return {"state": job.state}

    def committed(self, run: JobRun, before: Job | None, event: Event | None) -> None:
        assert run.job == decode_job(self.store.get(run.id).body)

    def stopped(self, run: JobRun) -> None:
        self.troubled.set()

    async def perform(self, run: JobRun, action: Action, begin: Callable[[], None]) -> Event:
        assert action in self.store.get(run.id).outbox
        begin()
        self.performed.append(action.id)
        self.act(action)
        await trio.lowlevel.checkpoint()
        commit = f"{len(action.id):020}{action.id.rpartition('/')[2]:0>20}"
        results: dict[type, Event] = {
            RunCommand: Ended(id=action.id, outcome="ok", commit=commit),
            Inspect: Inspected(id=action.id, changed=("a",)),
            Merge: Merged(id=action.id, commit=commit),
        }
        return results.get(type(action), Done(id=action.id))

    async def accompany(self, run: JobRun) -> None:
        await trio.sleep_forever()

    async def finish(self, run: JobRun) -> None:
        self.finished.append(run.id)


@pytest.fixture
def world(tmp_path: Path) -> Iterator[World]:
    with closing(Database(tmp_path / "tasks.db", SCHEMA, durable=False)) as database:
        yield World(Disk(database))


@pytest.mark.parametrize("lives", [1, 3, 6])
async def test_a_runner_that_ends_in_an_action_leaves_it_to_the_next(world: World, lives: int) -> None:
    run = await world.new()
    with trio.CancelScope() as scope:
        world.act = lambda action: len(world.performed) == lives and scope.cancel()
        await run.run()
    assert world.store.unfinished() == ["job"]
    again = JobRun(world.store.get("job"), world.store, world)
    await again.run()
    assert (
        again.job.state,
        len(again.job.landings),
        world.performed.count(world.performed[lives - 1]),
        world.finished,
    ) == ("ready", 2, 2, ["job"])
    assert (world.store.unfinished(), world.store.get("job").outbox) == ([], ())


async def test_a_large_job_reads_back_whole_after_each_event_and_writes_in_proportion(
    world: World, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(runner, "LOOK_S", 3_600)
    monkeypatch.setattr("node.jobs.steps.turn.LOG_MAX", 50)
    per_step = []
    for steps in (16, 40):
        world.store.written_bytes = 0
        run = await world.new(f"job{steps}", steps - 2)
        with trio.CancelScope() as scope:
            world.act = lambda _, run=run, scope=scope: world.store.get(run.id).deltas and scope.cancel()
            await run.run()
        assert scope.cancelled_caught
        world.act, again = lambda _: None, JobRun(world.store.get(run.id), world.store, world)
        await again.run()
        assert (again.job.state, len(again.job.landings), world.store.get(run.id).deltas) == ("ready", steps, 0)
        per_step.append(world.store.written_bytes / steps)
    assert per_step[1] < 1.5 * per_step[0]


async def test_the_jobs_of_one_agent_are_found_without_the_others(world: World) -> None:
    await world.new("other")
    await (await world.new()).set_origin(msgspec.structs.replace(ORIGIN, caller="agent1"))
    assert (world.store.created_since(0, "agent1"), world.store.created_since(5_000, "agent1")) == (["job"], [])


async def test_a_full_disk_delays_a_result_and_repeats_no_action(world: World, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(runner, "RETRY_S", 0)
    run = await world.new()
    world.store.refusals = 3
    with pytest.raises(StorageFull):
        await run.apply(Order(verb="cancel"))
    assert run.job.state == "running"
    await run.run()
    assert (run.job.state, world.troubled.is_set(), run.trouble, len(set(world.performed))) == (
        "ready",
        True,
        "",
        len(world.performed),
    )


async def test_an_action_that_meets_a_full_disk_is_carried_out_later(
    world: World, monkeypatch: pytest.MonkeyPatch
) -> None:
    def refuse_once(action: Action) -> None:
        if world.performed.count(action.id) == 1:
            raise StorageFull("the disk is full")

    monkeypatch.setattr(runner, "RETRY_S", 0)
    run, world.act = await world.new(), refuse_once
    await run.run()
    assert (run.job.state, len(run.job.landings)) == ("ready", 2)


async def test_a_fault_stops_its_job_alone_until_it_is_resumed(world: World, bugs: list[BaseException]) -> None:
    faulty, sound = await world.new("faulty"), await world.new("sound")
    world.act = lambda action: action.id.startswith("faulty/two") and {}["missing"]  # type: ignore[var-annotated]
    async with trio.open_nursery() as nursery:
        nursery.start_soon(faulty.run)
        await sound.run()
        await world.troubled.wait()
        assert (sound.job.state, "KeyError" in faulty.stop, world.store.unfinished()) == ("ready", True, ["faulty"])
        world.act, faulty.stop = lambda action: None, ""
        faulty.wake()
    assert faulty.job.state == "ready"
    assert {type(bug) for bug in bugs} == {KeyError}
    bugs.clear()


async def test_a_second_result_of_an_action_is_refused(world: World) -> None:
    run = await world.new()
    result = Ended(id=next(iter(run.outbox)), outcome="failed")
    await run.apply(result)
    with pytest.raises(Refused, match="too late"):
        await run.apply(result)


async def test_the_newest_finished_jobs_are_listed_and_a_running_one_is_never_deleted(world: World) -> None:
    await world.new()
    for at in range(LISTED_MAX + 2):
        await world.store.put(Change(f"old{at}", at, ORIGIN, b"{}", {}, ended_ms=at))
    await world.store.delete("job")
    assert [row["job"] for row in world.store.finished(LISTED_MAX)] == [
        f"old{at}" for at in range(LISTED_MAX + 1, 1, -1)
    ]
    assert (world.store.finished_before(1), world.store.unfinished()) == (["old0"], ["job"])
