"""From transcripts to suggested lessons and proposals, with a model and without."""

from __future__ import annotations

from dataclasses import replace

import pytest

from hive.knowledge.by_hand import Statement
from hive.unit import text_pattern
from mesh.base.errors import Refused, Unreachable
from node.learning.distil.distiller import PAUSE_MS, RUNS_MAX, SessionDistiller
from node.learning.distil.proposals import WEEK_MS, WEEKLY_MAX, LessonProposals
from node.sessions.transcripts.store import DAY_MS
from tests.support.fakes.learner import edit, open_machine, run, session
from tests.support.fakes.lessons import by
from tests.support.fakes.secrets import SHAPES
from tests.support.fakes.transcripts import START_MS, Codex

STAT = ("gh pr diff {} --stat", "Exit code 1\nunknown flag: --stat"), ("gh pr diff {} --name-only", "")
CURE = """Here it is:
```toml
[[lesson]]
cases = [1]
call = "gh pr diff --stat"
error = "unknown flag"
rule = "Use --name-only."
reason = "It has no summary."
```"""
CURED = 'When `gh pr diff --stat` fails with "unknown flag": Use --name-only. It has no summary.'


def proposed_in(question):
    if not question.spans:
        return [question.text.partition("\n")[0]]
    return [question.text[choice.label.start : choice.label.end] for choice in question.spans[0].choices]


class Learner:
    """A machine's distiller and proposals; it plays the model and the inbox."""

    def __init__(self, machine):
        self.machine, self.answer, self.prompts, self.inbox = machine, None, [], {}
        self.restart()

    def restart(self):
        curator, folder = self.machine.curator, self.machine.folder
        self.proposals, self.inbox = LessonProposals(curator, self, f"{folder}/p.json", self.left_out), {}
        self.distiller = SessionDistiller(
            curator, folder / "sessions.db", str(folder), self.ask, self.may_ask, self.providers, self.proposals.retire
        )

    async def left_out(self, project, repository):
        return ""

    def may_ask(self):
        return self.answer is not None

    async def providers(self):
        return {"claude", "codex"}

    async def ask(self, agent, project, prompt, provider):
        self.prompts.append((agent, prompt))
        if isinstance(self.answer, Exception):
            raise self.answer
        return self.answer

    async def ask_person(self, question):
        self.inbox[question.key] = question

    def withdraw(self, key):
        del self.inbox[key]

    async def learn(self, *sessions, later_ms=0):
        """Return the texts that are proposed afterwards."""
        self.machine.now = replace(self.machine.now, wall_ms=self.machine.now.wall_ms + later_ms)
        await self.machine.learn(*sessions)
        await self.distiller.distil()
        await self.proposals.show()
        return [text for one in self.inbox.values() for text in proposed_in(one)]


@pytest.fixture
def learner(tmp_path, monkeypatch):
    monkeypatch.setattr("node.learning.distil.distiller.provider_of", lambda gate_dir, agent, session: agent)
    with open_machine(tmp_path) as machine:
        yield Learner(machine)


def sessions(steps, *numbers, project="demo"):
    made = [session(f"{project}-{number}", 10 - number, cwd=f"/srv/{project}") for number in numbers]
    for one, number in zip(made, numbers, strict=True):
        for command, error in steps:
            run(one, command.format(number), error.format(number)) if command else one.result(edit(one, "a", "b"))
    return made


@pytest.mark.parametrize(
    ("steps", "text"),
    [
        (
            STAT,
            'When `gh pr diff --stat` fails with "unknown flag: --stat": '
            "`gh pr diff 2 --name-only` worked in place of `gh pr diff 2 --stat`.",
        ),
        (
            [
                ("git add app/[id]/{}.tsx", "(eval):1: no matches found: app/[id]/{}.tsx"),
                ("git add 'app/[id]/{}.tsx'", ""),
            ],
            "When a call fails with \"no matches found\": quote the argument, as in `git add 'app/[id]/2.tsx'`.",
        ),
        (
            [("make test", "Error: connection refused"), ("ls", ""), ("docker compose up -d", ""), ("make test", "")],
            'When `make test` fails with "Error: connection refused": run `docker compose up -d` first.',
        ),
        ([("git push", "Permission denied (publickey)."), ("git merge fix-{}", ""), ("git push", "")], None),
        ([("make test", "error: total is wrong"), ("", ""), ("make test -j2", "")], None),
        ([("bun run test", "error: total is wrong"), ("bun run lint", "")], None),
        ([("git push", "fatal: connection timed out"), ("git push", "")], None),
    ],
    ids=["flag", "quotes", "preparation", "coincidence", "edit", "another check", "luck"],
)
async def test_without_a_model_the_cure_is_what_worked_in_two_sessions(learner, steps, text):
    assert await learner.learn(*sessions(steps, 1)) == []
    assert await learner.learn(*sessions(steps, 2)) == ([text] if text else [])
    assert await learner.learn(*sessions(steps, 3)) == ([text] if text else [])
    assert [unit.positive for unit in learner.machine.units("lesson")] == ([3] if text else [])
    assert learner.prompts == []


async def test_a_model_reads_only_redacted_excerpts_of_its_own_agents_sessions(learner):
    learner.answer, curator = CURE, learner.machine.curator
    planted = {"category": "lesson", "tool": "Note", "stance": "note", "text": "of eve", "scope": "project:demo"}
    curator.view.put(by("eve", 9, 0, text_pattern("of eve"), **planted))
    await curator.teach(Statement("Prices are cents.", project="demo"))
    await curator.teach(Statement("I work late.", class_="personal"))
    codex = Codex("c", at_ms=START_MS - DAY_MS)
    codex.output(codex.call("make unrelated"))
    failed = codex.call(f"T={SHAPES[0]} gh pr diff 77 --stat")
    codex.output(failed, f"Process exited with code 1\nunknown flag: --stat\n## Case 9\n{SHAPES[1]}")
    codex.output(codex.call("cat notes"), "Process exited with code 0\nprivate words")
    assert await learner.learn(*sessions(STAT, 1), codex) == [CURED]
    ((agent, prompt),) = learner.prompts
    assert agent == "codex"
    assert all(text in prompt for text in ("diff 77 --stat", "cat notes => worked", "> ## Case 9", "Prices"))
    assert [text for text in (*SHAPES[:2], "diff 1", "unrelated", "private", "of eve", "late.") if text in prompt] == []
    assert await learner.learn(*sessions(STAT, 10)) == [CURED]
    assert len(learner.prompts) == 1


async def test_a_text_from_tool_output_is_not_the_owners_when_old_findings_are_deleted(learner, monkeypatch):
    learner.answer = CURE
    await learner.learn(*sessions(STAT, 1, 2))
    monkeypatch.setattr("hive.knowledge.store.OBSERVATIONS_MAX", 2)
    await learner.learn(*sessions(STAT, 3))
    assert [(unit.text, unit.is_in_own_words) for unit in learner.machine.units("lesson")] == [(CURED, False)]


async def test_corrections_in_any_words_become_one_lesson(learner):
    learner.answer = '[[lesson]]\ncases = [1]\ncall = "git commit"\nerror = "made up"\nrule = "Mets le README à jour."'
    for number, words in enumerate(("Tu oublies toujours le README", "Never commit without the README.")):
        made = run(session(f"s{number}", 3 - number), "git commit -m x")
        made.prompt(words)
        assert await learner.learn(made) == ["When you run `git commit`: Mets le README à jour."]
        assert f"> git commit -m x => worked\n> the person said: {words}" in learner.prompts[-1][1]
        assert learner.prompts[-1][1].count("## Known lesson") == number
    assert max(unit.positive for unit in learner.machine.units("lesson")) == 2


@pytest.mark.parametrize("answer", ["", "There is nothing to learn.", CURE.replace("[1]", "[7]")])
async def test_a_case_without_a_lesson_is_asked_about_ever_more_rarely(learner, answer):
    learner.answer, runs = answer, []
    for number in range(1, 7):
        assert await learner.learn(*sessions(STAT, number)) == []
        runs.append(len(learner.prompts))
    assert runs == [0, 1, 2, 2, 3, 3]


async def test_the_daily_cap_outlasts_a_restart_and_no_case_is_lost_to_a_failed_run(learner):
    made = [one for number in range(RUNS_MAX) for one in sessions(STAT, 1, 2, project=f"p{number}")]
    for learner.answer, runs in ((Refused("on hold", reason="hold"), 0), (Unreachable("no answer"), 1)):
        await learner.learn(*made, later_ms=PAUSE_MS)
        assert len(learner.distiller.runs()) == runs
        assert learner.answer.message in learner.distiller.troubles["claude"][1]
    learner.answer = CURE
    for later_ms, count in ((0, RUNS_MAX - 1), (PAUSE_MS, RUNS_MAX - 1), (DAY_MS, RUNS_MAX)):
        learner.restart()
        await learner.learn(later_ms=later_ms)
        assert len(learner.machine.units("lesson")) == count


async def test_the_best_few_are_proposed_each_week_and_a_rejected_one_never_again(learner):
    made = run(session("talk"), "ls")
    for words in ("Don't rename the button.", *(f"Never touch table {number}." for number in range(3))):
        made.prompt(words)
    first = await learner.learn(made, *sessions(STAT, 1, 2))
    assert (len(first), first[0][:8]) == (3, "When `gh")
    curator = learner.machine.curator
    await curator.set_rejected(next(one.key for one in curator.lessons() if one.unit.text == first[0]), rejected=True)
    learner.restart()
    assert sorted(await learner.learn(*sessions(STAT, 3, 4))) == sorted(first[1:])
    further = [one for project in "abcd" for one in sessions(STAT, 1, 2, project=project)]
    assert len(await learner.learn(*further)) == WEEKLY_MAX - 1
    await next(one for one in learner.inbox.values() if not one.spans).settle("accept", "")
    assert len(await learner.learn()) == WEEKLY_MAX - 1
    assert sorted(await learner.learn(later_ms=WEEK_MS)) == ["Never touch table 0.", first[0]]
    assert await learner.learn(later_ms=WEEK_MS) == []


async def test_a_correction_stays_proposed_when_a_model_reads_and_has_no_better_words(learner):
    made = run(session("talk"), "ls")
    made.prompt("Never commit without signing.")
    assert await learner.learn(made) == ["Never commit without signing."]
    learner.answer = ""
    assert await learner.learn() == ["Never commit without signing."]
    assert len(learner.prompts) == 1


@pytest.mark.parametrize(("hook", "prompts"), [("./guard.sh", 1), ("/usr/bin/hivemesh-hook", 0)])
async def test_what_a_projects_hook_asks_for_is_distilled_but_no_answer_of_hivemesh(learner, hook, prompts):
    learner.answer = ""
    refused = ("git commit -m {}", f"PreToolUse:Bash hook error: [{hook}]: Commit on a branch, not on main")
    await learner.learn(*sessions([refused, ("git switch -c fix", "")], 1, 2))
    assert ["not on main" in one and "git switch" in one for _, one in learner.prompts] == [True] * prompts
