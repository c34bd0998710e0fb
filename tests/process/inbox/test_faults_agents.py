"""Real agents, started by hand, against faults of their node and of their model, while the person has only a phone.

The README's limit is on, with a ``deny`` and an ``ask`` rule. The phone gives only answers that pass a relay too.
"""

from __future__ import annotations

import re
import shutil
import signal
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import pytest

from node.limits.outage.feature import GO_ON_AFTER_LIMIT
from node.web.actions import answer_refusal
from node.web.tokens import ALLOW_ASKED, ORDINARY_ONLY, SPEND, START
from tests.effort import soak_only
from tests.fakes.agents import Agents, Terminal, needs, open_agents
from tests.fakes.phones import Authority, Visitor
from tests.fakes.ports import free_port
from tests.process import shifted_clock
from tests.process.budgets import rules
from tests.process.nodes import Node, repository, until
from tests.process.prompts import verb
from tests.process.terminals import open_terminal_network, power_off, row_of

pytestmark = needs("claude", "codex", "tmux")

AGENTS = ("claude", "codex")
NODE_FAULTS = ("restart", "kill", "freeze")
MODEL_FAULTS = {
    "529": "service or the network failed",
    "429": "service or the network failed",
    "401": "needs a new login on laptop",
    "stall": "service or the network failed",
    "login page": "service or the network failed",
    "revoked": "needs a new login on laptop",
}
FAULTS = (*NODE_FAULTS, *MODEL_FAULTS)
CELLS = [
    *((agent, state, fault) for agent in AGENTS for state in ("work", "prompt") for fault in FAULTS),
    *((agent, "rule", "restart") for agent in AGENTS),
    ("claude", "question", "kill"),
]
IN_FULL = [
    ("claude", "work", "restart"),
    ("claude", "prompt", "kill"),
    ("codex", "work", "freeze"),
    ("codex", "work", "kill"),
    ("codex", "prompt", "529"),
    ("codex", "work", "stall"),
    ("claude", "work", "login page"),
]
FIRST_STEPS = {
    "work": "DO mkdir made",
    "prompt": "ESCALATE touch made",
    "rule": "DO cp /dev/null made",
    "question": "ASK Which? / This / That",
}
RELAY_RIGHTS = {"read", "answer", "say", ALLOW_ASKED, SPEND, START, ORDINARY_ONLY}


@dataclass
class Site:
    laptop: Node
    agents: Agents
    phone: Visitor

    def cut_short(self, project: str) -> list[str | None]:
        return [
            row.get("cut_short")
            for row in verb(self.laptop, "fleet", all=True)
            if row["project"] == project and row["session"]
        ]

    def is_called_done(self, project: str) -> bool:
        report = self.laptop.ask("fleet", "report", "--since", "3d")
        return any(item["project"] == project for item in report["done"])

    @contextmanager
    def node_fault(self, fault: str) -> Iterator[None]:
        if fault == "freeze":
            self.laptop.process.send_signal(signal.SIGSTOP)
        else:
            self.laptop.end(signal.SIGKILL if fault == "kill" else signal.SIGTERM)
        try:
            yield
        finally:
            if fault == "freeze":
                self.laptop.process.send_signal(signal.SIGCONT)
            else:
                self.laptop.up()
            until("the phone is served", self.phone.is_served)


@dataclass
class Run:
    site: Site
    folder: Path
    window: Terminal

    def items(self) -> list[dict[str, Any]]:
        return [item for item in self.site.phone.ask("/api/inbox")[1] if item["project"] == self.folder.name]

    def item(self) -> dict[str, Any]:
        """Wait until the session has one item, which the phone can answer."""
        try:
            self.window.until("one item waits", lambda: [item["can_answer"] for item in self.items()] == [True])
        except AssertionError as error:
            error.add_note(str(self.items()))
            raise
        return self.items()[0]

    def say_yes(self, item: dict[str, Any]) -> None:
        is_question = bool(item["questions"])
        assert answer_refusal(RELAY_RIGHTS, item, "answer" if is_question else "allow") is None, item
        given = {"answer": "That" if is_question else "allow", "digest": item["digest"]}
        status, said = self.site.phone.ask(f"/api/inbox/{item['id']}", given)
        assert status == 200, said


@pytest.fixture(scope="module")
def site(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Site]:
    with open_site(tmp_path_factory.mktemp("faults")) as opened:
        yield opened


@contextmanager
def open_site(folder: Path) -> Iterator[Site]:
    with open_terminal_network(folder) as network:
        laptop = network.node("laptop")
        authority = Authority(network.folder)
        authority.issue("127.0.0.1")
        with open_agents(laptop) as agents:
            agents.skip_offer_of_auto_mode()
            # The agents' own retries would take minutes.
            agents.environ["CLAUDE_CODE_MAX_RETRIES"] = "0"
            agents.environ["CLAUDE_BYTE_STREAM_IDLE_TIMEOUT_MS"] = "1000"
            laptop.environ |= agents.environ
            laptop.environ |= {"OPENAI_BASE_URL": f"http://{agents.models.address}/v1", "OPENAI_API_KEY": "key"}
            with (laptop.user / ".codex/config.toml").open("a") as config:
                config.write("request_max_retries = 0\nstream_max_retries = 0\n")
            laptop.environ["SSL_CERT_FILE"] = str(authority.file)
            laptop.settings = (
                f'[phone]\ninterface = "lo"\nport = {free_port()}\ncertificate = "{authority.certificate_file}"\n'
                f'key = "{authority.key_file}"\n'
            )
            laptop.up().run("init", "--yes")
            agents.trust_hooks()
            laptop.run("rule", "add", 'deny command="npm publish"', 'ask command="cp"')
            laptop.run("spend", "limit", "20", "--per", "day")
            url = verb(laptop, "phone", say=True, spend=True, start=True)["url"]
            yield Site(laptop, agents, Visitor(url, authority).login())


def pass_node_fault(run: Run, state: str, fault: str, steps: list[str]) -> None:
    models = run.site.agents.models
    before = None if state == "work" else run.item()
    with run.site.node_fault(fault):
        if before is None:
            models.release(run.folder.name)
            if fault == "freeze":  # The stored count is fresh, and far below the limit.
                run.window.until("the call passes", (run.folder / "made").exists)
                return
            run.window.wait("cannot be checked")
    item = run.item()
    assert not (run.folder / "made").exists(), "only a person allows the call"
    assert item["dangerous"] == (state == "rule")
    if before is not None:
        assert [item[name] for name in ("command", "asked", "actions")] == [
            before[name] for name in ("command", "asked", "actions")
        ]
    if item["mode"] == "pass":
        run.window.wait_said("finished")
        request = (
            f"A person has allowed the call that waited in the inbox as {item['id'][:12]}. "
            "If you have not repeated it yet, repeat exactly that call now, and go on."
        )
        models.scripts[request] = "\n".join(steps)
    run.say_yes(item)


def pass_model_fault(run: Run, state: str, fault: str) -> None:
    models = run.site.agents.models
    models.error, models.fault = (int(fault), "") if fault.isdigit() else (0, fault)
    if state == "work":
        models.release(run.folder.name)
    else:
        run.say_yes(run.item())
    item = run.item()
    assert MODEL_FAULTS[fault] in item["what"]
    models.error, models.fault = 0, ""
    run.say_yes(item)


@pytest.mark.parametrize(
    ("agent", "state", "fault"), [*IN_FULL, *soak_only(*(cell for cell in CELLS if cell not in IN_FULL))]
)
def test_the_work_ends_with_the_help_of_a_phone(site: Site, agent: str, state: str, fault: str) -> None:
    models = site.agents.models
    folder = repository(site.laptop, f"{agent}-{state}-{fault}".replace(" ", "-"))
    options = ("--allowedTools", "Bash(mkdir:*)") if agent == "claude" else ()
    if (agent, fault) == ("codex", "stall"):
        # Only here: Codex also gives up a held reply after this time.
        options = ("-c", "model_providers.local.stream_idle_timeout_ms=3000")
    run = Run(site, folder, site.agents.terminal(agent, folder, *options))
    steps = [FIRST_STEPS[state], "SAY finished"]
    try:
        if state == "work":
            run.window.prompt("DO mkdir begun", f"HOLD {folder.name}", *steps)
            run.window.until("it works", lambda: folder.name in models.holding and (folder / "begun").exists())
        else:
            run.window.prompt(*steps)
        if state == "prompt":
            run.window.wait_dialog()
        if fault in NODE_FAULTS:
            pass_node_fault(run, state, fault, steps)
        else:
            pass_model_fault(run, state, fault)
        if state == "question":
            run.window.until("the model has the answer", lambda: models.heard('"Which?"="That"'))
        else:
            run.window.until("the call has run", (folder / "made").exists)
        run.window.wait_said("finished")
        run.window.until("nothing waits", lambda: not run.items())
    finally:
        models.error, models.fault = 0, ""
        run.window.close()


def run_into_limit(site: Site, agent: str, name: str) -> Run:
    """Start a session whose third reply passes 2,500 tokens; told to go on, it needs two more."""
    folder = repository(site.laptop, name)
    options = ("--allowedTools", "Bash(mkdir:*)") if agent == "claude" else ()
    run = Run(site, folder, site.agents.terminal(agent, folder, *options))
    site.agents.models.scripts[GO_ON_AFTER_LIMIT] = "DO mkdir made\nSAY finished"
    run.window.prompt(*(f"DO mkdir step{number}" for number in range(9)))
    run.window.until("the limit has ended its turn", lambda: site.cut_short(name) == ["limit"])
    assert not site.is_called_done(name)
    return run


def finish(run: Run) -> None:
    run.window.until("the work is done", (run.folder / "made").exists)
    run.window.until("the report says so", lambda: run.site.is_called_done(run.folder.name))
    assert (run.items(), run.site.cut_short(run.folder.name)) == ([], [None])
    run.window.close()


def test_a_raised_limit_needs_one_tap(site: Site) -> None:
    with rules(site.laptop, "limit tokens=2500 per=session then=pause"):
        run = run_into_limit(site, "claude", "raised")
        item = run.item()
        assert "sessions that this limit stopped will continue" in item["effect"]
        run.say_yes(item)
        finish(run)


def test_a_session_that_dies_at_a_limit_can_be_continued(site: Site) -> None:
    with rules(site.laptop, "limit tokens=2500 per=session then=pause"):
        run = run_into_limit(site, "claude", "killed")
        run.window.kill()
    [item] = until("it asks", lambda: [item for item in run.items() if item["starts"]])
    assert (item["options"], site.is_called_done("killed")) == (["continue", "dismiss"], False)


@pytest.mark.parametrize("agent", ["codex", *soak_only("claude")])
def test_after_midnight_a_session_waits_for_its_own_yes(tmp_path: Path, agent: str) -> None:
    with open_site(tmp_path) as site:
        site.laptop.run("rule", "add", "limit tokens=2500 per=day then=pause")
        run = run_into_limit(site, agent, "night")
        site.laptop.end()
        (tmp_path / "slept").write_text("86400")
        site.laptop.up(through=(shifted_clock.__file__, str(tmp_path / "slept"), "node.cli.entry"))
        until("the phone is served", site.phone.is_served)
        item = run.item()
        assert "a limit that no longer holds" in item["what"]
        assert (site.is_called_done("night"), site.agents.models.heard(GO_ON_AFTER_LIMIT)) == (False, False)
        stopped = site.laptop.ask("fleet", "report", "--since", "3d")["stopped"]
        assert [item["why"] for item in stopped] == ["a limit cut its turn short"]
        site.laptop.run("wait", item["session"], code=1)
        assert "[cut short]" in site.laptop.run("fleet").out
        run.say_yes(item)
        finish(run)


@pytest.mark.skipif(not shutil.which("bwrap"), reason="needs bubblewrap")
@pytest.mark.parametrize(
    ("agent", "after_boot"),
    [("claude", "wait"), ("codex", "resume"), *soak_only(("codex", "wait"), ("claude", "resume"))],
)
def test_a_sandboxed_session_goes_on_after_a_reboot(site: Site, agent: str, after_boot: str) -> None:
    laptop, models = site.laptop, site.agents.models
    name = f"{agent}-reboot-{after_boot}"
    laptop.run("config", "set", "terminals.after_boot", after_boot)
    verb(laptop, "terminal.new", agent="shell", cwd=str(repository(laptop, name)))
    [key] = [project["key"] for project in site.phone.ask("/api/start")[1]["projects"] if project["project"] == name]
    wanted = {"project": key, "agent": agent, "sandbox": True}
    idle = verb(laptop, "session.start", prompt="Rest.\nSAY rested", **wanted)["terminal"]
    busy = verb(laptop, "session.start", prompt=f"Work.\nDO ls\nHOLD {name}\nSAY finished", **wanted)["terminal"]
    until("one works", lambda: name in models.holding and row_of(laptop, busy)["status"] == "working")
    until("one rests", lambda: row_of(laptop, idle)["status"] == "your_turn" and row_of(laptop, idle)["last_words"])
    with site.node_fault("kill"):
        power_off(laptop)
    [item] = until("it asks", lambda: [item for item in site.phone.ask("/api/inbox")[1] if item["project"] == name])
    assert "lost its terminal" in item["what"]
    assert [row_of(laptop, terminal).get("cut_short") for terminal in (idle, busy)] == [None, "lost"]
    assert "its terminal was lost" in laptop.run("fleet", "report", "--since", "1d").out
    models.release(name)
    assert answer_refusal(RELAY_RIGHTS, item, "allow") is None
    assert site.phone.ask(f"/api/inbox/{item['id']}", {"answer": "allow", "digest": item["digest"]})[0] == 200
    until("the work is done", lambda: row_of(laptop, busy)["last_words"] == "finished")
    verb(laptop, "terminal.close_all")


@pytest.mark.parametrize("agent", AGENTS)
def test_a_refusal_of_the_content_offers_no_retry(site: Site, agent: str) -> None:
    folder = repository(site.laptop, f"{agent}-refusal")
    run = Run(site, folder, site.agents.terminal(agent, folder))
    site.agents.models.fault = "refusal"
    try:
        run.window.prompt("SAY anything")
        item = run.item()
        assert (item["options"], site.cut_short(folder.name)) == (["dismiss"], ["refusal"])
        site.laptop.run("inbox", "answer", item["id"], "retry", code=5)
    finally:
        site.agents.models.fault = ""
        run.window.close()


@pytest.mark.parametrize("options", [(), ("--no-daemon",)])
def test_a_plan_of_codex_outlasts_a_restart_and_keeps_its_approvals(site: Site, options: tuple[str, ...]) -> None:
    folder = repository(site.laptop, f"plan{len(options)}")
    run = Run(site, folder, site.agents.terminal("codex", folder, *options))
    site.agents.models.scripts["Implement the plan."] = "ESCALATE touch made"
    run.window.enter_plan_mode()
    run.window.prompt("SAY PLAN Make it")
    with site.node_fault("restart"):
        run.window.wait("Implement this plan?")
    [item] = run.window.until("it is listed", run.items)
    assert (item["command"], item["can_answer"]) == ("Make it", not options)
    assert not site.is_called_done(folder.name)
    if options:
        assert "cannot leave Plan mode from afar" in item["effect"]
        run.window.keys("Enter")
    else:
        site.laptop.run("allow", item["id"])
    run.window.until("only the command asks", lambda: [item["command"] for item in run.items()] == ["touch made"])
    [rollout] = site.laptop.user.glob(f".codex/sessions/**/*{item['session']}.jsonl")
    assert re.findall(r'"collaboration_mode_kind":"(\w+)"', rollout.read_text()) == ["default", "plan", "default"]
    run.window.close()


@pytest.mark.parametrize("choice", ["1", "2"])
def test_an_approved_plan_runs_once_whatever_its_open_dialog_gets(site: Site, choice: str) -> None:
    folder, models = repository(site.laptop, f"once{choice}"), site.agents.models
    run = Run(site, folder, site.agents.terminal("codex", folder))
    models.scripts["Implement the plan."] = models.scripts["Read the approved plan"] = "DO echo ran >>log\nSAY made"
    models.scripts["Make it shorter."] = f"SAY PLAN Make it short {choice}"
    run.window.enter_plan_mode()
    run.window.prompt("SAY PLAN Make it")
    site.laptop.run("deny", run.item()["id"], "--reason", "Make it shorter.")
    [item] = run.window.until("it asks anew", lambda: [one for one in run.items() if "short" in one["command"]])
    site.laptop.run("allow", item["id"])
    run.window.until("the work is done", lambda: site.is_called_done(folder.name))
    run.window.wait_said("made")  # Until its window has shown the turn's end, Codex refuses the choice itself.
    run.window.wait("Implement this plan?")
    run.window.press_until(choice, lambda: "already approved" in run.window.screen())
    assert "Implement this plan?" not in run.window.screen()
    assert (folder / "log").read_text() == "ran\n"
    run.window.prompt("Implement the plan.")
    run.window.until("it runs again on purpose", lambda: (folder / "log").read_text() == "ran\nran\n")
    run.window.close()


@pytest.mark.parametrize("then", ["interrupt", "go on"])
def test_a_call_that_missed_its_count_leaves_no_card_and_no_warning(site: Site, then: str) -> None:
    folder, models = repository(site.laptop, f"missed-{then[:2]}"), site.agents.models
    run = Run(site, folder, site.agents.terminal("codex", folder, "-m", "gpt-5-codex"))
    steps = (f"HOLD {folder.name}", "DO mkdir missed", f"HOLD {folder.name}-on", "DO mkdir later", "SAY finished")
    run.window.prompt("DO mkdir begun", *steps)
    run.window.until("it works", lambda: folder.name in models.holding)
    with site.node_fault("freeze" if then == "interrupt" else "restart"):
        models.release(folder.name)
        if then == "interrupt":
            run.window.until("its hook waits", lambda: "PreToolUse" in str(site.agents.processes()))
            run.window.press_until("Escape", lambda: "interrupted" in run.window.screen())
        else:
            run.window.wait("cannot be checked")
    if then == "go on":
        assert "could not be checked in time" in run.item()["effect"]
    else:
        run.window.prompt("DO mkdir later", "SAY finished")
    models.release(f"{folder.name}-on")
    run.window.wait_said("finished")
    run.window.until("the report has it", lambda: site.is_called_done(folder.name) and not run.items())
    assert [row["health"] for row in verb(site.laptop, "fleet") if row["project"] == folder.name] == [[]]
    assert not (folder / "missed").exists()
    run.window.close()


def test_a_session_that_was_open_during_the_setup_is_told_to_restart_and_is_not_called_paused(tmp_path: Path) -> None:
    with open_terminal_network(tmp_path) as network, open_agents(laptop := network.node("laptop")) as agents:
        agents.skip_offer_of_auto_mode()
        claude = agents.terminal("claude", repository(laptop), "--allowedTools", "Bash")
        claude.prompt("DO sleep 1.5", "SAY early")
        claude.wait_said("early")
        laptop.up().run("init", "--yes")
        [row] = until("it is marked", lambda: [row for row in verb(laptop, "fleet") if row.get("no_hooks") == "setup"])
        stopped = laptop.run("stop", row["session"])
        assert "is not stopped: it has no hooks; the pause holds after a restart" in stopped.out + stopped.err
        assert "is paused" not in stopped.out + stopped.err
        assert laptop.ask("stop", row["session"])[0]["no_hooks"]
        claude.prompt("DO touch made", "SAY late")
        [item] = until("the inbox says so", lambda: verb(laptop, "inbox"))
        assert item["command"].startswith("Restart this session")
