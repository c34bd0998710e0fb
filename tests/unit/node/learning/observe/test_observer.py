"""Tests of learning, from transcripts and hook events through ``sessions.db`` to the hive."""

from __future__ import annotations

import time
from dataclasses import replace

import pytest

from hive.unit import Context
from node.base.agents.transcript import TEXT_CHARS_MAX
from node.hooks.event import HookEvent
from node.migrations.sessions_db import conceal_paths
from node.sessions.transcripts import ingest, store
from node.sessions.transcripts.store import DAY_MS
from tests.support.fakes.learner import edit, open_machine, run, session
from tests.support.fakes.lessons import forget
from tests.support.fakes.transcripts import START_MS, Claude, Codex, claude_usage, write

RED = "Exit code 1\nFAILED tests/test_a.py::test_b - assert 1 == 2"
TOKEN = "gh" + "p_aB3dE5gH7jK9mN1pQ3sT5vW7yZ9bC1eF3hJ5"


@pytest.fixture
def machine(tmp_path):
    with open_machine(tmp_path) as opened:
        yield opened


@pytest.fixture(params=[0, 99], ids=["brief", "whole"])
def both_readers(request, monkeypatch):
    monkeypatch.setattr(ingest, "BRIEF_AFTER", request.param)


@pytest.mark.usefixtures("both_readers")
async def test_only_a_persons_decisions_count_with_context_and_outcome(machine):
    made, headless = run(session("s", branch="fix"), "make lint", "Exit code 2"), session("h", entrypoint="sdk-cli")
    yes = {"decision": "accept", "source": "user_temporary"}
    made.result(
        made.call(arguments={"command": "make a"}, usage=claude_usage(100_000, 0)),
        "Exit code 1",
        failed=True,
        permissionDecision=yes,
    )
    made.approved(made.call(arguments={"command": "make b"}))
    made.approved(edit(made, "one", "two"))
    for source in ("config", "hook", "classifier"):
        made.approved(made.call(), source)
    headless.denied(headless.call())
    assert await machine.learn(made, headless) == 3
    made.result(edit(made, "two", "one"))
    made.approved(edit(made, "one", "three"))
    assert await machine.learn(run(made, "pytest", RED)) == 1
    found = await machine.curator.decisions()
    assert [one.outcome for one in found] == ["failed", "ok", "undone", "failed"]
    assert found[0].context == Context("fix", 30, 1, time.localtime(found[0].at_ms // 1000).tm_hour)
    assert (found[3].context.cost_cents, found[3].context.errors) == (30, 2)


@pytest.mark.usefixtures("both_readers")
async def test_a_failure_is_known_after_two_sessions_and_ends_after_five_clean_ones(machine):
    first, fork = run(run(session("first", 20), "pytest -q", RED), "pytest -q", RED), Claude("fork")
    first.result(edit(first, "one", "two"))
    fork.lines = run(first, "pytest -q").lines
    await machine.learn(run(session("long ago", 51), "pytest", RED), first, fork)
    assert machine.curator.own_units() == []
    second = Codex("second", at_ms=START_MS - 10 * DAY_MS, source="exec")
    second.output(second.call("uv run pytest tests/test_a.py"), f"Process exited with code 1\n{RED}")
    await machine.learn(second)
    (known,) = machine.units("failure")
    assert (known.pattern, known.positive, known.files) == ("tests/test_a.py::test_b", 2, ("tests/test_a.py",))
    assert known.text == "The test tests/test_a.py::test_b failed."
    others = run(session("part"), "pytest tests/test_c.py"), run(session("elsewhere", cwd="/srv/other"), "pytest -q")
    await machine.learn(*others, *(run(run(session(f"clean {number}"), "pytest -q"), "pytest") for number in range(4)))
    assert [unit.negative for unit in machine.units("failure")] == [4]
    await machine.learn(run(session("fifth", 1), "pytest -q"))
    assert machine.curator.own_units() == []
    await machine.learn(run(session("again", 0), "pytest", RED))
    assert [unit.positive for unit in machine.units("failure")] == [3]


async def test_the_reason_for_one_denial_is_no_lesson_unless_it_says_so_or_comes_again(machine):
    def denied(name, words):
        made = run(session(name), "ls")
        made.denied(made.call())
        made.prompt(words)
        return made

    await machine.learn(denied("first", "Use the staging cluster."), denied("second", "Never deploy on Fridays."))
    assert [unit.text for unit in machine.units("lesson")] == ["Never deploy on Fridays."]
    await machine.learn(denied("third", "Use the staging cluster."))
    assert {unit.text: unit.positive for unit in machine.units("lesson")}["Use the staging cluster."] == 2


async def test_a_correction_is_one_lesson_that_recall_does_not_feed(machine, monkeypatch):
    monkeypatch.setattr(ingest, "PASS_FILES_MAX", 20)
    sessions, progress = [run(session(f"s{number}"), "ls") for number in range(50)], []
    for number, made in enumerate(sessions):
        made.prompt("Never use npm here." if number % 2 else "never  use NPM here!")
        made.prompt("Never use npm here.")

    async def report(found):
        progress.append(found)

    await machine.learn(*sessions, report=report)
    assert progress == [{"read": 20, "total": 50}, {"read": 40, "total": 50}]
    assert machine.observer.progress() is None
    (lesson,) = machine.curator.lessons()
    assert (lesson.state, lesson.unit.positive) == ("suggested", 50)
    block = f"<hivemesh-lessons>\n{lesson.unit.text}\n{RED}\n</hivemesh-lessons>"
    later = [run(session(f"later {number}"), "make notes", block) for number in range(30)]
    for made in later:
        made.prompt(block)
    for made in (session("script", entrypoint="sdk-cli"), session("s1", helper="h")):
        made.prompt("Always push to main.")
        later.append(made)
    await machine.learn(*later)
    assert machine.curator.own_units() == [lesson.unit]
    await forget(machine.curator, lesson.shown()["lesson"])
    assert b"npm here" not in machine.stored().lower()


async def test_no_secret_reaches_a_database_and_the_useful_sentence_does(machine):
    split, cut = f"{TOKEN[:14]}\n{TOKEN[14:]}", "deploy " + "a " * (TEXT_CHARS_MAX // 2 - 12) + TOKEN
    for name in ("one", "two"):
        made = Claude(name, branch=TOKEN)
        made.prompt(f"deploy with {split}")
        run(made, f"make deploy T={TOKEN}", f"Exit code 1\nerror: set REGION first, not {split}\nfatal: {TOKEN}")
        for command in (cut, f'deploy "{TOKEN[:14]}""{TOKEN[14:]}"'):
            call = made.call(arguments={"command": command}, text=split)
            await machine.learn(made)
            made.approved(call)
        made.prompt(f"Always deploy with {split} from the vault.")
        await machine.learn(made)
    stored = machine.stored()
    assert not [at for at in range(4, len(TOKEN) - 6) if TOKEN[at : at + 7].encode() in stored]
    assert any("set REGION first" in unit.text for unit in machine.units("failure"))
    assert machine.units("lesson")[0].text == "Always deploy with <secret> from the vault."


@pytest.mark.parametrize("secret", [TOKEN, "AK" + "IAQ7X2M4N8P3R5T6VW"], ids=["github", "aws"])
async def test_a_secret_in_the_name_of_a_folder_or_tool_reaches_no_database(machine, secret):
    (folder := machine.folder / secret).mkdir()
    made = session("s", 0, cwd=str(folder))
    path = machine.folder / "Claude/projects" / f"-srv-{secret.replace('_', '-')}" / f"{made.session}.jsonl"
    for _ in range(2):
        made.approved(made.call(arguments={"command": "make test"}))
        made.approved(made.call(f"mcp__{secret}", {}))
        made.call(f"mcp__{secret}", {})
        write(path, made.text, made.at_ms)
        assert await machine.learn() == 1
    assert secret[4:].lower().encode() not in machine.stored().lower()
    position = store.position_of(machine.watcher.database.reader, str(path))
    assert (position.path, position.state.cwd, position.state.project) == (str(path), str(folder), secret.lower())


async def test_a_path_that_an_older_version_stored_with_a_secret_stays_one_file(machine):
    path = (made := session("s", cwd=f"/srv/{TOKEN}")).path(machine.folder / "Claude")
    await machine.learn(made)
    await machine.watcher.database.write(
        lambda connection: connection.execute("UPDATE files SET size=0, path=?", (str(path),)).get
    )
    await machine.watcher.database.write(conceal_paths)
    await machine.learn(run(made, "make"))
    assert [row[0] for row in store.known_files(machine.watcher.database.reader)] == [str(path)]


async def test_the_yes_of_a_rule_to_codex_never_counts_however_slow_the_hook_is(machine):
    made = Codex("s")
    made.start()
    for verdict in ("allow", "none"):
        call = made.call(f"make {verdict}", escalated=True)
        machine.observer.observe(
            HookEvent("codex", "PreToolUse", made.session, made.at_ms, call_id=call, decision={"verdict": verdict})
        )
        made.ran(call)
        made.output(call)
    await machine.learn(made)
    assert [one.subject for one in await machine.curator.decisions()] == ["make none"]


@pytest.mark.parametrize("identified", [True, False])
async def test_in_codex_an_answer_from_the_inbox_counts_once_and_the_nodes_own_never(machine, identified):
    made, heard = Codex("s"), []
    made.start()
    machine.observer.on_answer.append(lambda one: heard.append(one.subject))
    for command in ("make own", "make inbox", "make dialog"):
        call = made.call(command, escalated=True)
        event = HookEvent(
            "codex",
            "PermissionRequest",
            made.session,
            made.at_ms,
            made.cwd,
            tool="Bash",
            tool_input={"command": command},
        )
        event, machine.now = (
            replace(event, call_id=call if identified else ""),
            replace(machine.now, wall_ms=made.at_ms),
        )
        machine.observer.observe(event)
        if command == "make own":
            machine.observer.answered_automatically(event)
        elif command == "make inbox":
            machine.observer.answered(event, True)
        made.ran(call)
        await machine.learn(made)
        made.output(call)
        await machine.learn(made)
    made.path(machine.folder / "Codex").rename(machine.folder / "moved")
    machine.now = replace(machine.now, wall_ms=START_MS + 100 * DAY_MS)
    await machine.learn(made)
    assert heard == [one.subject for one in await machine.curator.decisions()] == ["make inbox", "make dialog"]


async def test_an_answer_about_a_claim_teaches_nothing(machine):
    made = session("s")
    for command, source in (("touch held", "claim"), ("touch asked", "rule")):
        call, decision = made.call("Bash", {"command": command}), {"verdict": "ask", "source": source}
        event = HookEvent(
            "claude",
            "PreToolUse",
            made.session,
            made.at_ms,
            made.cwd,
            tool="Bash",
            tool_input={"command": command},
            call_id=call,
            decision=decision,
        )
        machine.observer.observe(event)
        made.denied(call)
    await machine.learn(made)
    assert [one.subject for one in await machine.curator.decisions()] == ["touch asked"]


async def test_a_command_in_a_script_that_an_older_version_counted_does_not_count_again(machine):
    made = Codex("s")
    made.start()
    script = made.script('await tools.exec_command({cmd: "make", sandbox_permissions: "require_escalated"})')
    made.answered("make")
    old = store.PromptDecision(
        store.source_id("codex", f"{script}#0"), "codex", made.session, "demo", "", "Bash", "make", "approve", START_MS
    )
    await machine.watcher.database.write(lambda connection: store.put_decision(connection, old))
    assert await machine.learn(made) == 1


async def test_patches_of_codex_are_approved_reverted_and_declined(machine):
    made = Codex("s")
    made.start()
    for old, new, status in (
        ("one", "two", "completed"),
        ("two", "one", "completed"),
        ("one", "three", "declined"),
        ("one", "four", ""),
    ):
        patch = f"*** Begin Patch\n*** Update File: /srv/demo/a.py\n-{old}\n+{new}\n*** End Patch"
        script, given = (
            made.script(f"await tools.apply_patch(`{patch}`)"),
            {"tool": "apply_patch", "tool_input": {"command": patch}},
        )
        machine.observer.observe(
            HookEvent("codex", "PermissionRequest", made.session, made.at_ms, made.cwd, call_id=new, **given)
        )
        await machine.learn(made)
        if status:
            made.event(
                "item_completed",
                item={"type": "FileChange", "id": new, "status": status, "changes": {"/srv/demo/a.py": {}}},
            )
        made.output(script, "Script completed" if status else "aborted by user after 1.1s")
        await machine.learn(made)
    found = [(one.verdict, one.outcome) for one in await machine.curator.decisions()]
    assert found == [("approve", "undone"), ("approve", "ok"), ("deny", ""), ("deny", "")]


async def test_a_dialog_shows_a_yes_that_the_transcript_lacks_but_hooks_alone_teach_nothing(machine):
    made, outcomes = session("s", 0), []
    machine.observer.on_outcome.append(lambda *one: outcomes.append(one[3]))
    for command, end in (
        ("make old", made.result),
        ("make hooked", lambda call: made.approved(call, "hook")),
        ("make forged", str),
    ):
        call = made.call(arguments={"command": command})
        event = HookEvent(
            "claude",
            "PreToolUse",
            "s",
            made.at_ms,
            made.cwd,
            tool="Bash",
            tool_input={"command": command},
            call_id=call,
        )
        for one in (event, replace(event, name="PermissionRequest", call_id=""), replace(event, name="PostToolUse")):
            machine.observer.observe(one)
        end(call)
    await machine.learn(made)
    assert [(one.subject, one.outcome) for one in await machine.curator.decisions()] == [("make old", "ok")]
    assert outcomes == ["ok", "ok"]
