"""The main panes on ``tower``, with the sessions and tasks of ``laptop``: real nodes, and the real hook."""

from __future__ import annotations

import json
import time
import tomllib
import uuid
from collections.abc import Iterator
from pathlib import Path

import pytest
from textual import events

from node.base.config.settings import SETTINGS
from node.base.config.settings_form import read_form, save_form
from node.base.home.paths import find_home
from node.base.operations.call import Call
from node.cli.tui.answers import REPEAT_S, SETTLE_S
from node.cli.tui.client import NodeClient
from node.cli.tui.panes.conversation import ConversationPane
from node.cli.tui.panes.diff import DiffPane
from node.cli.tui.panes.gate import GatePane
from node.cli.tui.panes.inbox import InboxPane
from node.cli.tui.panes.machines import MachinesPane
from node.cli.tui.panes.settings import SettingsPane
from node.cli.tui.panes.task import TaskPane
from tests.process.nodes import Node, repository, until
from tests.process.prompts import Session, name_answerers, reply, verb
from tests.process.terminals import ask, enter, needs_tmux, new, open_terminal_network, row_of, wait_for
from tests.support.fakes.commands import call_here
from tests.support.fakes.daemon import FakeDaemon
from tests.support.fakes.journals import history, write_journal
from tests.support.fakes.pane_host import Host, hosting, in_asyncio
from tests.support.fakes.transcripts import Claude

HOSTILE = "[red]x[/] [@click=app.quit]y[/] \x1b]52;c;AAAA\x07 \u202e"
ESCAPED = "[@click=app.quit]y[/]", "\\x1b]52", "\\u202e"
TOKEN = "ghp_" + "a1B2c3" * 6
READ = {"late_s": 100 * SETTLE_S}
"""Dates a key as if the user had taken time to read."""
EARLY = {"late_s": -3600.0}


@pytest.fixture(scope="module")
def nodes(tmp_path_factory: pytest.TempPathFactory) -> Iterator[list[Node]]:
    with open_terminal_network(tmp_path_factory.mktemp("panes")) as network:
        laptop, tower = network.mesh("laptop", "tower")
        repository(laptop), repository(tower)
        name_answerers(laptop, tower)
        yield [laptop, tower]


@pytest.fixture
def client(nodes: list[Node]) -> NodeClient:
    return NodeClient(find_home(str(nodes[1].home), {}))


@pytest.fixture
def session(nodes: list[Node]) -> Iterator[Session]:
    session = Session(nodes[0], nodes[0].user / "shop")
    yield session
    reply(session.hook("SessionEnd"))
    session.wait_empty(nodes[1])


def is_harmless(host: Host) -> bool:
    """No control character is drawn, and no text acts or links."""
    segments = [segment for strip in host.screen._compositor.render_strips() for segment in strip]
    return all(
        one.text.isprintable() and not (one.style and (one.style.link or "@click" in one.style.meta))
        for one in segments
    )


@in_asyncio
async def test_another_machine_s_conversation_is_live_folded_and_searchable(nodes: list[Node], client: NodeClient):
    laptop, tower = nodes
    made = Claude(str(uuid.uuid4()), cwd=str(laptop.user / "shop"), at_ms=int(1000 * time.time()) - 60_000)
    made.title(HOSTILE)
    made.prompt(f"fix the tax {HOSTILE}")
    made.result(
        made.call("Edit", {"file_path": "tax.py", "old_string": "rate = 7", "new_string": "rate = 19"}), "edited"
    )
    made.result(made.call("Bash", {"command": "make test"}), "3 passed\nzebrafinch")
    made.reply("The rate is right now.")
    made.write(laptop.user / ".claude")
    row = until(
        "it is listed", lambda: [row for row in verb(tower, "fleet", all=True) if row["session"] == made.session]
    )[0]
    async with hosting(ConversationPane(client, row)) as host:
        await host.sees("> fix the tax", "▸ Bash: make test", "+rate = 19", "▌  The rate is right now.", ESCAPED[0])
        assert is_harmless(host)
        await host.press("k", "enter")
        await host.sees("▌▾ Bash: make test", "| 3 passed")
        await host.press(" ")
        await host.until("it is folded", lambda: "passed" not in host.picture)
        await host.press("home", "/", *"ZEBRA", "enter")
        await host.sees("▌  | zebrafinch")
        await host.press("end")
        made.prompt("and the rest")
        made.reply("\n".join(f"step {number}" for number in range(60)))
        made.write(laptop.user / ".claude")
        await host.sees("▌  step 59")
        await host.press("]")
        await host.sees("▌  | zebrafinch")
        await host.press("q")
        await host.until("it asks to be closed", lambda: host.closed)


@in_asyncio
async def test_an_item_that_came_under_a_key_is_not_answered_by_it(
    nodes: list[Node], client: NodeClient, session: Session
):
    first = session.prompt(command="make test")
    item = session.item(nodes[1])
    async with hosting(InboxPane(client, item), (120, 23)) as host:
        await host.sees("$ make test", str(session.cwd), "laptop · Claude Code", session.id[:8], "Run make test?")
        await host.press("y", **EARLY)
        await host.told("has only just appeared")
        first.terminate()
        await host.sees("nothing is waiting")
        second = session.prompt(command=f"rm -rf build {HOSTILE}")
        await host.sees("$ rm -rf build [red]x[/]")
        assert is_harmless(host)
        for repeat in range(4):
            await host.press("y", at_s=host.pane._answers._since_s, late_s=repeat * 0.9 * REPEAT_S)
            await host.told("has only just appeared")
        host.post_message(events.Paste("y\ny"))
        assert second.poll() is None
        await host.press("enter")
        await host.until(
            "it asks to open", lambda: [(act.do, act.subject["session"]) for act in host.acts] == [("open", session.id)]
        )
        await host.press("y", late_s=10 * READ["late_s"])
        await host.told("allowed")
    assert reply(second) == {"behavior": "allow"}


@in_asyncio
async def test_a_yes_needs_the_whole_text_seen_and_is_bound_to_the_file(
    nodes: list[Node], client: NodeClient, session: Session
):
    path = session.cwd / "a.txt"
    hook = session.prompt("Write", file_path=str(path), content="".join(f"line {number}\n" for number in range(2_000)))
    async with hosting(InboxPane(client, session.item(nodes[1], complete=False))) as host:
        await host.until("all is fetched", lambda: "+line 1999" in host.pane.detail.text)
        await host.press("y", **READ)
        await host.told("read it to its end")
        host.pane.detail.navigate("end")
        await host.sees("+line 1999")
        path.write_text("precious\n")
        await host.press("y", **READ)
        await host.told("changed")
        await host.sees("-precious")
        await host.until("all is fetched again", lambda: "+line 1999" in host.pane.detail.text)
        await host.press("j", "n", **READ)
        await host.press(*"keep it", "enter")
        await host.told("denied")
    assert reply(hook)["message"].endswith("keep it")


@in_asyncio
async def test_numbers_answer_questions_and_a_secret_needs_a_second_yes(
    nodes: list[Node], client: NodeClient, session: Session
):
    options = [{"label": "SQLite", "description": "one file"}, {"label": "Postgres", "description": "a server"}]
    hook = session.prompt(
        "AskUserQuestion",
        questions=[{"question": "Which database?\ngate: checked", "options": options}, {"question": "Token?"}],
    )
    async with hosting(InboxPane(client, session.item(nodes[1]))) as host:
        await host.sees("[2] Postgres", "    a server", "\n   gate: checked", "question 1 of 2")
        await host.press("y", **READ)
        await host.told("its keys are 1-2 choose")
        await host.press("2", "i", **READ)
        await host.press(*TOKEN, "enter")
        await host.sees("looks like a secret")
        assert hook.poll() is None
        await host.press("Y")
        await host.told("answered")
    assert [*reply(hook)["updatedInput"]["answers"].values()] == ["Postgres", TOKEN]


@in_asyncio
async def test_a_job_s_problem_is_answered_by_the_number_of_an_option(nodes: list[Node], client: NodeClient):
    laptop, tower = nodes
    job = ask(
        laptop,
        "job.start",
        cwd=str(laptop.user / "shop"),
        plan={"steps": [{"name": "red", "run": "false", "max_retries": 0, "on": "laptop"}]},
    )["job"]
    (item,) = until("its item is listed", lambda: ask(tower, "inbox", whole_bytes=1 << 20))
    async with hosting(InboxPane(client, item)) as host:
        await host.sees(f"[{len(item['options'])}] cancel")
        await host.press(str(len(item["options"])), **READ)
        await host.told("answered")
    assert ask(laptop, "job.follow", job=job, through=True)["steps"][0]["state"] in ("failed", "cancelled")


@in_asyncio
async def test_a_task_s_output_is_live_and_its_changes_are_text(nodes: list[Node], client: NodeClient):
    tower = nodes[1]
    go = tower.user / "go"
    script = (
        f'seq 5000; printf "\\033[31mred\\033[0m 1%%\\r\\033[32mdone\\033[0m\\n%s\\n" "$1"; until [ -e {go} ]; '
        'do sleep 0.05; done; echo "$1" >> a.txt; echo last'
    )
    task = tower.ask("run", "laptop", "--detach", "--", "sh", "-c", script, "sh", HOSTILE, cwd=tower.user / "shop")
    async with hosting(TaskPane(client, task)) as host:
        await host.sees("running on laptop", "5000\n done\n", *ESCAPED)
        assert is_harmless(host)
        go.touch()
        await host.sees("done, 1 file on laptop", "\n last")
        await host.press("home")
        await host.sees("for the earlier output")
        await host.press("tab")
        await host.sees(task["task"][:12], "attempt")
    async with hosting(DiffPane(client, task)) as host:
        await host.sees("1 file", "a.txt", "  one", "+[red]x[/]", "\\x1b]52")
        assert is_harmless(host)


@needs_tmux
@in_asyncio
async def test_a_terminal_s_changes_are_shown_while_it_runs(nodes: list[Node], client: NodeClient):
    laptop, tower = nodes
    verb(laptop, "config.set", key="terminals.allow", value="mine")
    terminal = new(tower, "laptop", "--agent", "shell", cwd=tower.user / "shop")
    async with hosting(DiffPane(client, until("it is listed", lambda: row_of(tower, terminal)))) as host:
        await host.until("it is read", lambda: "reading" not in host.picture)
        enter(laptop, terminal, "seq 50 >> a.txt; seq 100 150 > b.txt; echo written$?")
        wait_for(laptop, terminal, "written0")
        await host.press("d")
        await host.sees("2 files", "\n a.txt\n")
        await host.press("]")
        await host.sees("\n b.txt\n", "+100")
        await host.press("[")
        await host.sees("\n a.txt\n")


@in_asyncio
async def test_the_gate_s_page_reviews_decisions_and_changes_the_mode(nodes: list[Node], client: NodeClient):
    tower = nodes[1]
    write_journal(tower.home / "journal.db", history(60, int(1000 * time.time()) - 86_400_000, 60_000))
    async with hosting(GatePane(client)) as host:
        await host.sees("mode: advise", "CALL")
        await host.press("tab")
        chosen = await host.until("the list is read", lambda: host.pane.entries.item)
        await host.sees("was right")
        await host.press("n", "enter")
        await host.told("corrected")
        await host.until("it has left the list", lambda: host.pane.entries.item != chosen)
        await host.choose("Change the mode")
        await host.press("1")
        await host.sees("mode: off")
        await host.press("tab")
        await host.until("insights are read", lambda: "reading" not in host.picture and "CALL" not in host.picture)
    assert verb(tower, "rule.mode.show")["mode"] == "off"
    assert not any(one["new"] for one in verb(tower, "rule.suggest"))


@in_asyncio
async def test_the_page_of_machines_shows_links(client: NodeClient):
    async with hosting(MachinesPane(client)) as host:
        await host.sees("1 of 1 others linked", "this machine")
        await host.press("j")
        await host.sees(", live", "direct", "fingerprint")


async def choose(host: Host, key: str) -> None:
    host.pane.entries.go_to((key, 0))
    host.pane.moved()
    await host.sees(f"\n {key}\n")


@in_asyncio
async def test_the_form_saves_live_but_not_over_a_hand_edit(nodes: list[Node], client: NodeClient):
    tower, path = nodes[1], client.home.config_file
    async with hosting(SettingsPane(client)) as host:
        await host.sees("Name of this machine")
        await host.press("tab", "tab")
        await host.sees("\n tasks.slots\n", "1 to 64")
        await host.press("enter", "ctrl+u", "9", "9", "enter")
        await host.sees("tasks.slots cannot be '99'")
        await host.press("backspace", "enter")
        await choose(host, "sessions.answer_from")
        await host.choose("Add a value")
        await host.press(*"laptop", "enter")
        await host.sees("2 changes not saved")
        path.write_text(by_hand := path.read_text().replace("[tasks]\n", "[tasks]\nslots = 5  # by hand\n"))
        await host.press("ctrl+s")
        await host.until(
            "both values are shown", lambda: "tasks.slots is 5 there, yours is 9" in " ".join(host.picture.split())
        )
        assert path.read_text() == by_hand
        await host.press("q")
        await host.sees("n discard")
        await host.press("y")
        await host.told("saved and applied")
        assert not host.closed
    assert "slots = 9  # by hand" in path.read_text()
    assert tomllib.loads(path.read_text())["sessions"]["answer_from"][0].startswith("laptop~")
    stale = call_here(tower.home, "config", "set", "tasks.slots", "3", "--if-hash", "0" * 64)
    assert (stale.code, "tasks.slots is 9 there, yours is 3" in " ".join(stale.err.split())) == (5, True)


TYPED = {
    "text": "studio",
    "line": "C-a",
    "addresses": "192.0.2.1:9",
    "address or off": "127.0.0.1:9",
    "folders": "/srv/a,/srv/b",
    "paths": "/srv/data",
    "places": "db.invalid:5432",
    "policy": "deny role=member",
    "rules": 'deny command="a, b"',
    "variables": "COLOUR",
    "machines": "studio",
    "names": "dist",
    "words": "technique",
    "url": "http://127.0.0.1:9/v1",
    "file": "/srv/file",
    "program": "/srv/bin/agent",
    "colour": "#89b4fa",
    "folder of a tree": "docs/plans",
}
"""A value that is not the default, for each kind of setting that is typed."""


@in_asyncio
async def test_every_setting_on_the_form_round_trips_with_comments_kept(tmp_path: Path):
    home = find_home(str(tmp_path), {})
    comments = [f"# about {one.key}." for one in SETTINGS]
    home.config_file.write_text(
        "".join(
            f"{one.key} = {json.dumps(one.default)}  {comment}\n"
            for one, comment in zip(SETTINGS, comments, strict=True)
        )
    )
    before = {row["key"]: row["value"] for row in read_form(home, {}).rows}

    async def save(call: Call) -> object:
        """Stands for the node, which would listen and ask a model where these settings say."""
        saved = save_form(
            home,
            call.args["changes"],
            call.args["file_hash"],
            lambda one, text: text + f"~{'a' * 26}" * (one.kind == "machines"),
        )
        return [{"key": key, "applied": True} for key in saved]

    with FakeDaemon(home, {"config.set": save}):
        async with hosting(SettingsPane(NodeClient(home))) as host:
            await host.sees("Name of this machine")
            for one in SETTINGS:
                host.pane.entries.go_to((one.key, 0))
                await host.press("enter")
                if one.kind not in ("switch", "choice"):
                    number = one.kind == "number" and str(one.default + 1 if one.default != one.high else one.low)
                    await host.press("ctrl+u")
                    host.post_message(events.Paste(number or TYPED[one.kind]))
                    await host.press("enter")
            wanted = dict(host.pane._changes)
            await host.press("ctrl+s")
            await host.told("saved and applied")
    after = {row["key"]: row["value"] for row in read_form(home, {}).rows}
    with_ids = {setting.key for setting in SETTINGS if setting.kind == "machines"}
    assert [
        key for key in after if after[key] == before[key] or (after[key] != wanted[key] and key not in with_ids)
    ] == []
    assert [comment for comment in comments if comment not in home.config_file.read_text()] == []
