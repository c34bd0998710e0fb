"""Tasks on the page: output, cancelling, and notes on a diff."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from tests.browser.fleet import run_task, shop, start_machines, wait_task
from tests.browser.page import AXE, Page
from tests.process.jobs import JobModels, job_models, with_agents
from tests.process.nodes import Network, Node, repository
from tests.process.prompts import verb
from tests.support.fakes.browser import ESCAPE, needs_browser

pytestmark = needs_browser
WATCH_DETAIL = """void (window.seen = [],
    new MutationObserver(() => seen.push(document.querySelector('.detail')?.textContent ?? ''))
        .observe(document.body, {subtree: true, childList: true, characterData: true}))"""


@pytest.fixture(scope="module")
def models() -> Iterator[JobModels]:
    with job_models() as opened:
        yield opened


@pytest.fixture(scope="module")
def machines(network: Network, models: JobModels) -> list[Node]:
    mini = network.node("mini")
    mini.environ = with_agents(mini.environ, mini.user / "bin", models, ["claude"], real=False)
    return start_machines(network, ("laptop", mini))


def test_output_comes_live_with_colours_and_a_task_is_cancelled(page: Page, machines: list[Node]):
    laptop, mini = machines
    script = (
        r"printf '10%%\r99%%\r\033[31mred\033[0m \377\n"
        rf"'; until [ -e {mini.user}/go ]; do sleep 0.1; done; echo later >&2; sleep 600"
    )
    task = run_task(laptop, mini, "sh", "-c", script)
    page.go(f"tasks/{task}")
    page.find(".output .red", "red")
    (mini.user / "go").touch()
    page.find(".output", "later")
    assert page.text(".output").split() == ["red", "\ufffd", "later"]
    page.click("button", "Stop")
    page.confirm()
    page.find(".detail .badge", "cancelled")


def test_of_5_mb_of_output_the_page_holds_one_window(page: Page, machines: list[Node]):
    laptop, mini = machines
    task = run_task(laptop, mini, "sh", "-c", "echo the-start; seq -f %099.0f 50000; echo the-end")
    page.go(f"tasks/{task}")
    page.find(".output", "the-end")
    assert len(page.text(".output")) < 1_000_000
    assert page.browser.evaluate("document.querySelector('.output').scrollTop") == 0, "a reversed column at its end"
    page.click("button", "Start")
    page.find(".output", "the-start")
    page.click("button", "Latest")
    page.find(".output", "the-end")


def test_notes_on_a_diff_go_to_the_agent_as_one_message(page: Page, machines: list[Node], models: JobModels):
    laptop = machines[0]
    folder = shop(laptop)
    script = "DO printf 'two\\nthree\\n' > a.txt; echo >> prices.py\nSAY changed"
    laptop.run("delegate", "mini", "--agent", "claude", "--allow", "Bash", script, cwd=folder)
    page.go(f"tasks/{verb(laptop, 'tasks')[0]['task']}")
    page.find(".detail .turn", "changed")
    page.click(".detail a", "Diff")
    page.click(".code.removed", "one")
    page.browser.keys(f"keep this{ESCAPE}")
    page.click(".code.added", "three")
    page.browser.keys("say 3")
    assert not AXE.exists() or page.violations() == []
    page.click("button", "Send 2 notes")
    page.find(".detail .facts", "Continues")
    newest, first = verb(laptop, "tasks")[:2]
    assert newest["continues"] == first["task"]
    assert newest["prompt"].split("\n\n")[1:] == [
        'File "a.txt", removed line 1, which reads "one"\nMy note: keep this',
        'File "a.txt", line 2, which reads "three"\nMy note: say 3',
    ]
    wait_task(laptop, newest["task"])
    assert "My note: say 3" in models.turns[-1].text


def test_a_follow_up_is_applied_with_the_earlier_task_and_with_markers_after_a_yes(
    page: Page, machines: list[Node], models: JobModels
):
    laptop, folder = machines[0], repository(machines[0], "turns")
    laptop.run("delegate", "mini", "--agent", "claude", "--allow", "Bash", "DO echo 1 > one", cwd=folder)
    first = verb(laptop, "tasks")[0]["task"]
    second = laptop.ask("say", first, "--detach", "HOLD second\nDO echo 2 > two")["task"]
    page.go(f"tasks/{second}")
    page.find(".detail .facts", "1 file")
    page.browser.evaluate(WATCH_DETAIL)
    (folder / "two").write_text("mine\n")
    models.release("second")
    page.find(".detail .facts", "2 files")
    page.find(".detail .badge", "done")
    assert not [text for text in page.browser.evaluate("seen") if "Exit code" in text and "1 file" in text]
    page.browser.evaluate("performance.clearResourceTimings()")
    page.go(f"tasks/{first}/diff")
    page.find(".review", "two")
    assert f"{first}/diff" not in page.browser.evaluate("JSON.stringify(performance.getEntriesByType('resource'))")
    page.go(f"tasks/{first}")
    page.find(".detail .facts", "2 files, +5 \u22120")
    page.find("a.task[aria-current]", "2 turns2 files, +5 \u22120")
    assert not page.has("a.task", "echo 2")
    page.click(".detail button", "Apply")
    page.find(".detail .asked", first[:12])
    assert not (folder / "one").exists()
    page.find(".asked", "Apply it with conflict markers?")
    page.click(".asked button[aria-disabled=false]", "Yes")
    page.find(".detail .banner", "Resolve the conflicts in two")
    assert ((folder / "one").read_text(), (folder / "two").read_text()[:8]) == ("1\n", "<<<<<<< ")
    page.find("a.task[aria-current]", "applied")
    page.click(".detail button", "Undo")
    page.find(".detail", "Undone: 2 files")
    assert not page.has(".detail button", "Undo")
    assert not page.has(".detail", "Applied")


def test_a_refused_task_says_why_and_keeps_what_was_typed(page: Page):
    page.browser.keys("3")
    page.find("h1", "Tasks")
    page.browser.keys("n")
    page.type("textarea", "true")
    page.type("input[placeholder*='30m']", "soon")
    page.click("button", "Start task")
    page.find(".problem", "soon")
    assert page.browser.evaluate("document.querySelector('textarea').value") == "true"


def test_a_diff_is_read_whatever_its_lines_and_names_look_like(page: Page):
    diff = (
        "diff --git a/a b/c.txt b/a b/c.txt\nindex 1..2 100644\n--- a/a b/c.txt\t\n+++ b/a b/c.txt\t\n"
        "@@ -7,2 +7 @@ def f\n--- a/x\n-diff --git a/y b/y\n+++ b/x\r\n\\ No newline at end of file\n"
        "diff --git a/old b/longer name\nrename from old\nrename to longer name\n"
        'diff --git "a/\\303" "b/\\303"\nBinary files differ\n'
    )
    files = page.browser.evaluate("import('/page/views/patch.js').then(module => module.parseDiff(arguments[0]))", diff)
    assert [(file["path"], file["added"], file["removed"]) for file in files] == [
        ("a b/c.txt", 1, 2),
        ("longer name", 0, 0),
        ('"\\303"', 0, 0),
    ]
    assert [(line.get("before"), line.get("after")) for line in files[0]["lines"]] == [
        (None, None),
        (7, None),
        (8, None),
        (None, 7),
        (None, None),
    ]


def test_a_retried_task_has_one_row_with_its_last_attempt(page: Page, machines: list[Node]):
    laptop, mini = machines
    task = run_task(laptop, mini, "false", "twice")
    wait_task(laptop, task, "failed")
    page.go(f"tasks/{task}")
    page.find("a.task", "false twice")
    assert not page.has("main", "attempt")
    laptop.ask("task", "retry", task)
    page.find("a.task", "attempt 2")
    page.find(".detail", "attempt 2")
    assert not page.has("main", "attempt 1")


def test_a_task_names_its_artifacts_and_their_folder(page: Page, machines: list[Node]):
    laptop, mini = machines
    words = ("run", mini.name, "--detach", "--artifact", "*.log", "--", "touch", "<b>one.log", "two.log")
    task = laptop.ask(*words, cwd=repository(laptop, "built"))["task"]
    page.go(f"tasks/{task}")
    page.click("summary", "2 artifacts")
    page.find(".detail details", "<b>one.log")
    page.find(".detail details", verb(laptop, "task", task=task)["artifacts_in"])
