"""Profiles, models and idle work on real nodes, with scripted agents."""

from __future__ import annotations

import json
import shutil
from pathlib import Path

import pytest

from node.base.home.paths import find_home
from node.base.storage.checksummed import read_object, write_object
from node.cli.tui.client import NodeClient
from node.cli.tui.panes.models import ModelsPane
from node.cli.tui.panes.profile import ProfilePane
from tests.fakes.pane_host import hosting, in_asyncio
from tests.fakes.ref_stores import stored_refs
from tests.process.jobs import KINDS, PLANNER, REVIEWER, WRITER, Fleet, letter, of_kind, open_job_fleet
from tests.process.nodes import git, until
from tests.process.windows import Window, Windows, open_windows

SCOUT = "Find out how this repository is tested"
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
    return fleet.call(f"profile.{word}", node, cwd=str(top), **arguments)


def detect_on_all(fleet: Fleet, top: Path) -> dict:
    """Detect until every machine has told its capacity in time."""

    def detect() -> dict | None:
        checked = (found := profile(fleet, "detect", top))["keys"][0]["checked"]
        return found if checked and len(checked["on"] + checked["failed_on"]) == len(fleet.nodes) else None

    return until("every machine has run the check", detect, 180)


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


def test_a_ci_file_gives_a_proposal_without_a_model_and_another_machine_uses_and_copies_it(fleet):
    top, mini = (
        repository(fleet, "with-ci", {**ci("pip install nothing", "sh check.sh"), "check.sh": "test -f name.txt\n"}),
        fleet.nodes[1],
    )
    found = detect_on_all(fleet, top)
    assert (found["state"], values(found), found["in_use"], fleet.prompts()) == (
        "proposed",
        {"setup": "auto", "check": "sh check.sh"},
        False,
        [],
    )
    assert sorted(found["keys"][0]["checked"]["on"]) == [node.name for node in fleet.nodes]
    assert (git(fleet.home, top, "status", "--porcelain"), stored_refs(fleet.home.home, top)) == ("", [])
    (item,) = until("mini lists the card", lambda: items(fleet, "with-ci", mini))
    mini.run("allow", item["id"])
    assert profile(fleet, "show", top)["state"] == "ready"
    until("the card is gone", lambda: not items(fleet, "with-ci"))

    shutil.copytree(top, clone := mini.user / "clone")
    copied = until("mini has a copy", lambda: (shown := profile(fleet, "show", clone, mini))["in_use"] and shown)
    assert (copied["state"], copied["copied_from"], copied["verified_at"], values(copied)) == (
        "ready",
        "laptop",
        found["verified_at"],
        values(found),
    )


def test_without_files_an_agent_is_asked_and_its_wrong_command_is_not_proposed(fleet):
    top = repository(fleet, "bare", {"selftest": "true\n"})
    fleet.on(SCOUT).play(
        letter("profile.toml", 'check = "sh nothing"'),
        letter("profile.toml", 'check = "sh selftest"\nsource = ["src/**"]'),
    )
    found = profile(fleet, "detect", top)
    assert (found["state"], values(found), found["source"]) == (
        "proposed",
        {"setup": "auto", "check": "sh selftest", "source": ["src/**"]},
        "an agent",
    )
    assert [one["command"] for one in found["tried"]] == ["sh nothing"]
    assert profile(fleet, "reject", top)["state"] == "none"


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


UNIT_TEST = {"test_a.py": "import unittest\nclass A(unittest.TestCase):\n    def test_a(self): pass\n"}


def start_typed(windows: Windows, fleet: Fleet, top: Path) -> Window:
    words = ["env", "-C", str(top), *fleet.home.words("job", "start", "add b")]
    return windows.open(words, fleet.home.environ, typed=True)


@pytest.mark.skipif(not shutil.which("tmux"), reason="tmux is not installed")
def test_a_typed_first_job_asks_in_place_and_proposes_the_tests_that_last_passed(fleet):
    top = repository(fleet, "ran-before", {**ci("tox"), **UNIT_TEST})
    for command, code in ((("python3", "-m", "unittest"), 0), (("make", "test"), 2), (("true",), 0)):
        fleet.home.run("run", fleet.nodes[1].name, "--", *command, cwd=top, code=code)
    fleet.on(PLANNER).play("HOLD first", "HOLD second")
    with open_windows() as windows:
        window = start_typed(windows, fleet, top)
        window.wait("Test with python3 -m unittest? [Y/n]")
        window.type(b"\r", lambda: "first" in fleet.holding)
        used = values(profile(fleet, "show", top))
        assert (used["check"], "{test}" in used["test_one"]) == ("python3 -m unittest", True)
        trials = [task for task in fleet.call("tasks") if task["project"] == "ran-before" and task["job"]]
        assert not any("tox" in " ".join(task["argv"]) for task in trials)
        assert "job profile" not in window.screen()

        listed = windows.open(fleet.home.words("task", "list", "--project", "ran-before"), fleet.home.environ)
        listed.wait("exit=0")
        hidden = [task["task"][:8] for task in trials if task["job"].startswith("profile-")]
        assert hidden
        assert "make test" in listed.screen()
        assert not any(task in listed.screen() for task in hidden)

        top = repository(fleet, "never-ran", {**ci("sh check.sh"), "check.sh": "true\n"})
        window = start_typed(windows, fleet, top)
        window.wait("[Y/n]")
        assert "Test with sh check.sh, which passed on" in window.screen("-J")
        assert not profile(fleet, "show", top)["in_use"]
        window.type(b"\r", lambda: "second" in fleet.holding)
        assert profile(fleet, "show", top)["in_use"]
        assert "job profile" not in window.screen()
    for job in fleet.call("job.list")["jobs"]:
        if job["project"] in ("ran-before", "never-ran"):
            fleet.home.run("job", "cancel", job["job"], "--yes")
            fleet.wait(job["job"], "cancelled")


@pytest.mark.skipif(not shutil.which("tmux"), reason="tmux is not installed")
def test_a_first_job_keeps_the_confirmed_command_although_a_test_fails(fleet):
    top = repository(fleet, "now-red", {**ci("tox"), **UNIT_TEST})
    fleet.home.run("run", fleet.nodes[1].name, "--", "python3", "-m", "unittest", cwd=top)
    (top / "test_a.py").write_text(UNIT_TEST["test_a.py"] + "    def test_b(self): self.fail()\n")
    fleet.on(PLANNER).play(letter("plan.toml", GOAL))
    with open_windows() as windows:
        window = start_typed(windows, fleet, top)
        window.wait("Test with python3 -m unittest? [Y/n]")
        window.type(b"\r", lambda: "`tolerate` accepts these failures" in window.screen("-J"))
    assert values(profile(fleet, "show", top))["check"] == "python3 -m unittest"
    assert not any("tox" in " ".join(task["argv"]) for task in fleet.call("tasks") if task["project"] == "now-red")
    assert fleet.prompts(SCOUT) == []
    [job] = [job["job"] for job in fleet.call("job.list")["jobs"] if job["project"] == "now-red"]
    fleet.home.run("job", "cancel", job, "--yes")
    fleet.wait(job, "cancelled")


def test_a_job_without_any_check_gets_one_item_and_ends_with_the_rejection(fleet):
    top = repository(fleet, "untested", {})
    fleet.on(SCOUT).play(
        letter("profile.toml", 'check = "false"'),
        letter("profile.toml", 'check = "true"\n[models.reviewer]\nmodel = "claude:x"'),
    )
    job = fleet.start(GOAL, cwd=top)
    (item,) = until("the item", lambda: items(fleet, "untested"))
    assert (item["kind"], len(fleet.prompts(SCOUT)), profile(fleet, "show", top)["state"]) == ("problem", 2, "none")
    fleet.home.run("deny", item["id"])
    assert "rejected" in fleet.wait(job, "failed")["reason"]


@pytest.mark.parametrize("kind", KINDS)
def test_steps_go_only_where_the_check_passes(tmp_path, kind):
    with open_job_fleet(tmp_path, **of_kind(kind, 2)) as fleet:
        fleet.home.run("config", "set", "tasks.files_max", "777")
        top = repository(fleet, "split", {**ci("sh check.sh"), "check.sh": 'test "$(ulimit -n)" != 777\n'})
        detect_on_all(fleet, top)
        found = profile(fleet, "use", top)
        green = ", ".join(node.name for node in fleet.nodes[1:])
        assert f"passed on {green}; failed on laptop, so tasks go only to {green}" in found["why"]
        job = fleet.start(GOAL, "--yes", cwd=top)
        if (shown := fleet.wait(job))["gate"]:
            fleet.home.run("job", "approve", job)
        shown = fleet.wait(job, "ready")
        assert shown["steps"][0]["name"] != "laptop"
        elsewhere = [task for task in fleet.tasks(job) if task["name"] == "laptop"]
        assert len(elsewhere) <= len(fleet.prompts(REVIEWER)), "a reviewer runs no command"
        assert all(task["agent"] for task in elsewhere)


def test_an_agents_work_cannot_change_the_profile(fleet):
    top, path = repository(fleet, "guarded", {}), fleet.home.home / "profiles.json"
    profile(fleet, "edit", top, key="check", value="sh check.sh", anyway=True)
    before = path.read_bytes()
    prompt = f"WRITE profile.toml check = 'true'\nWRITE profiles.json {{}}\nDO echo x > {path}\nCOMMIT the profile"
    job = fleet.run(f'[[task]]\nname = "a"\nprompt = {json.dumps(prompt)}\n', cwd=top)
    fleet.home.run("job", "accept", job["job"], cwd=top)
    assert (top / "profile.toml").exists()
    assert (path.read_bytes(), values(profile(fleet, "show", top))) == (before, {"check": "sh check.sh"})


def test_a_repositorys_row_replaces_the_general_one_and_a_plans_replaces_both(tmp_path):
    old = (
        'models.implementer.small = { model = "claude:opus", effort = "low" }\n'
        'models.implementer.medium = { model = "claude:opus", effort = "low" }'
    )
    with open_job_fleet(tmp_path, settings=old) as fleet:
        top, home = repository(fleet, "modelled", {}), fleet.home

        def row(role: str = "writer.small") -> tuple:
            return next(
                (one["model"], one["effort"], one["from"])
                for one in home.ask("job", "models", cwd=top)
                if one["role"] == role
            )

        def used(more: str = "") -> tuple[str, str, str]:
            fleet.run(f'[[task]]\nname = "a"\nsize = "S"\nprompt = "WRITE b.txt b"\n{more}', cwd=top)
            return (turn := fleet.prompts(WRITER)[-1]).agent, turn.model, turn.effort

        assert (row(), row("lead"), used()) == (
            ("claude:opus", "low", "settings"),
            (None, None, "default"),
            ("claude", "opus", "low"),
        )
        home.run("job", "models", "set", "writer.small", "codex:small", "--effort", "", "--repo", cwd=top)
        assert (row(), used()) == (("codex:small", None, "profile"), ("codex", "small", ""))
        assert used('[profile.models.writer.small]\nmodel = "claude:other"\n') == ("claude", "other", "")
        home.run("job", "models", "reset", "writer.small", "--repo", cwd=top)
        home.run("config", "set", "models.lead.model", "codex:default")
        assert (row(), row("lead")) == (("claude:opus", "low", "settings"), ("codex:default", None, "settings"))
        home.run("job", "models", "reset", "implementer.small")
        assert row() == (None, None, "default")
        assert "AGENT:MODEL" in home.fault("job", "models", "set", "lead", "opus", code=2)["message"]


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
        job = until("the job is stored", lambda: fleet.call("idle.show")["job"])
        until("they are linked", lambda: home.sees(mini))
        mini.run("run", "laptop", "--no-tree", "--", "true")
        until("the return is noticed", lambda: "until you are away" in fleet.call("idle.show")["why"])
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
        (lead, *_), (general, *_) = fleet.call("models.show", cwd=str(top)), fleet.call("models.show")
        assert [lead[name] for name in ("model", "effort", "fallback", "from")] == [
            "claude:default",
            "low",
            "codex:big",
            "profile",
        ]
        assert general["from"] == "default"
        await host.press("x", "ctrl+s")
        await host.until("it is reset", lambda: fleet.call("models.show", cwd=str(top))[0]["from"] == "default")
