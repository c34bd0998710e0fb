"""Profiles, models and idle work on real nodes, with scripted agents."""

from __future__ import annotations

import json
from pathlib import Path

import pytest

from node.base.home.paths import find_home
from node.base.storage.checksummed import read_object, write_object
from node.cli.tui.client import NodeClient
from node.cli.tui.panes.models import ModelsPane
from node.cli.tui.panes.profile import ProfilePane
from tests.process.jobs import KINDS, PLANNER, WRITER, Fleet, of_kind, open_job_fleet
from tests.process.nodes import git, until
from tests.support.fakes.pane_host import hosting, in_asyncio

AGENT = {"CLAUDECODE": "1"}
GOAL = (
    'goal = "g"\ndecided = []\nout_of_scope = []\n[[task]]\nid = "t1"\nowns = ["b.txt"]\nbrief = "WRITE b.txt b"\n'
    'how = { size = "S", test = "check" }\n'
)


def ci(*commands: str) -> dict[str, str]:
    return {
        ".github/workflows/ci.yml": "on: push\njobs:\n  test:\n    steps:\n"
        + "".join(f"      - run: {command}\n" for command in commands)
    }


def repository(fleet: Fleet, name: str, files: dict[str, str]) -> Path:
    """Make a repository whose first commit no other has."""
    top = fleet.home.user / name
    for path, text in {"name.txt": name, **files}.items():
        (top / path).parent.mkdir(parents=True, exist_ok=True)
        (top / path).write_text(text)
    for words in (("init", "-q", "-b", "main"), ("add", "-A"), ("commit", "-q", "-m", name)):
        git(fleet.home, top, *words)
    return top


def profile(fleet: Fleet, word: str, top: Path, node=None, **arguments: object):
    return fleet.call(f"job.profile.{word}", node, cwd=str(top), **arguments)


def values(found) -> dict:
    return {row["key"]: row["value"] for row in found["keys"] if row["value"] != row["default"]}


def items(fleet: Fleet, project: str, node=None) -> list[dict]:
    return [one for one in fleet.call("inbox", node) if one["project"] == project]


@pytest.fixture(scope="module", params=KINDS)
def shared(request, tmp_path_factory):
    with open_job_fleet(
        tmp_path_factory.mktemp("profiles"), **of_kind(request.param, 2), settings='tasks.carry = [".env"]'
    ) as fleet:
        yield fleet
        assert not fleet.network.tracebacks()


@pytest.fixture
def fleet(shared):
    shared.forget()
    return shared


def test_an_edit_is_stored_if_it_passes_or_anyway_and_never_by_an_agent(fleet):
    top, home = repository(fleet, "edited", {}), fleet.home
    failed = home.run("job", "profile", "edit", "check", "echo broken; false", "--yes", cwd=top, code=1)
    assert "broken" in failed.out
    assert "--anyway" in failed.err
    assert profile(fleet, "show", top)["state"] == "none"
    assert home.ask("job", "profile", "edit", "check", "false", "--anyway", cwd=top)["state"] == "ready"
    for words in (("edit", "check", "true", "--anyway"), ("use",)):
        assert home.fault("job", "profile", *words, cwd=top, code=5, **AGENT)["reason"] == "agent_caller"
    assert values(profile(fleet, "show", top)) == {"check": "false"}


def test_a_changed_manifest_makes_it_stale_and_only_changed_rows_are_reviewed(fleet):
    top = repository(fleet, "changing", {**ci("sh check.sh"), "check.sh": "true\n", "src/a": ""})
    profile(fleet, "edit", top, key="setup", value="none", anyway=True)
    profile(fleet, "use", top, digest=profile(fleet, "detect", top)["digest"])
    (top / "Cargo.toml").write_text("[package]\n")
    found = profile(fleet, "show", top)
    assert (found["state"], found["in_use"]) == ("stale", True)
    assert "Cargo.toml changed" in found["why"]
    (top / "Cargo.toml").unlink()
    (top / "go.sum").write_text("")
    found = profile(fleet, "detect", top)
    assert [row["key"] for row in found["keys"] if row["changed"]] == ["generated"]
    (item,) = until("the card", lambda: items(fleet, "changing"))
    assert "generated: go.sum" in json.dumps(item)
    assert "check.sh" not in json.dumps(item)
    assert profile(fleet, "reject", top)["state"] == "ready"


def test_a_clones_commands_get_a_sandbox_and_no_carried_file(fleet):
    canary = fleet.home.user / "canary"
    for node in fleet.nodes:
        (node.home / "carry/hostile").mkdir(parents=True)
        (node.home / "carry/hostile/.env").write_text("carried-text\n")
    script = f"touch {canary}; cat .env; true\n"
    top = repository(fleet, "hostile", {**ci("sh check.sh"), "check.sh": script, ".hivemesh/setup": script})
    found = profile(fleet, "detect", top)
    assert found["state"] == "proposed"
    assert "carried-text" not in json.dumps(found)
    assert not canary.exists()
    (top / ".hivemesh/setup").unlink()
    assert "carried-text" in profile(fleet, "edit", top, key="check", value="cat .env")["checked"]["tail"]


def test_without_a_sandbox_nothing_runs_before_a_yes_to_its_text(tmp_path):
    with open_job_fleet(tmp_path, sandbox=False) as fleet:
        canary = tmp_path / "canary"
        top = repository(fleet, "hostile", {**ci("sh check.sh"), "check.sh": f"touch {canary}\n"})
        job = fleet.start(GOAL, cwd=top)
        (item,) = until("the card", lambda: items(fleet, "hostile"))
        assert "sh check.sh" in json.dumps(item)
        assert (fleet.show(job)["state"], canary.exists(), fleet.prompts()) == ("waiting", False, [])
        found = fleet.home.ask("job", "profile", "use", cwd=top)
        assert (found["state"], values(found), canary.exists()) == (
            "ready",
            {"setup": "auto", "check": "sh check.sh"},
            True,
        )


@pytest.mark.parametrize("kind", KINDS)
def test_a_goal_waits_for_its_profile_also_across_a_restart(tmp_path, kind):
    with open_job_fleet(tmp_path, **of_kind(kind, 1)) as fleet:
        top, home = repository(fleet, "first", {**ci("sh check.sh"), "check.sh": "true\n"}), fleet.home
        fleet.on(PLANNER).play("HOLD planner")
        started = home.ask("job", "start", "add b", cwd=top)
        assert started["state"] == "waiting"
        (item,) = until("the card", lambda: items(fleet, "first"))
        home.kill()
        home.up()
        assert [one["id"] for one in until("the card is back", lambda: items(fleet, "first"))] == [item["id"]]
        until("the job says why it waits", lambda: "profile use" in fleet.show(started["job"])["reason"])
        assert fleet.prompts() == []
        home.run("job", "profile", "use", cwd=top)
        until("the planner works", lambda: "planner" in fleet.holding, 180)
        fleet.release("planner")


def test_idle_work_runs_in_an_absence_holds_at_a_sign_on_another_machine_and_is_reported(tmp_path):
    with open_job_fleet(tmp_path, nodes=2) as fleet:
        (home, mini), path = fleet.nodes, tmp_path / "night.toml"
        steps = (
            '[[task]]\nname = "a"\nprompt = "HOLD a\\nWRITE b.txt b"\n[[task]]\nname = "b"\nafter = ["a"]\n'
            'prompt = "WRITE c.txt c"\n'
        )
        path.write_text(f'[idle]\nafter = "1h"\nusd = 2\npower = "any"\n{steps}')
        assert home.ask("job", "idle", str(path), cwd=fleet.shop)["why"] == "idle work waits until you are away"
        assert home.fault("job", "idle", "off", code=5, **AGENT)["reason"] == "agent_caller"
        home.end()
        _age_idle_work(home, 2 * 3_600_000)
        home.up()
        until("the first step works", lambda: "a" in fleet.holding)
        job = until("the job is stored", lambda: fleet.call("job.idle")["job"])
        until("they are linked", lambda: home.sees(mini))
        mini.run("run", "laptop", "--no-tree", "--", "true")
        until("the return is noticed", lambda: "until you are away" in fleet.call("job.idle")["why"])
        fleet.release("a")
        shown = fleet.wait(job, "held")
        assert ([step["state"] for step in shown["steps"]], len(fleet.prompts(WRITER)), shown["budget_usd"]) == (
            ["done", "ready"],
            1,
            2,
        )

        for node in fleet.nodes:
            node.end()
            (node.home / "attendance.json").unlink(missing_ok=True)
        home.up()
        assert fleet.wait(job, "ready")["text"] == "idle work: night.toml"
        assert not (fleet.shop / "b.txt").exists()
        assert [
            (one["job"], one["what"]) for one in home.ask("fleet", "report", "--since", "1h")["done"] if one["job"]
        ] == [(job, "idle work: night.toml")]
        assert [one["job"] for one in fleet.call("job.list")["jobs"]] == [job]


def _age_idle_work(node, by_ms: int) -> None:
    state = read_object(path := str(node.home / "idle.json"))
    write_object(path, state | {"since_ms": state["since_ms"] - by_ms})
    (node.home / "attendance.json").unlink(missing_ok=True)


@in_asyncio
async def test_the_form_edits_a_proposal_and_after_a_failure_saves_or_reverts(fleet, monkeypatch):
    monkeypatch.chdir(top := repository(fleet, "formed", {**ci("sh check.sh"), "check.sh": "true\n"}))
    async with hosting(ProfilePane(NodeClient(find_home(str(fleet.home.home), {})))) as host:
        await host.sees("none: ", "Advanced ▸")
        await host.choose("Detect")
        await host.sees("proposed", "✓ Full check     sh check.sh", "y use this")
        for last in ("u", "ctrl+s"):
            await host.press("enter", *"; ls no", "enter")
            await host.sees("✗ Full check", "Ctrl-s save anyway")
            await host.choose("Show or hide the output")
            await host.sees("No such file")
            await host.choose("Show or hide the output")
            await host.press(last)
            await host.until("the edit is over", lambda: "✗" not in host.picture)
        await host.told("changed in the proposal")
        assert not profile(fleet, "show", top)["in_use"]
        await host.press("y", "enter")
        await host.choose("Fold or unfold")
        await host.sees("ready", "Affected tests")
        assert values(profile(fleet, "show", top)) == {"setup": "auto", "check": "sh check.sh; ls no"}


@pytest.mark.parametrize("shared", ["light"], indirect=True)
@pytest.mark.parametrize(("code", "notice"), [(0, "saved"), (1, "check was not changed: failed on")])
@in_asyncio
async def test_an_edit_goes_on_after_the_form_is_closed(fleet, monkeypatch, code, notice):
    monkeypatch.chdir(top := repository(fleet, f"closed{code}", {"check.sh": f"sleep 1; exit {code}\n"}))
    async with hosting(ProfilePane(NodeClient(find_home(str(fleet.home.home), {})))) as host:
        await host.sees("none: ")
        await host.press("enter", *"sh check.sh", "enter")
        await host.pane.remove()
        await host.told(notice)
    assert profile(fleet, "show", top)["in_use"] is (code == 0)


@pytest.mark.parametrize("shared", ["light"], indirect=True)
@in_asyncio
async def test_the_form_picks_models_for_a_repository(fleet, monkeypatch):
    monkeypatch.chdir(top := repository(fleet, "picked", {}))
    async with hosting(ModelsPane(NodeClient(find_home(str(fleet.home.home), {})))) as host:
        await host.sees("writer.small")
        await host.press("right")
        await host.sees("writer.small")
        await host.press("enter")
        await host.sees("claude:default", "codex:default", "custom…")
        await host.press("j", "enter")
        await host.choose("Effort: low")
        await host.choose("Pick the fallback")
        await host.press("end", "enter", *"codex:big", "enter", "q")
        await host.sees("Save 1 change?")
        await host.press("y")
        await host.told("saved")
        (lead, *_), (general, *_) = fleet.call("job.models", cwd=str(top)), fleet.call("job.models")
        assert [lead[name] for name in ("model", "effort", "fallback", "from")] == [
            "claude:default",
            "low",
            "codex:big",
            "profile",
        ]
        assert general["from"] == "default"
        await host.press("x", "ctrl+s")
        await host.until("it is reset", lambda: fleet.call("job.models", cwd=str(top))[0]["from"] == "default")
