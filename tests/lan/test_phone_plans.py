"""A plan of each real agent, from a phone behind a real relay: asked for, changed once, approved, and carried out."""

from __future__ import annotations

import re
import shutil
import subprocess
from pathlib import Path

import pytest

from tests.browser.page import Page
from tests.fakes.agents import Agents, needs, open_agents
from tests.fakes.browser import needs_browser, open_browser
from tests.fakes.phones import run_in
from tests.lan.internet import Host, open_internet
from tests.lan.test_phone_ways import start_pebble
from tests.process.nodes import repository, until
from tests.process.prompts import name_answerers, verb

CARD = ".docked .request:not(.over)"


def approve_a_plan(page: Page, agents: Agents, laptop: Host, mini: Host, agent: str) -> None:
    folder = repository(mini, agent)
    models = agents.models
    files = [folder / f"part{number}.txt" for number in range(10)]
    work = "\n".join([*(f"WRITE {file} made" for file in (*files, folder / "locked.txt")), "DO git push"])
    window = agents.terminal(agent, folder)
    if agent == "codex":
        window.enter_plan_mode()
        models.scripts = {
            "Plan the parts.": "SAY PLAN Write twenty parts",
            "Ten will do.": "SAY PLAN Write ten parts",
            "Implement the plan.": work,
        }
    else:
        window.prompt("TOOL EnterPlanMode {}", "SAY ready")
        window.wait_said("ready")
        plan = re.findall(r"/[\w/.-]+/plans/[\w-]+\.md", str(models.seen))[0]
        drafts = [f"WRITE {plan} Write {count} parts\nTOOL ExitPlanMode {{}}" for count in ("twenty", "ten")]
        models.scripts = {"Plan the parts.": "\n".join([*drafts, work])}
    [row] = until("it is listed", lambda: [row for row in verb(laptop, "fleet") if row["project"] == agent])
    page.go(f"sessions/{mini.id}/{row['session']}")
    page.find(".turn", "SAY ready")
    page.type(".say textarea", "Plan the parts.")
    page.click(".say button", "Send")
    page.find(CARD, "Write twenty parts")
    page.click(f"{CARD} button", "Change…")
    page.browser.keys("Ten will do.")
    page.click(f"{CARD} button", "Request changes")
    page.find(CARD, "Write ten parts")
    assert (models.heard("Ten will do."), any(map(Path.exists, files))) == (True, False)
    page.click(f"{CARD} button", "Approve, auto-accept edits" if agent == "claude" else "Approve")

    page.find(CARD, "git push")
    assert [file.read_text() for file in files] == ["made\n"] * 10
    assert not (folder / "locked.txt").exists()
    assert "Write ten parts" in laptop.run("logs", row["session"]).out
    if agent == "codex":
        assert row["session"][:8] in laptop.run("session", "search", "Write twenty parts").out
    window.close()
    page.go("inbox")


@needs_browser
@needs("claude", "codex", "tmux")
@pytest.mark.skipif(not all(map(shutil.which, ("pebble", "certutil"))), reason="needs pebble and certutil")
def test_an_approved_plan_needs_no_further_tap(tmp_path: Path) -> None:
    with open_internet(tmp_path) as net:
        home, cafe = net.site("home"), net.site("cafe", "10.5.0")
        laptop, mini, phone = net.host("laptop", home), net.host("mini", home), net.host("phone", cafe)
        vps = net.host("vps")
        root = start_pebble(net.host("authority"), laptop)
        net.add_server(laptop.up(), home, vps.up(), "--role", "relay")
        trusted = phone.user / ".pki/nssdb"
        trusted.mkdir(parents=True)
        for words in (["-N", "--empty-password"], ["-A", "-t", "C,,", "-n", "pebble", "-i", str(root)]):
            subprocess.run(["certutil", "-d", f"sql:{trusted}", *words], check=True)

        def on_phone(agents: Agents) -> None:
            with open_browser(phone.user, f"--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE {vps.address}") as browser:
                browser.emulate(390, 844)
                page = Page(browser)
                page.open(laptop.ask("dashboard", "phone", "--via", "vps", "--say", "--edits")["url"])
                page.find(".live .heading")
                for agent in ("claude", "codex"):
                    approve_a_plan(page, agents, laptop, mini, agent)

        def on_mini() -> None:
            with open_agents(mini) as agents:
                agents.skip_offer_of_auto_mode()
                net.pair(laptop, mini.up())
                mini.run("init", "--yes")
                agents.trust_hooks()
                name_answerers(mini, laptop)
                mini.run("rule", "add", "deny path=locked.txt", 'ask command="git push"')
                agents.tmux("start-server")  # Its agents then run in this network.
                run_in(phone.namespace, lambda: on_phone(agents))

        run_in(mini.namespace, on_mini)
