"""The names under which the page shows machines and projects."""

from __future__ import annotations

from node.base.home.paths import find_home
from node.base.projects.clones import note_clones
from tests.browser.fleet import Agent
from tests.browser.page import Page
from tests.fakes.browser import needs_browser
from tests.process.nodes import Network, Node, until
from tests.process.prompts import verb

pytestmark = needs_browser
ORIGIN = "o" + "1" * 12


def test_the_clones_of_a_repository_have_one_name(page: Page, machines: list[Node]):
    laptop, mini = machines
    note_clones(find_home(str(laptop.home), {}).gate_dir, [(ORIGIN, "till"), (ORIGIN, "till-main")])
    Agent(laptop, "/srv/till", "In the first").reply("Done.", 50_000).write("idle")
    Agent(mini, "/srv/till-main", "In the second").reply("Done.", 50_000).write("idle")
    page.find("a.session", "In the second")
    until("the clone has the first name", lambda: "till-main" not in page.text())

    until("both have spent", lambda: len(verb(laptop, "spend", by="project")["rows"]) == 2)
    page.go("spend")
    page.find(".share", "till")
    assert page.text().count("till") == 1


def test_a_machine_has_its_suffix_only_beside_a_namesake(page: Page, machines: list[Node], network: Network):
    laptop, mini = machines
    Agent(mini, "/srv/shop", "Over there").write("busy")
    page.find("a.session", "Over there")
    assert "mini~" not in page.text()

    namesake = network.node("second").up("--name", "mini")
    namesake.ask("join", laptop.ask("invite", "--trust")["link"])
    page.find("a.session", f"mini~{mini.ask('status')['node']['id'][:4]} (live)")
