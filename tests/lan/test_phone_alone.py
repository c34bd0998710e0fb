"""One machine, a relay and a phone, with nothing set by hand."""

from __future__ import annotations

import os
import shutil
import subprocess
from pathlib import Path

import pytest

from tests.browser.page import Page
from tests.fakes.agents import Agents, needs, open_agents
from tests.fakes.browser import needs_browser, open_browser
from tests.fakes.phones import run_in
from tests.lan.internet import Host, open_internet
from tests.lan.test_phone_plans import CARD
from tests.lan.test_phone_ways import start_pebble
from tests.process.nodes import repository
from tests.process.prompts import verb

NAMES = ("lint", "test", "docs")


def spend_a_while_away(page: Page, agents: Agents, laptop: Host) -> None:
    folder = repository(laptop)
    claude = agents.terminal("claude", folder)
    claude.prompt(*(f"AGENT HOLD left ;; DO touch {name} ;; SAY {name} done" for name in NAMES), "SAY begun")
    claude.wait_said("begun")
    os.utime(f"/proc/{claude.pid}/fd/0", (0, 0))  # The last key was long ago.
    agents.models.release("left")
    claude.until("three wait without an end", lambda: [item["until"] for item in verb(laptop, "inbox")] == [None] * 3)
    page.go("inbox")
    for name in NAMES:
        page.find(".request:not(.over)", f"touch {name}")
    for count in range(1, 4):
        page.click(".request:not(.over) button.primary", "Allow")
        claude.until("it has run", lambda count=count: sum((folder / name).exists() for name in NAMES) == count)
        claude.until("its card is over", lambda count=count: page.count(".request:not(.over)") == 3 - count)

    [row] = claude.until("all is done", lambda: [row for row in verb(laptop, "fleet") if row["status"] == "your_turn"])
    page.go(f"sessions/{laptop.id}/{row['session']}")
    agents.models.scripts["Test it."] = "DO seq -f 'test_cart_%g PASSED' 150; echo FAILED test_total; touch ran"
    page.type(".say textarea", "Test it.")
    page.click(".say button", "Send")
    page.click(f"{CARD} button.primary", "Allow")
    page.click(".call:has(pre) summary:has(.opener)", "seq")
    page.find(".call[open]", "FAILED test_total")
    assert not page.has(".call", "test_cart_60 PASSED")
    page.click(".call button", "Show all output")
    page.find(".call[open]", "test_cart_60 PASSED")

    page.type(".say textarea", "Now the totals.")
    claude.prompt("/clear")
    page.lacks(".turn", "Test it.")
    assert page.browser.evaluate("document.querySelector('.say textarea').value") == "Now the totals."
    page.click(".say button", "Send")
    claude.until("the new session has it", lambda: agents.models.heard("Now the totals."))
    page.go(f"sessions/{laptop.id}/{row['session']}")
    page.click("a", "Open new session")
    page.find(".turn", "Now the totals.")


@needs_browser
@needs("claude", "tmux")
@pytest.mark.skipif(not all(map(shutil.which, ("pebble", "certutil"))), reason="needs pebble and certutil")
def test_a_phone_answers_three_sub_agents_reads_a_failure_and_follows_a_clear(tmp_path: Path) -> None:
    with open_internet(tmp_path) as net:
        home, cafe = net.site("home"), net.site("cafe", "10.5.0")
        laptop, phone, vps = net.host("laptop", home), net.host("phone", cafe), net.host("vps")
        authority = net.host("authority")
        root = start_pebble(authority, laptop)
        vps.up()  # The first node starts the process that forks all nodes, which must outlast this network.
        trusted = phone.user / ".pki/nssdb"
        trusted.mkdir(parents=True)
        for words in (["-N", "--empty-password"], ["-A", "-t", "C,,", "-n", "pebble", "-i", str(root)]):
            subprocess.run(["certutil", "-d", f"sql:{trusted}", *words], check=True)

        def on_phone(agents: Agents) -> None:
            with open_browser(phone.user, f"--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE {vps.address}") as browser:
                browser.emulate(390, 844)
                page = Page(browser)
                page.open(laptop.ask("dashboard", "phone", "--via", "vps", "--say")["url"])
                page.find(".live .heading")
                spend_a_while_away(page, agents, laptop)

        def on_laptop() -> None:
            with open_agents(laptop) as agents:
                agents.skip_offer_of_auto_mode()
                laptop.environ["NO_PROXY"] += f",{authority.address}"
                net.add_server(laptop.up(), home, vps, "--role", "relay")
                laptop.run("init", "--yes")
                assert "answer_from" not in (laptop.home / "config.toml").read_text()
                agents.tmux("start-server")  # Its agents then run in this network.
                run_in(phone.namespace, lambda: on_phone(agents))

        run_in(laptop.namespace, on_laptop)
