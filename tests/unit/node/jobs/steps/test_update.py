"""A job takes in a base branch that has moved. Its state goes through JSON at every event, as at a restart."""

import pytest
from msgspec.structs import replace

from node.jobs.plan.plan import Plan, StepPlan, Verifier
from node.jobs.state.events import Rebased
from node.jobs.state.update import Update
from node.jobs.steps import update
from tests.sim.jobs import BASE, MARKER, Reply, World
from tests.unit.node.jobs.steps.test_planned_steps import step, world_of

PYTEST = (Verifier("run", "pytest"),)


def rebased(world, files):
    base = world.commit(BASE | files, "user")
    conflicts = tuple(path for path in files if path in world.tree)
    start = world.commit(world.tree | files, base)
    commit = world.commit(world.tree | files | dict.fromkeys(conflicts, MARKER), start) if conflicts else start
    return Update(world.line, base, base, start, commit, conflicts)


def moved(world, files):
    world.job.branch = "main"
    world._rebase = lambda action: Rebased(id=action.id, update=rebased(world, files))
    return world


def test_a_clean_move_costs_one_check_and_no_agent_and_is_looked_for_once():
    world = moved(world_of(step("a")), {"new": "1"}).run()
    assert (world.job.state, world.tree["new"], world.commits[world.job.base][0]) == ("ready", "1", BASE | {"new": "1"})
    assert [one.action.command for one in world.calls if one.action.step == "update-1"] == ["sh check.sh"]
    assert len(world.of("rebase")) == 1


@pytest.mark.parametrize("files", [{"new": "1"}, {"new": "1", "a.py": "mine"}])
def test_a_red_check_or_a_conflict_goes_to_an_agent_and_its_reviewer(files):
    world = moved(world_of(step("a")), files)
    world.commands["check.sh"] = lambda call: "new" not in call.tree or call.tree["a.py"] == "by update-1"
    assert (world.run().job.state, world.tree["new"], len(world.of("review", "update-1"))) == ("ready", "1", 1)
    assert "diff job/update-1" in "".join(world.json()["cautions"])


@pytest.mark.parametrize("cause", ["red", "money", "unowned", "commands"])
def test_an_update_that_nobody_asked_for_is_given_up_where_it_would_need_a_person(cause):
    first = StepPlan("a", run="make") if cause == "commands" else StepPlan("a", "Write a.")
    world = moved(World(Plan(steps=(replace(first, owns=("a.py",), verify=PYTEST),)), budget_usd=1), {"new": "1"})
    work = Reply(files={"a.py": "1"}, cost_usd=0.5 if cause == "money" else 0)
    world.job.cost_usd = work.cost_usd  # With the step's half, all is spent.
    world.agents["a"] = world.commands["make"] = lambda call: work
    world.agents["update-1"] = lambda call: Reply(files={"new": "2"} if cause == "unowned" else {})
    world.commands["pytest"] = lambda call: call.tree.get("new") != "1"
    assert (world.run().job.state, world.tree, world.of("ask")) == ("ready", BASE | {"a.py": "1"}, [])
    assert bool(world.of("write", "update-1")) == (cause in ("red", "unowned"))
    assert "did not take them in" in "".join(world.json()["cautions"])


def test_an_update_that_was_asked_for_asks_back_and_can_be_cancelled():
    world = world_of(step("a")).run()
    line = world.line
    world.agents["update-1"] = lambda call: Reply()
    world.order("update", update=replace(rebased(world, {"a.py": "mine"}), is_asked=True)).run()
    assert "markers are left" in world.item
    assert (world.answer("cancel").run().job.state, world.line) == ("ready", line)


def test_work_that_is_added_during_an_update_is_not_lost():
    a, b = StepPlan("a", "Write a.", verify=PYTEST), StepPlan("b", "Write b.")
    world = moved(World(Plan(steps=(a,))), {"new": "1"})
    world.run(until=lambda: world.of("train", "update-1")).order("change", plan=Plan(steps=(a, b))).run()
    assert (world.job.state, world.tree.keys() - BASE.keys()) == ("ready", {"a.txt", "b.txt", "new"})


def test_the_command_of_a_step_whose_files_a_later_one_changed_is_not_repeated():
    def verified(name, path, *after):
        return StepPlan(name, "Write.", owns=(path,), after=after, verify=(Verifier("run", f"test {name}"),))

    world = World(Plan(steps=(verified("a", "x"), verified("b", "y", "a"), verified("c", "x", "b")))).run()
    assert [one.text for one in update.own_checks(world.job).verify] == ["test b", "test c"]


def test_a_file_that_was_left_out_of_the_steps_stays_out_of_an_update():
    world = world_of(step("a"))
    world.agents["/write"] = lambda call: Reply(files={"a.py": call.action.step, "app.db": "rewritten"})
    world.run().order("update", update=replace(rebased(world, {"a.py": "mine"}), is_asked=True)).run()
    assert (world.tree, len(world.of("write"))) == (BASE | {"a.py": "update-1"}, 2)


def test_an_update_gets_a_share_of_a_budget_that_a_single_step_had_whole():
    world = moved(World(Plan(steps=(StepPlan("a", "Write a.", budget_usd=2),)), budget_usd=2), {"a.txt": "mine"})
    world.agents["/write"] = lambda call: Reply(files={"a.txt": call.action.step}, cost_usd=0.04)
    assert (world.run().tree["a.txt"], world.of("write", "update-1")[0].budget_usd) == ("update-1", 0.98)
