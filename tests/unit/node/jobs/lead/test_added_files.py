"""The lead adds ordinary files to a step; all others stay with the person."""

from __future__ import annotations

import pytest
from msgspec.structs import replace

from node.jobs.state.job import Settings
from tests.sim.jobs import BASE, PROFILE, Reply, World
from tests.unit.node.jobs.lead.worlds import HEAD, decide, in_turn, plan, task

GUARDED = HEAD + task("a", more='protect = ["keep.py"]') + task("b")


def lacking(*files: str, lead: Reply | None = None, writes: tuple[str, ...] = (), **settings) -> World:
    """Make a job whose step ``a`` passes only with some files that it does not own, and whose lead adds them."""
    base = BASE | {"tests/test_old.py": "old"}
    world = World(
        None, text="a goal", profile=replace(PROFILE, hub=("core.py",)), base=base, settings=Settings(**settings)
    )
    writes = writes or files
    world.agents["/plan"] = lambda call: plan(GUARDED)
    world.agents["a"] = lambda call: Reply(files=dict.fromkeys(("a.py", *writes), "new"))
    world.agents["/lead"] = in_turn(lead or decide(change=task("a", "a.py", *files)), decide())
    world.commands["check.sh"] = lambda call: "a.py" not in call.tree or call.tree.get(writes[0]) == "new"
    return world


@pytest.mark.parametrize("yes", [False, True])
@pytest.mark.parametrize("file", ["models.py", "tests/test_new.py"])
def test_a_missing_file_costs_no_attempt_and_no_question(file, yes):
    world = lacking(file, yes=yes).run()
    assert (world.job.state, world.tree[file]) == ("ready", "new")
    assert [len(world.of(stage, "a")) for stage in ("write", "review")] == [1, 1]
    assert world.json()["cautions"] == ["Files that the lead added to the approved plan:", f"  a: {file}"]
    assert file not in world.job.lead.named
    assert yes or "The lead may add ordinary files: 3 to a step" in world.of("gate")[0].text


@pytest.mark.parametrize(
    "files",
    [
        *("CLAUDE.md", "Makefile", "core.py", "keep.py", "pyproject.toml", "pom.xml", "conftest.py", "pytest.ini"),
        *("vitest.config.ts", ".env", "tests/test_old.py", "*.txt", "docs", "1.md 2.md 3.md 4.md"),
    ],
)
def test_other_files_are_only_proposed(files):
    world = lacking(*files.split(), writes=("other.py",)).run()
    assert [one.kind for one in world.asks] == ["proposal"]
    assert not world.job.lead.added


@pytest.mark.parametrize(
    ("lead", "is_kept"), [(decide(change=task("a", "a.py", "notes.md")), True), (decide(), False), (Reply(), False)]
)
def test_the_lead_sees_a_file_that_no_check_needs_before_it_is_dropped(lead, is_kept):
    world = lacking("notes.md", lead=lead, yes=True)
    world.commands["check.sh"] = lambda call: True
    assert (world.run().job.state, "notes.md" in world.tree, world.of("ask")) == ("ready", is_kept, [])
    assert "does not own: notes.md" in world.of("lead")[0].files["status.json"]
    assert len(world.of("write", "a")) == 1


def test_a_file_that_a_person_refuses_is_dropped():
    world = lacking("pyproject.toml", yes=True)
    world.commands["check.sh"] = lambda call: True
    world.run().answer("reject").run()
    assert (world.job.state, "pyproject.toml" in world.tree, "a.py" in world.tree) == ("ready", False, True)


def test_a_test_that_the_step_has_changed_is_no_new_one():
    assert [one.kind for one in lacking("tests/test_old.py").run().asks] == ["proposal"]


def test_a_folder_with_a_dot_opens_no_file_in_it():
    world = lacking("lib.d", writes=("lib.d/x.py",)).run()
    assert (world.states["a"], "lib.d/x.py" in world.tree) == ("needs_human", False)


def test_the_seventh_file_of_a_job_is_only_proposed():
    world = lacking("models.py")
    world.job.lead.added = [f"{number}.py" for number in range(6)]
    assert "only 6 files to a job" in world.run().item


def test_a_file_of_a_running_step_is_only_proposed():
    world = lacking("b.py").run(but=lambda action: action.id.startswith("job/b/write"))
    assert "b.py belongs to b, which is running" in world.item


def test_a_lead_that_has_read_outside_text_only_proposes():
    world = lacking("models.py", lead=decide(change=task("a", "a.py", "models.py"), outside="WebFetch")).run()
    assert [one.kind for one in world.asks] == ["proposal"]


def test_an_agents_job_and_a_plan_of_an_earlier_version_keep_their_bounds():
    by_agent, earlier = lacking("models.py", by_agent=True), lacking("models.py")
    earlier.run(until=lambda: earlier.of("write"))
    earlier.job.lead.may_add_files = False
    for world in (by_agent, earlier):
        assert "no approved step owns models.py" in world.run().item
    assert "may add" not in by_agent.of("gate")[0].text
