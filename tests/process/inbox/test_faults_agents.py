"""Real agents, started by hand, against faults of their node and of their model, while the person has only a phone.

The README's limit is on, with a ``deny`` and an ``ask`` rule. The phone gives only answers that pass a relay too.
"""

from __future__ import annotations

import signal
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import pytest

from node.web.actions import answer_refusal
from node.web.tokens import ALLOW_ASKED, ORDINARY_ONLY, SPEND, START
from tests.effort import soak_only
from tests.process.nodes import Node, repository, until
from tests.process.prompts import verb
from tests.process.terminals import open_terminal_network
from tests.support.fakes.agents import Agents, Terminal, needs, open_agents
from tests.support.fakes.phones import Authority, Visitor
from tests.support.fakes.ports import free_port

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
IN_FULL = [("claude", "prompt", "kill"), ("codex", "work", "freeze")]
LEFT_OUT = [
    ("claude", "work", "restart"),
    ("codex", "work", "kill"),
    ("codex", "prompt", "529"),
    ("codex", "work", "stall"),
    ("claude", "work", "login page"),
]
"""The other agent has each of these cells."""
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
            url = verb(laptop, "dashboard.phone", say=True, spend=True, start=True)["url"]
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
    ("agent", "state", "fault"), [*IN_FULL, *soak_only(*(cell for cell in CELLS if cell not in IN_FULL + LEFT_OUT))]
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


def test_an_approved_plan_runs_once_whatever_its_open_dialog_gets(site: Site) -> None:
    folder, models = repository(site.laptop, "once"), site.agents.models
    run = Run(site, folder, site.agents.terminal("codex", folder))
    models.scripts["Implement the plan."] = models.scripts["Read the approved plan"] = "DO echo ran >>log\nSAY made"
    models.scripts["Make it shorter."] = "SAY PLAN Make it short"
    run.window.enter_plan_mode()
    run.window.prompt("SAY PLAN Make it")
    site.laptop.run("deny", run.item()["id"], "--reason", "Make it shorter.")
    [item] = run.window.until("it asks anew", lambda: [one for one in run.items() if "short" in one["command"]])
    site.laptop.run("allow", item["id"])
    run.window.until("the work is done", lambda: site.is_called_done(folder.name))
    run.window.wait_said("made")  # Until its window has shown the turn's end, Codex refuses the choice itself.
    run.window.wait("Implement this plan?")
    run.window.press_until("1", lambda: "already approved" in run.window.screen())
    assert "Implement this plan?" not in run.window.screen()
    assert (folder / "log").read_text() == "ran\n"
    run.window.prompt("Implement the plan.")
    run.window.until("it runs again on purpose", lambda: (folder / "log").read_text() == "ran\nran\n")
    run.window.close()
