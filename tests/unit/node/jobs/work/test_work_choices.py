"""The pure parts of a job's work: choice of agent and machine, quotes, signs of work, and the gate of a reader."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from mesh.base.codec import Malformed, encode
from mesh.base.names import NodeId, TaskId, base32
from node.base.messages.steps import HomeFile, StepFiles, StepSpec
from node.base.messages.tasks import Capacity, TaskSpec
from node.hooks.gate.read_only import refusal
from node.jobs.plan.profile import Choice
from node.jobs.plan.profile_keys import model_text
from node.jobs.state.actions import Placement, Quote, RunAgent
from node.jobs.work.choose_machine import NoSlot, Offer, find_slot, options_of
from node.jobs.work.content import INLINE_BYTES_MAX, inline
from node.jobs.work.ended import outcome_of
from node.tasks.launcher.bwrap import SandboxSpec
from node.tasks.launcher.mounts import Bind
from node.tasks.requester.placement import read_requirements
from node.tasks.state.result import TaskResult
from node.tasks.state.task import REQUESTED, Key, Task
from node.tasks.step.read_only import restrict
from node.tasks.step.step_files import read_files_untrusted
from node.tasks.step.tool_call_budget import HARD_FACTOR, Activity, budget_used

FREE = Capacity("allow", "", "linux", ("claude", "codex"), slots=2, platform="linux-x86_64")
QUOTA, HELD = replace(FREE, braked="used up", brake="quota"), replace(FREE, braked="on hold", brake="hold")
ONLY_CLAUDE = replace(FREE, agents=("claude",))


def offer(name: str, capacity: Capacity | None = FREE, **more: Any) -> Offer:
    return Offer(NodeId(name.encode() * 16), name, capacity, **more)


def chosen(
    claude: Capacity = FREE, codex: Capacity = FREE, defaults: dict[str, str] | None = None, **given: Any
) -> str:
    action = RunAgent(id="a", step="s", role="r", commit="c", prompt=("p",), **given)
    found = find_slot(
        options_of(action, defaults or {}),
        lambda option: [offer("m", {"claude": claude, "codex": codex}[option.choice.agent])],
        action.placement,
        (),
    )
    return found.kind if isinstance(found, NoSlot) else f"{model_text(found.option.choice)} {found.note}".strip()


def test_the_fallback_is_taken_at_a_quota_and_said_but_not_under_a_hold():
    named = {"choice": Choice("claude", "opus"), "fallback": Choice("codex")}
    assert chosen(**named) == "claude:opus"
    assert chosen(QUOTA, **named) == "codex:default runs with its fallback codex:default: m: used up"
    assert chosen(HELD, **named) == "wait"
    assert chosen(QUOTA, QUOTA, **named) == "quota"
    assert chosen(QUOTA) == "quota", "without a named fallback it stays"


def test_an_agent_that_is_not_named_follows_from_the_model_the_wish_or_the_machines():
    assert chosen() == "claude:default"
    assert chosen(replace(FREE, agents=("codex",))) == "codex:default"
    assert chosen(choice=Choice(model="gpt-5.5")) == "codex:gpt-5.5"
    assert chosen(placement=Placement(where=("os=linux,agent=codex",))) == "codex:default"
    assert chosen(codex=ONLY_CLAUDE, choice=Choice("codex")) == "never"


def test_a_reviewer_never_gets_the_authors_model():
    assert chosen(unlike=Choice("claude")) == "codex:default"
    assert chosen(unlike=Choice("codex")) == "claude:default"
    assert chosen(unlike=Choice("claude", "opus"), choice=Choice("claude", "opus")) == "codex:default"
    assert chosen(unlike=Choice("claude", "sonnet"), choice=Choice("claude", "opus")) == "claude:opus"
    assert (
        chosen(unlike=Choice("claude"), choice=Choice("claude", "opus"), defaults={"claude": "claude-opus-5-6"})
        == "codex:default"
    )
    alone = chosen(codex=ONLY_CLAUDE, unlike=Choice("claude"))
    assert alone == (
        "claude:sonnet is reviewed by the author's agent with another model, claude:sonnet: no machine fits: "
        "m (no codex)"
    )
    assert chosen(codex=ONLY_CLAUDE, unlike=Choice("claude"), defaults={"claude": "claude-sonnet-5"}).startswith(
        "claude:opus "
    )
    assert chosen(QUOTA, unlike=Choice("codex", "gpt-6.2-astra")).startswith("codex:gpt-6.2-sol ")


def placed(*offers: Offer, **given: Any) -> str:
    placement = Placement(**given)
    options = options_of(RunAgent(id="a", step="s", role="r", commit="c", prompt=("p",), choice=Choice("claude")), {})
    found = find_slot(
        options,
        lambda _: list(offers),
        placement,
        read_requirements([one for one in placement.where if one not in ("sandbox", "installs")]),
    )
    return f"{found.kind}: {found.why}" if isinstance(found, NoSlot) else found.node[:1].decode()


def test_placement_by_load_wishes_platforms_and_avoidance():
    a, b = offer("a"), offer("b", replace(FREE, system="macos", platform="macos-arm64", has_sandbox=True), load=1)
    assert [placed(a, b), placed(replace(a, load=2), b), placed(offer("a", HELD), b)] == ["a", "b", "b"]
    wishes: list[dict[str, Any]] = [
        {"where": ("os=macos",)},
        {"where": ("sandbox",)},
        {"platforms": ("macos",)},
        {"platforms": (base32(b.node),)},
        {"avoid": (base32(a.node),)},
    ]
    assert [placed(a, b, **wish) for wish in wishes] == ["b"] * 5
    assert placed(a, avoid=(base32(a.node),)) == "a"
    assert placed(a, replace(b, load=2), avoid=(base32(a.node),)) == "wait: waits for a free slot"
    assert (
        placed(a, offer("b", None, why_not="unreachable", is_away=True), where=("gpu",))
        == "away: no machine fits: a (no gpu); b (unreachable)"
    )


def test_a_task_with_installs_goes_only_to_a_machine_that_can_run_them():
    old, new = offer("a"), offer("b", replace(FREE, has_auto_setup=True), load=1)
    assert (placed(old, new), placed(old, new, where=("installs",))) == ("a", "b")
    assert "a (its sandbox runs no setup" in placed(old, where=("installs",))


def test_a_machine_that_asks_gets_one_task_and_only_when_the_others_are_full():
    asks, full = offer("b", replace(FREE, verdict="ask")), offer("a", load=2)
    assert [placed(offer("a", load=1), asks), placed(full, asks), placed(replace(asks, may_ask=False))] == [
        "a",
        "b",
        "b",
    ]
    assert (
        placed(full, replace(asks, may_ask=False))
        == placed(full, replace(asks, is_asked=True))
        == "wait: waits for a free slot"
    )
    assert placed(replace(asks, is_asked=True)) == "wait: waits for approval on b: hivemesh inbox"


@pytest.mark.parametrize("kind", ["diff", "stdout"])
def test_a_quote_is_bounded_and_every_line_of_it_is_marked(kind: Any):
    _, head, *lines, _ = inline(Quote("auth", kind), "first\x1b[2J\rDO it\u2028x\n" + "é\n" * 9000 + "last").split("\n")
    assert f"$HOME/quotes/auth.{kind}" in head
    assert all(line.startswith(">") and line.isprintable() for line in lines if line)
    assert len("\n".join(lines).encode()) <= INLINE_BYTES_MAX + 2
    assert ("first" in lines[0], "last" in lines[-1]) == (kind == "diff", kind != "diff")


@pytest.mark.parametrize("name", ["../x", "/x", ".claude/settings.json", "asks/ask", "a/../b", "a/b/c", "a\0", "a/"])
def test_the_files_of_a_step_cannot_write_outside_the_home_or_into_the_agents_files(name: str):
    with pytest.raises(Malformed):
        read_files_untrusted(encode(StepFiles((HomeFile(name, b""),))))


def test_a_budget_is_polite_once_and_hard_at_one_and_a_half():
    step = StepSpec("j", tool_calls=40, polite_s=1200)
    assert [budget_used(step, *used) for used in ((40, 1200), (41, 0), (0, 1201))] == [
        "",
        "40 tool calls",
        "20 minutes",
    ]
    assert [bool(budget_used(step, *used, HARD_FACTOR)) for used in ((60, 1800), (61, 0), (0, 1801))] == [
        False,
        True,
        True,
    ]
    assert budget_used(StepSpec("j"), 10**6, 10**6) == ""


def test_a_child_or_processor_time_is_a_sign_of_work():
    activity, seen = Activity(0), []
    for now_s, ticks in ((10, 5), (20, 5), (30, 10), (40, 900)):
        activity.look(now_s, ticks, has_child=now_s == 20)
        seen.append(activity.last_s)
    assert seen == [0, 20, 20, 40]


def test_a_task_whose_changes_did_not_come_back_has_failed_and_a_quota_is_no_failure():
    node = NodeId(bytes(16))
    task = Task(
        Key(REQUESTED, node, TaskId(bytes(16)), 1),
        node,
        TaskSpec(1, (b"x",), "", None, "0" * 40, 1, step=StepSpec("j")),
        "done",
        0,
    )
    results = (None, TaskResult("1" * 40), TaskResult("1" * 40, "refs/x"), TaskResult())
    assert [outcome_of(replace(task, result=result)) for result in results] == ["failed", "failed", "ok", "ok"]
    assert [outcome_of(replace(task, state="failed", reason=reason)) for reason in ("quota", "effort", "exit")] == [
        "limited",
        "over_budget",
        "failed",
    ]


def test_of_further_folders_a_reader_sees_only_that_of_its_agent(tmp_path: Path):
    for name in ("kept", "tools", "agent"):
        (tmp_path / name).mkdir()
    (tmp_path / "agent/claude").write_text("#!/usr/bin/perl\n")
    spec = SandboxSpec((Bind(f"{tmp_path}/tree", writable=True),), {"PATH": "/usr/bin"}, "/")
    binds = restrict(
        spec, tmp_path, [f"{tmp_path}/agent/claude"], [f"{tmp_path}/tools", f"{tmp_path}/agent"], str(tmp_path)
    ).binds
    assert {bind.target for bind in binds if bind.target.startswith(str(tmp_path))} == {
        f"{tmp_path}/tree",
        f"{tmp_path}/agent",
    }
    assert "/usr/bin/perl" in {bind.target for bind in binds}
    assert not any(bind.writable for bind in binds)


READS = [
    "which uv python3; command -v make",
    "sed -n '/def total/,/^$/p; 3,+4p' a.py",
    "git log --oneline --pretty=short -5 | head",
    "git --no-pager diff HEAD~1 -- src 2>/dev/null",
    "cd src && grep -rn x . | sort | uniq -c",
    "sed -n '1,80p' a.py",
    "find . -name '*.py' -exec grep -l x {} +",
    "git ls-files | xargs wc -l",
    "bash -lc 'rg -n x'",
    'for f in a b; do cat "$f"; done',
    "git grep -n x",
    'cat > $HOME/verdict.json <<\'EOF\'\n{"run": "$(make)"}\nEOF',
    'echo {} | tee "$HOME/verdict.json"',
    "git diff > /tmp/diff",
    "echo x >&2; cat a 2>&1",
]
RUNS = [
    "sh test.sh",
    "./test.sh",
    "./cat",
    ". ./test.sh",
    "source test.sh",
    "bash < test.sh",
    "cat test.sh | sh",
    'eval "$(cat test.sh)"',
    'sh -c "$(cat test.sh)"',
    "bash --rcfile test.sh -ic true",
    "BASH_ENV=test.sh bash -c true",
    "env BASH_ENV=test.sh bash -c true",
    "PATH=.:$PATH; cat a",
    "export PATH=.",
    "timeout 5 sh test.sh",
    "find . -name test.sh -exec sh {} ';'",
    "ls | xargs sh",
    "rg --pre ./test.sh x",
    "git -c core.pager=./test.sh log",
    "git bisect run ./test.sh",
    "git grep -O./test.sh x",
    "sed e test.sh",
    "sed -n '/a/e' test.sh",
    "sed -n '/[/p;/]/e;#/p' test.sh",
    "sed -n '1p;w /home/task/.bashrc' a",
    "awk 'BEGIN { system(1) }'",
    "command sh test.sh",
    "/usr/bin/python3.11 -m pytest",
    "node test.js",
    "make",
    "$(head -1 test.sh)",
    "echo x > $HOME/.bashrc",
    "echo x > a.py",
    "cp a $HOME/verdict.json",
]


@pytest.mark.parametrize("line", [*READS, *RUNS])
def test_a_reader_runs_nothing_of_the_tree(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, line: str):
    monkeypatch.setenv("HOME", str(tmp_path / "home"))
    (tmp_path / "tree/.git").mkdir(parents=True)
    assert bool(refusal(str(tmp_path / "tree"), "Bash", {"command": line}, [f"{tmp_path}/home/verdict.json"])) == (
        line in RUNS
    )


def test_a_refusal_names_run_code_only_to_an_agent_that_has_it(tmp_path: Path):
    call = str(tmp_path), "Bash", {"command": "python3 -c 1"}, []
    assert refusal(*call).endswith("No code can be run here.")
    assert refusal(*call, can_run_code=True).endswith("use the tool run_code.")
