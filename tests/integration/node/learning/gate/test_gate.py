"""Tests of the gate's learned part with the real hive, inbox, journal and rules in one process."""

from __future__ import annotations

import json
import os
from collections.abc import AsyncIterator, Callable
from contextlib import closing
from dataclasses import replace
from functools import partial
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest
import trio

from hive.knowledge import store as hive_store
from hive.knowledge.by_hand import Statement
from hive.knowledge.curator import Curator, open_curator
from hive.unit import Context, Observation
from mesh.base.clock import Now
from mesh.base.db import Database
from mesh.base.errors import OurFault, Refused
from node.base.config.live import LiveSettings
from node.base.config.settings import load_settings, remove_from_setting
from node.base.home.paths import find_home
from node.base.journal import store as journal_store
from node.base.journal.journal import Journal
from node.base.messages.tasks import AnswerBody, WaitingBody
from node.base.operations.call import Call
from node.hooks.decisions import record_decision
from node.hooks.event import HookEvent
from node.hooks.gate.call import input_for
from node.inbox.check_answer import ALLOW, DENY
from node.inbox.notices.rule_handlers import add_lines
from node.inbox.records import BODY_BYTES_MAX, encode_fitting
from node.inbox.sources.questions import PROPOSALS_MAX, Proposal
from node.inbox.sources.sessions import Opinion
from node.learning.gate.accepted_lines import DECLINED_MS, LINES_MAX, GateState, Line, Lines
from node.learning.gate.accepted_rules import AcceptedRules
from node.learning.gate.evidence import item_advice
from node.learning.gate.gate import INTERRUPTIONS_MAX, Gate
from node.learning.gate.prompt import ModelAnswer, Prompt
from node.learning.gate.propose_lines import SHOWN_MAX, Proposer, starter_lines
from node.learning.lessons.handlers import HiveHandlers
from node.tasks.agent.prompt_format import read_question_untrusted
from node.tasks.agent.prompts import OpenPrompt
from tests.support.fakes import gate as rules
from tests.support.fakes.inbox import OwnSources
from tests.support.fakes.lessons import Unshared, by, forget, owner
from tests.support.fakes.records import FakeMesh, FakeNode


class Desk:
    """A machine in mode ``auto`` with the project ``shop``."""

    def __init__(self, folder: Path, node: FakeNode, curator: Curator, journal_db: Database) -> None:
        self.rules, self.node, self.curator, self.mode = rules.Gate(folder), node, curator, "auto"
        self.journal = Journal(journal_db, self.clock)
        self.restart()

    def restart(self) -> None:
        rest: Any = SimpleNamespace(
            session_answerers=tuple, prompt_answered=lambda *key: None, process_of=lambda *key: None
        )
        self.inbox = OwnSources(self.node.directory, rest, self.journal, [], self.clock)
        self.gate = Gate(self.rules.dir, self.curator, self.journal, lambda: self.mode, self.clock)
        self.home = find_home(str(self.rules.data), {})
        self.live = LiveSettings(self.home, load_settings(self.home, {}), {}, lambda *_: None)
        self.live.on_reload(lambda: self.rules.set(*self.live.current.rules))
        self.accepted = AcceptedRules(self.home, self.live, self.gate, self.curator, self.inbox.questions)
        self.lessons = HiveHandlers(self.curator, None, None, self.rules.dir, lambda _: [], self.accepted)
        self.curator.on_decided[:] = [self.accepted.refresh]
        self.proposer = Proposer(self.gate, self.curator, self.inbox.questions, tuple, self.accepted)
        self.inbox.sessions.consider = self.gate.consider
        self.curator.on_forget[:] = [self.gate.forget]

    def clock(self) -> Now:
        return Now(self.node.mesh.wall_ms, self.node.mesh.wall_ms / 1000)

    def event(self, subject: str, tool: str = "Bash", **more: Any) -> HookEvent:
        self.node.mesh.wall_ms += 1
        call = {
            "tool": tool,
            "tool_input": input_for(tool, subject),
            "decision": self.rules.check(subject, tool),
            **more,
        }
        return HookEvent("claude", "PermissionRequest", "s1", self.gate.now_ms(), str(self.rules.shop), **call)

    async def verdict(self, subject: str, tool: str = "Bash", **more: Any) -> str:
        reply = (await self.gate.consider(self.event(subject, tool, **more))).reply
        if reply and reply.on_taken:
            reply.on_taken(True)
        return reply.verdict if reply else "none"

    async def asked(self, subject: str, *, allowed: bool) -> Opinion:
        opinion = await self.gate.consider(event := self.event(subject))
        self.gate.decisions.answered_in_inbox(event, allowed, "")
        return opinion

    async def decide(self, subject: str, times: int, verdict: Any = "approve", **more: Any) -> None:
        start_ms = self.node.mesh.wall_ms + 1
        self.node.mesh.wall_ms += times
        seen = Observation(b"", "claude", "s1", "shop", "Bash", subject, verdict, 0, str(self.rules.shop), **more)
        await self.curator.observe([replace(seen, source_id=os.urandom(16), at_ms=start_ms + n) for n in range(times)])

    async def proposals(self) -> list[WaitingBody]:
        await self.proposer.learn()
        return self.inbox.waiting()

    async def answer(self, body: WaitingBody, decision: int = ALLOW) -> Any:
        me, item = self.node.directory.me, self.inbox.item(body.request)
        return await self.inbox.answer(
            AnswerBody(me.node, body.request, (item.body if item else body).digest, decision, self.gate.now_ms()), me
        )

    async def accept(self, *texts: str) -> None:
        await self.gate.lines.change(
            lambda state: state.accepting([Line(text, key=text) for text in texts], self.gate.now_ms())
        )

    def hear(self, name: str, pattern: str, *, yes: int = 0, no: int = 0) -> Any:
        """Add a unit of another person, or with ``me`` of another machine of the user."""
        part = by(name, yes, no, pattern, machine=1, scope="project:shop", last_observed_ms=self.gate.now_ms())
        self.curator.view.put(replace(part, owner=self.node.owner) if name == "me" else part)
        return part

    def last(self) -> dict[str, Any]:
        row = dict(self.journal.latest("gate.decided")[0].fields)
        for later in reversed(self.journal.latest("gate.amended", limit=9, decision=row["decision"])):
            row |= later.fields
        return row


@pytest.fixture
async def desk(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[Desk]:
    monkeypatch.setenv("HOME", str(tmp_path / "ana"))
    node = FakeMesh().node("laptop", "ana")
    with (
        closing(Database(tmp_path / "hive.db", hive_store.SCHEMA, durable=False)) as hive,
        closing(Database(tmp_path / "journal.db", journal_store.SCHEMA, durable=False)) as journal,
    ):
        async with open_curator(
            hive, node.records, node.directory, node.sealer, lambda: Now(node.mesh.wall_ms, 0.0), Unshared()
        ) as curator:
            yield Desk(tmp_path, node, curator, journal)


async def until(condition: Callable[[], object]) -> None:
    with trio.fail_after(60):
        while not condition():  # noqa: ASYNC110 - the state is all there is to watch
            await trio.sleep(0.005)


async def test_auto_needs_a_line_for_every_part_and_never_passes_caution(desk: Desk) -> None:
    desk.rules.set('ask command="make deploy"', 'allow command="make own"', 'allow command="git push -f" danger=yes')
    await desk.accept('allow command="make *"', 'allow command="git *"')
    await desk.accept("allow tool=AskUserQuestion", "allow tool=ExitPlanMode")
    assert [await desk.verdict(one) for one in ("make a", "make a && git log")] == ["allow", "allow"]
    asked = (
        "make a; ./b",
        "make a > b",
        "make $(./b)",
        "git push --force",
        "make a; git push -f",
        "make deploy",
        "make own",
    )
    assert [one for one in asked if await desk.verdict(one) != "none"] == []
    assert {await desk.verdict("x", tool) for tool in ("AskUserQuestion", "ExitPlanMode")} == {"none"}
    assert await desk.verdict("make a", complete=False) == "none"
    assert await desk.verdict("make a", decision={"verdict": "none"}) == "allow"
    assert await desk.verdict("make a", decision={"verdict": "none", "was_uncounted": True}) == "none"
    assert await desk.verdict("make a", tool_input={"command": "make a", "dangerouslyDisableSandbox": True}) == "none"
    assert await desk.verdict("git push --force", decision={"verdict": "none"}) == "none", (
        "the node checks the hook's claim"
    )
    for desk.mode, advice in (("advise", "allow"), ("off", "none")):
        assert (await desk.verdict("make a"), desk.last()["advice"]) == ("none", advice)


async def test_reads_greps_and_test_runs_pass_once_the_starter_set_is_accepted(desk: Desk) -> None:
    (desk.rules.shop / "out").symlink_to(desk.rules.home)
    await desk.proposer.propose_starter("")
    assert await desk.verdict("pytest") == "none"
    desk.restart()
    await desk.answer(*await desk.proposals())
    assert [line.text for line in desk.gate.lines.state.lines] == [line.text for line in starter_lines("")]
    passing = (
        "pytest",
        "python -m pytest -q src",
        "uv run pytest -x",
        "grep -rn total src | head -5",
        "ls web && npm test",
        "make test",
        "pwd",
    )
    assert [one for one in passing if await desk.verdict(one) != "allow"] == []
    asked = (
        "cat .env",
        "cat ../notes",
        "cat out/notes",
        "rg --pre ./x a",
        "find src -delete",
        "git diff --output=x",
        "ls; rm -r src",
        "cd ..; ls",
    )
    assert [one for one in asked if await desk.verdict(one) != "none"] == []
    assert [await desk.verdict(path, "Read") for path in ("a.py", "src/a.py", ".env", "../notes")] == [
        "allow",
        "allow",
        "none",
        "none",
    ]
    await desk.decide("make test", 1, "deny")
    assert await desk.verdict("make test") == "none"


async def test_only_an_acceptance_on_this_machine_allows_and_its_end_stops_that_at_once(desk: Desk) -> None:
    for name in ("ben", "cyd"):
        await desk.curator.trust.set_level(owner(name), "high")
    *_, part = (desk.hear(name, "make deploy", yes=2**31 - 1) for name in ("ben", "cyd", "me"))
    await desk.decide("make deploy", 30)
    assert await desk.verdict("make deploy") == "none"
    await desk.curator.accept_all({part.key: desk.curator.view.lesson(part.key).unit.content_id})
    assert [await desk.verdict(one) for one in ("make deploy", "make deploy; ./b", "make deploy X=1")] == [
        "allow",
        "none",
        "none",
    ]
    await desk.curator.withdraw_acceptance(part.key)
    assert await desk.verdict("make deploy") == "none"


async def test_a_denial_holds_an_allow_line_back_and_is_a_rule_once_accepted(desk: Desk) -> None:
    await desk.accept('allow command="make *"')
    assert await desk.verdict("make deploy") == "allow"
    part = desk.hear("me", "make deploy", no=1)
    assert (await desk.verdict("make deploy"), desk.last()["advice"]) == ("none", "deny")
    assert desk.rules.verdict("make deploy") == "none"
    await desk.curator.accept_all({part.key: part.unit.content_id})
    assert desk.rules.verdict("make deploy") == "deny"


SHIP = 'deny command="make ship" project=shop'


async def taught(desk: Desk, verdict: str = "deny") -> str:
    return (await desk.curator.teach(Statement("", verdict, "Bash", "make ship", "shop"))).lesson


@pytest.mark.parametrize(("yeses", "action"), [(0, "deny"), (1, "ask")])
async def test_an_accepted_proposal_is_a_rule_in_every_mode_until_its_lesson_is_removed_here(
    desk: Desk, yeses: int, action: str
) -> None:
    desk.mode = "advise"
    await desk.decide("make ship", yeses)
    await desk.decide("make ship", 3, "deny")
    (proposal,) = await desk.proposals()
    assert desk.rules.verdict("make ship") == "none"
    await desk.answer(proposal)
    assert (desk.rules.verdict("make ship"), await desk.proposals()) == (action, [])
    await desk.lessons.forget(Call("", {"lesson": desk.curator.lessons()[0].lesson}))
    assert (desk.live.current.rules, desk.inbox.waiting()) == ((), [])


async def test_the_denials_of_colleagues_become_no_rule_without_a_yes(desk: Desk) -> None:
    for name in ("ben", "cyd"):
        await desk.curator.trust.set_level(owner(name), "high")
        part = desk.hear(name, "make ship", no=99)
    await desk.accepted.write()
    assert desk.live.current.rules == ()
    await desk.curator.accept_all({part.key: part.unit.content_id})
    for gone in desk.curator.view.contributions(part.key):
        desk.curator.view.remove(gone.author, gone.key)
    await desk.accepted.write()
    assert (desk.rules.verdict("make ship"), desk.inbox.waiting()) == ("deny", [])


@pytest.mark.parametrize("way", ["forget", "withdraw", "mute", "approve"])
async def test_a_person_here_ends_a_rule_with_its_lesson(desk: Desk, way: str) -> None:
    name = await taught(desk)
    assert desk.live.current.rules == (f"{SHIP} # accepted {name}",)
    handlers = replace(desk.lessons, replica=desk.node.directory)
    if way == "approve":
        await taught(desk, "approve")
    else:
        await getattr(handlers, way)(Call("", {"lesson": name, "target": name}))
    assert (desk.live.current.rules, desk.inbox.waiting()) == ((), [])
    if way == "mute":
        await handlers.mute(Call("", {"target": name, "undo": True}))
    else:
        await taught(desk)
    assert desk.rules.verdict("make ship") == "deny"


@pytest.mark.parametrize("is_typed_first", [True, False])
async def test_an_equal_rule_that_was_typed_outlives_the_lesson(desk: Desk, is_typed_first: bool) -> None:
    if not is_typed_first:
        await taught(desk)
    await desk.live.edit(partial(add_lines, desk.home, [SHIP], None, by_agent=False))
    await desk.lessons.forget(Call("", {"lesson": await taught(desk)}))
    assert desk.live.current.rules == (SHIP,)


@pytest.mark.parametrize(("decision", "left"), [(ALLOW, ()), (DENY, (SHIP,))])
async def test_a_lesson_that_is_removed_elsewhere_leaves_its_rule_to_a_person_here(
    desk: Desk, decision: int, left: tuple[str, ...]
) -> None:
    await forget(desk.curator, await taught(desk))
    assert desk.rules.verdict("make ship") == "deny"
    await desk.answer(*desk.inbox.waiting(), decision)
    await desk.accepted.write()
    assert (desk.live.current.rules, desk.inbox.waiting()) == (left, [])


async def test_a_removed_rule_stays_away_after_a_restart(desk: Desk) -> None:
    await taught(desk)
    remove_from_setting(desk.home, "rules", desk.live.current.rules[0])
    desk.restart()
    await desk.accepted.write()
    assert desk.live.current.rules == ()


async def test_no_prompt_is_answered_while_an_accepted_denial_is_no_rule(
    desk: Desk, monkeypatch: pytest.MonkeyPatch
) -> None:
    await desk.accept('allow command="make *"', SHIP)
    before = (desk.rules.data / "gate/learned.json").read_bytes()
    with monkeypatch.context() as patch:
        patch.setattr("node.learning.gate.accepted_rules.IS_TRIAL", True)
        await desk.accepted.refresh()
    assert (desk.live.current.rules, (desk.rules.data / "gate/learned.json").read_bytes()) == ((), before)
    assert await desk.verdict("make ship") == "none"
    await trio.Path(desk.home.config_file).write_text("[")
    await desk.accepted.refresh()
    assert (len(desk.accepted.warnings()), await desk.verdict("make ship")) == (1, "none")
    await trio.Path(desk.home.config_file).write_text("")
    await desk.accepted.refresh()
    assert (desk.accepted.warnings(), desk.rules.verdict("make ship")) == ((), "deny")
    assert await desk.verdict("make a") == "allow"


async def test_a_new_rule_does_not_hide_the_damage_of_the_file_of_lines(desk: Desk) -> None:
    (desk.rules.data / "gate/learned.json").write_text("{")
    desk.restart()
    await taught(desk)
    assert (desk.rules.verdict("make ship"), desk.gate.mode("shop")) == ("deny", "advise")


async def test_other_people_interrupt_only_in_twos_up_to_a_cap_and_until_overridden(
    desk: Desk, nursery: trio.Nursery
) -> None:
    nursery.start_soon(desk.gate.run)
    await desk.accept('allow command="make *"')
    for name, held in (("ben", 0), ("cyd", INTERRUPTIONS_MAX)):
        await desk.curator.trust.set_level(owner(name), "normal")
        desk.hear(name, "make docs", no=2**31 - 1)
        assert [await desk.verdict("make docs") for _ in range(held + 1)] == ["none"] * held + ["allow"]
    desk.node.mesh.wall_ms += 3_600_000
    assert [(await desk.asked("make docs", allowed=True)).advice.advice for _ in range(3)] == ["ask"] * 3
    await until(lambda: desk.curator.view.trust[owner("ben")].muted)
    assert await desk.verdict("make docs") == "allow"


async def test_wrong_advice_is_counted_by_tool_and_raises_its_threshold(desk: Desk, nursery: trio.Nursery) -> None:
    nursery.start_soon(desk.gate.run)
    await desk.decide("make lint", 10)
    for number in range(30):
        await desk.asked("make lint", allowed=number < 10)
    await until(
        lambda: [(x.tool, x.positive, x.negative) for x in desk.curator.view.lessons("accuracy")] == [("Bash", 10, 20)]
    )
    assert await desk.proposals() == []
    await desk.decide("make lint", 40)
    assert len(await desk.proposals()) == 1


async def test_proposals_come_a_few_at_a_time_outlive_a_restart_and_stay_away_after_a_no(desk: Desk) -> None:
    for name in "abcde":
        await desk.decide(f"make {name}", 10)
    first = await desk.proposals()
    desk.restart()
    assert [body.request for body in await desk.proposals()] == [body.request for body in first]
    assert len(first) == SHOWN_MAX
    await desk.decide("make new", 10)
    assert any("make new" in body.command for body in await desk.proposals())
    for _ in range(6):
        await desk.answer((await desk.proposals())[0], DENY)
    await desk.decide("make a", 10)
    desk.restart()
    assert await desk.proposals() == []
    desk.node.mesh.wall_ms += DECLINED_MS
    await desk.decide("make a", 1)
    assert await desk.proposals()
    desk.mode = "off"
    assert await desk.proposals() == []


async def test_a_proposals_id_is_bound_to_its_text_and_a_failed_yes_leaves_it_open(desk: Desk) -> None:
    async def settle(accepted: bool) -> str:
        raise OurFault("the disk is full")

    await desk.inbox.questions.ask_person(Proposal("0", "a change", "shown", settle))
    (shown,) = desk.inbox.waiting()
    ids = [
        await desk.inbox.questions.ask_person(Proposal(str(n), "a change", "swapped", settle))
        for n in range(PROPOSALS_MAX + 1)
    ]
    assert (await desk.answer(shown), len(desk.inbox.waiting())) == (None, PROPOSALS_MAX)
    with pytest.raises(OurFault):
        await desk.answer(desk.inbox.waiting()[0])
    assert desk.inbox.questions.id_of("0") == ids[0]
    assert "swapped" not in str(desk.journal.latest("inbox.asked"))


async def test_a_line_with_a_condition_outlasts_the_denials_that_it_expects(desk: Desk) -> None:
    await desk.accept('allow command="make ship" plain=yes branch=main')
    await desk.decide("make ship", 9, "deny", context=Context("topic"))
    assert await desk.verdict("make ship") == "allow"
    (desk.rules.shop / ".git/HEAD").write_text("ref: refs/heads/topic\n")
    assert await desk.verdict("make ship") == "none"


async def test_a_forgotten_lesson_takes_its_line_along(desk: Desk) -> None:
    await desk.decide("make mark-7731", 10)
    await desk.answer(*await desk.proposals())
    assert await desk.verdict("make mark-7731") == "allow"
    await forget(desk.curator, desk.curator.lessons()[0].lesson)
    assert (await desk.verdict("make mark-7731"), await desk.proposals()) == ("none", [])
    assert "mark-7731" not in (desk.rules.data / "gate/learned.json").read_text()


async def test_a_correction_ends_every_line_that_would_answer_and_a_confirmation_none(desk: Desk) -> None:
    await desk.accept('allow command="make lint"', 'allow command="make l*"', "allow command=ls")
    await desk.verdict("make lint")
    assert await desk.gate.correct(desk.last(), "allow") == []
    assert await desk.gate.correct(desk.last(), "deny") == ['allow command="make lint"', 'allow command="make l*"']
    assert (desk.last()["person"], desk.curator.view.lessons("permission")[0].negative) == ("deny", 5)


async def test_the_prompt_after_an_ask_is_the_same_decision(desk: Desk) -> None:
    before = replace(desk.event("git push -f", call_id="c"), name="PreToolUse")
    record_decision(desk.journal, before)
    desk.gate.decisions.observe(before)
    await desk.gate.consider(prompt := desk.event("git push -f", call_id="c"))
    desk.node.mesh.wall_ms += 4000
    desk.gate.decisions.answered_in_inbox(prompt, True, "")
    for outcome in ("ok", "failed", "ok"):
        desk.gate.decisions.ended("claude", "s1", "c", outcome)
    assert len(desk.journal.latest("gate.decided", limit=9)) == 1
    assert {
        "verdict": "ask",
        "source": "danger",
        "person": "allow",
        "answer_ms": 4000,
        "outcome": "failed",
    }.items() <= desk.last().items()


async def test_the_model_gets_only_what_is_left_and_the_journal_has_its_reason(
    desk: Desk, nursery: trio.Nursery
) -> None:
    async def model(prompt: Prompt) -> ModelAnswer:
        return ModelAnswer("allow", 0.9, "its own words", answers=prompt.subject == "make sure")

    desk.gate.model = model
    await desk.decide("make known", 1, "deny")
    assert [(await desk.gate.consider(desk.event(one))).later for one in ("make known", "git push -f")] == [None, None]
    assert (await desk.inbox.sessions.permission_request(desk.event("make sure"))).verdict == "allow"
    nursery.start_soon(desk.inbox.sessions.permission_request, desk.event("make new"))
    await until(lambda: "its own words" in str(desk.inbox.waiting()))
    assert (desk.last()["source"], desk.last()["verdict"]) == ("model", "none")
    assert desk.last()["because"] == [{"id": "model", "text": "the model said allow: its own words"}]


async def test_agents_are_stopped_at_the_file_of_lines_and_an_edited_one_answers_nothing(desk: Desk) -> None:
    await desk.accept("allow tool=Write", "allow tool=Bash")
    path = desk.rules.data / "gate/learned.json"
    for call in ((str(path), "Write"), (f"echo x > {path}", "Bash")):
        assert (desk.rules.verdict(*call), await desk.verdict(*call)) == ("ask", "none")
    path.write_text(path.read_text().replace("Write", "Edit"))
    lines = Lines(desk.rules.dir)
    assert (lines.state.lines, lines.mode("shop", "auto"), len(lines.warnings())) == ((), "advise", 1)


async def test_a_tasks_prompt_gets_advice_whatever_it_holds_and_stays_one_decision(desk: Desk) -> None:
    key, spec = SimpleNamespace(requester=b"r", task=b"t", attempt=1), SimpleNamespace(project="shop", agent=None)
    task: Any = SimpleNamespace(key=key, spec=spec, text_id="t", hops=[SimpleNamespace(at_ms=0)])

    async def advice(tool: str, given: object, cwd: object) -> Any:
        data = json.dumps({"tool_name": tool, "tool_input": given, "cwd": cwd}).encode()
        return await desk.gate.advise_task(OpenPrompt(read_question_untrusted(data, "1", task), task, "1", 0))

    await desk.decide("make deploy", 1, "deny")
    assert [(await advice("Bash", {"command": "make deploy"}, "/work")).advice for _ in range(2)] == ["deny"] * 2
    assert len(desk.journal.latest("gate.decided", limit=9)) == 1
    for text in ("", "\0", "\ud800", "cd ..; cat a", "$(" * 3000, "\ue000", "http://[", 7):
        for tool in ("Bash", "Edit", "WebFetch", "\ud800"):
            assert await advice(tool, {"command": text}, text) is None


def test_lines_and_advice_are_bounded() -> None:
    with pytest.raises(Refused, match="at most"):
        GateState().accepting([Line(f"allow command=a{number}") for number in range(LINES_MAX + 1)], 0)
    advice = item_advice("deny", -1.5, [("a" * 8, "b" * 99, "c" * 999)] * 20)
    data = encode_fitting(
        WaitingBody("permission", bytes(16), None, None, None, "w" * 300, "x" * 1200, True, bytes(32), 0, advice=advice)
    )
    assert (len(data) <= BODY_BYTES_MAX, b"deny" in data, advice.json()["score"]) == (True, True, -1.5)


async def test_a_line_holds_only_in_the_repositories_that_its_proposal_named(desk: Desk) -> None:
    await desk.decide("make lint", 10)
    await desk.answer(*await desk.proposals())
    shop, linked, other = desk.rules.shop, desk.rules.home / "fix", desk.rules.home / "downloads/shop"
    desk.rules.commit()
    desk.rules.git("worktree", "add", "-q", str(linked))
    (other / ".git").mkdir(parents=True)
    desk.restart()
    for desk.rules.shop, verdict in ((shop, "allow"), (linked, "allow"), (other, "none")):
        assert await desk.verdict("make lint") == verdict
    await desk.decide("make lint", 1)
    (again,) = await desk.proposals()
    assert "downloads/shop" in str(again.advice)
    await desk.answer(again)
    assert (await desk.verdict("make lint"), await desk.proposals()) == ("allow", [])


async def test_an_old_file_of_lines_allows_nothing_that_was_forgotten_and_nothing_after_a_restore(desk: Desk) -> None:
    await desk.decide("cargo test a", 10)
    await desk.answer(*await desk.proposals())
    await desk.accept('allow command="make a"', 'deny command="make b"')
    await desk.decide("cargo test later", 1)
    backup = desk.gate.lines.state
    for pattern in ("cargo test later", "cargo test a"):
        await forget(desk.curator, next(one.lesson for one in desk.curator.lessons() if one.pattern == pattern))
        assert await desk.verdict(pattern) == "none"
        desk.gate.lines.write(backup)
    assert await desk.verdict("cargo test a") == "none"
    await desk.gate.start(is_restored=lambda: True)
    desk.restart()
    assert [line.text for line in desk.gate.lines.state.lines] == ['deny command="make b"']
