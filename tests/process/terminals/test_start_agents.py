"""A phone starts and continues the real agents, and lets the other one go on when a quota ends.

The nodes are threads of the test, so that the phone ``far`` can have the rights of one behind a relay.
"""

from __future__ import annotations

import json
import shutil
import time
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import pytest

from node.cli.console import Console
from node.web.tokens import ORDINARY_ONLY, Token
from tests.fakes.agents import Agents, needs, open_agents
from tests.fakes.checkouts import write
from tests.fakes.phones import Authority, Visitor
from tests.fakes.ports import free_port
from tests.features.fleet import open_network
from tests.process.nodes import Node, git, repository, until
from tests.process.terminals import ask, needs_tmux, picture, row_of, wait_for

pytestmark = [
    needs_tmux,
    needs("claude", "codex"),
    pytest.mark.skipif(shutil.which("bwrap") is None, reason="bubblewrap is not installed"),
]
HANDED_OVER = "whose quota is used up."
API = ("--api", "127.0.0.1:0")


@dataclass
class Scene:
    """``laptop`` has the phones, and both machines have both agents."""

    laptop: Node
    mini: Node
    agents: dict[str, Agents]
    far: Visitor
    near: Visitor

    def project(self, host: Node, name: str) -> tuple[Path, str]:
        """Make a repository in which somebody has worked; returns it with its key."""
        folder = repository(host, name)
        write(folder, {".gitignore": ".env\n", ".env": "KEY=1"})
        git(host, folder, "config", "user.name", "Ana")
        git(host, folder, "config", "user.email", "ana@example.invalid")
        git(host, folder, "add", "-A")
        git(host, folder, "commit", "-qm", "ignore")
        ask(host, "terminal.new", agent="shell", cwd=str(folder))
        offer = self.get(self.near, f"/api/start?node={host.name}")
        return folder, next(one["key"] for one in offer["projects"] if one["project"] == name)

    def get(self, phone: Visitor, path: str, body: object = None) -> Any:
        status, reply = phone.ask(path, body)
        assert status in (200, 201), reply
        return reply

    def reaches(self, host: Node, terminal: str, status: str, **fields: object) -> Any:
        wanted = {"status": status, **fields}.items()

        def look() -> Any:
            row = row_of(self.laptop, terminal, without_git=True)
            return row.items() >= wanted and row["session"] and row

        try:
            return until(f"it is {status}", look, 70)
        except AssertionError as late:
            shown = f"{row_of(self.laptop, terminal)}\n{ask(self.laptop, 'inbox')}\n{picture(host, terminal).rstrip()}"
            raise AssertionError(f"{late}\n{shown}") from None

    def item(self, phone: Visitor, **fields: object) -> Any:
        def look() -> Any:
            return next((one for one in self.get(phone, "/api/inbox") if one.items() >= fields.items()), None)

        return until(f"an item has {fields}", look, 70)

    def choose(self, phone: Visitor, item: Any, word: str) -> Any:
        """Answer as the page does, with the first choice that has a word."""
        labels = [choice["label"] for choice in item["asked"][0]["choices"]]
        number = next(at for at, label in enumerate(labels, 1) if word in label)
        body = {"answer": "choose", "digest": item["digest"], "choices": [str(number)], "words": [""]}
        return self.get(phone, f"/api/inbox/{item['id']}", body)

    def use_up(self, host: Node, phone: Visitor, row: Any, reset_in_s: int) -> Any:
        """Let a session's next prompt be refused; returns its item."""
        models = self.agents[host.name].models
        models.quota = {"5h": (100, int(time.time()) + reset_in_s)}
        self.get(phone, f"/api/sessions/{row['session']}/say", {"text": "Now the second half.\nSAY after the reset"})
        item = self.item(phone, session=row["session"], mode="decision")
        models.quota = {}
        return item


@pytest.fixture(scope="module")
def fleet(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Scene]:
    rights = Token.rights.fget
    with open_network(tmp_path_factory.mktemp("start")) as network, pytest.MonkeyPatch.context() as patch:
        relayed = property(lambda token: rights(token) | ({ORDINARY_ONLY} if token.name == "far" else set()))
        patch.setattr(Token, "rights", relayed)
        laptop, mini, authority = network.node("laptop"), network.node("mini"), Authority(network.folder)
        authority.issue("127.0.0.1")
        with open_agents(laptop) as of_laptop, open_agents(mini) as of_mini:
            of_mini.skip_offer_of_auto_mode()
            for node, agents in ((laptop, of_laptop), (mini, of_mini)):
                node.settings = """rules = ['ask command="git commit"']\nterminals.allow = "mine"\n"""
                node.environ |= {name: value for name, value in agents.environ.items() if name != "ANTHROPIC_API_KEY"}
                node.environ |= {"OPENAI_BASE_URL": f"http://{agents.models.address}/v1", "OPENAI_API_KEY": node.name}
                # Only a subscription has a quota.
                settings = {"env": {"CLAUDE_CODE_OAUTH_TOKEN": f"sk-ant-oat01-{node.name}"}}
                settings |= {"prefersReducedMotion": True, "permissions": {"defaultMode": "acceptEdits"}}
                (node.user / ".claude/settings.json").write_text(json.dumps(settings))
            laptop.environ["SSL_CERT_FILE"] = str(authority.file)
            laptop.settings += (
                f'[phone]\ninterface = "lo"\nport = {free_port()}\ncertificate = "{authority.certificate_file}"\n'
                f'key = "{authority.key_file}"\n'
            )
            network.pair(laptop.up(*API), mini.up())
            mini.run("config", "add", "sessions.answer_from", "laptop")
            laptop.run("spend", "limit", "20", "--per", "day")
            consents = dict.fromkeys(("say", "manage", "allow_asked", "start"), True)
            far, near = (
                Visitor(ask(laptop, "phone", name=name, **consents)["url"], authority).login()
                for name in ("far", "near")
            )
            yield Scene(laptop, mini, {"laptop": of_laptop, "mini": of_mini}, far, near)


@pytest.fixture
def scene(fleet: Scene) -> Iterator[Scene]:
    yield fleet
    for node in (fleet.laptop, fleet.mini):
        ask(node, "terminal.close_all")
        fleet.agents[node.name].models.quota = {}


def test_through_a_relay_a_session_runs_in_a_copy_from_its_start_to_the_other_agents_end(scene: Scene):
    host, phone = scene.mini, scene.far
    models = scene.agents["mini"].models
    folder, key = scene.project(host, "far")
    write(folder, {".codex/notes.txt": "With a folder of settings, Codex asks whether to trust the copy."})
    commit = "DO git commit -qm half\n"
    # Codex has no dialog for a rule's question: it repeats the call after the yes.
    prompt = (
        f"Write both halves.\nDO ls -A > half.txt\nDO git add half.txt\n{commit}HOLD commit\n{commit}SAY first half"
    )
    started = scene.get(phone, "/api/start", {"node": "mini", "project": key, "agent": "codex", "prompt": prompt})
    terminal = started["terminal"]

    def allow_until_done() -> bool:
        for item in scene.get(phone, "/api/inbox"):
            if item["starts"]:
                scene.choose(phone, item, "")
            elif item["kind"] == "permission":
                phone.ask(f"/api/inbox/{item['id']}", {"answer": "allow", "digest": item["digest"]})
                if "git commit" in item["command"]:
                    models.release("commit")
        return row_of(scene.laptop, terminal, without_git=True).get("last_words") == "first half"

    try:
        until("the first half is done", allow_until_done, 70)
    except AssertionError as late:
        raise AssertionError(f"{late}\n{ask(scene.laptop, 'inbox')}\n{picture(host, terminal)}") from None
    row = scene.reaches(host, terminal, "your_turn", sandboxed=True)
    [tree] = host.home.glob(f"tasks/{terminal[:16]}-0/tree")
    assert git(host, tree.parent, "--git-dir=repo", "log", "-1", "--format=%s") == "half\n"
    diff = scene.get(phone, f"/api/sessions/{row['session']}/diff")["diff"]
    assert ("+a.txt" in diff, "+.env" in diff, (folder / "half.txt").exists()) == (True, False, False)

    ask(host, "terminal.kill", terminal=terminal)
    scene.reaches(host, terminal, "ended")
    scene.get(phone, f"/api/sessions/{row['session']}/continue", {"prompt": "Once more.\nSAY continued"})
    until(
        "it has continued",
        lambda: allow_until_done() or row_of(scene.laptop, terminal, without_git=True)["last_words"] == "continued",
    )
    scene.reaches(host, terminal, "your_turn", last_words="continued", session=row["session"])
    assert "first half" in json.dumps(scene.get(phone, f"/api/sessions/{row['session']}/conversation"))

    item = scene.use_up(host, phone, row, 3_600)
    until("there is one item", lambda: [one["id"] for one in scene.get(phone, "/api/inbox")] == [item["id"]])
    abouts = {choice["label"]: choice["about"] for choice in item["asked"][0]["choices"]}
    assert list(abouts)[:2] == ["wait", "claude on mini"]
    assert "Your files and prompts go to the server 127.0.0.2" in abouts["claude on mini"]
    assert not models.heard(HANDED_OVER), "nothing switches by itself"
    models.scripts[HANDED_OVER] = "DO cp half.txt whole.txt\nSAY both halves"
    scene.choose(phone, item, "claude on mini")
    until(
        "it is done",
        lambda: (
            allow_until_done() or row_of(scene.laptop, terminal, without_git=True).get("last_words") == "both halves"
        ),
    )
    scene.reaches(host, terminal, "your_turn", agent="claude", last_words="both halves", sandboxed=True)
    assert models.heard("The user's first prompt: \"Write both halves.")
    assert not (tree.parent / "home/.codex/auth.json").exists()
    applied = host.run("apply", terminal, "--yes", cwd=folder)
    assert f"it made 1 commit; to keep it: hivemesh --home {host.home} apply {terminal[:12]} --branch" in applied.err
    assert (folder / "whole.txt").read_text() == (folder / "half.txt").read_text() != ""
    models.scripts.clear()


def test_work_in_a_copy_on_another_machine_is_listed_and_a_phone_puts_it_on_a_branch(scene: Scene, monkeypatch):
    laptop, mini, phone = scene.laptop, scene.mini, scene.far
    folder, key = scene.project(mini, "home")
    write(folder, {".gitattributes": "work.txt filter=own\n"})
    git(mini, folder, "add", ".gitattributes")
    git(mini, folder, "commit", "-qm", "a filter that only the copy defines")
    started = scene.get(phone, "/api/start", {"node": "mini", "project": key, "agent": "claude", "prompt": "SAY begun"})
    terminal = started["terminal"]
    session = scene.reaches(mini, terminal, "your_turn", last_words="begun")["session"]
    [tree] = mini.home.glob(f"tasks/{terminal[:16]}-0/tree")
    route = f"/api/terminals/{terminal}/branch"
    branch = f"hivemesh/{terminal[:12]}"

    def is_listed() -> bool:
        return terminal in [row["id"] for row in scene.get(phone, "/api/ready")]

    def work(text: str) -> None:
        write(tree, {"work.txt": text})
        scene.get(phone, f"/api/sessions/{session}/say", {"text": f"Go on.\nSAY {text}"})
        scene.reaches(mini, terminal, "your_turn", last_words=text)
        until("it is listed", is_listed)
        until("the other machine has its words", lambda: text in [row.get("said") for row in ask(laptop, "ready")])

    assert not is_listed()
    assert phone.ask(route, {})[0] == 400
    git(mini, tree.parent, "--git-dir=repo", "config", "filter.own.clean", "echo filtered")
    for hook in (tree.parent / "repo/hooks/post-index-change", folder / ".git/hooks/reference-transaction"):
        write(hook.parent, {hook.name: "#!/bin/sh\ntouch hooked\n"})
        hook.chmod(0o755)
    work("first")
    assert terminal not in git(mini, folder, "for-each-ref")
    assert f"on mini, type there: hivemesh apply {terminal[:12]}" in laptop.run("fleet", "report", "--since", "1h").out
    assert terminal[:12] not in laptop.run("inbox").out, "a script asks whether a prompt waits"
    with monkeypatch.context() as patch:
        patch.setattr(Console, "on_terminal", True)
        assert "has changes to apply on mini" in laptop.run("inbox").out
    assert terminal not in mini.run("inbox", "--json").out + mini.run("inbox", "--state", "result", "--json").out

    assert phone.ask(route, {"branch": "main"})[0] == 400
    assert [scene.get(phone, route, {})["branch"] for _ in range(2)] == [branch, branch]
    assert git(mini, folder, "show", f"{branch}:work.txt") == "first"
    assert (git(mini, folder, "status", "--porcelain"), (tree / "hooked").exists(), is_listed()) == ("", False, False)

    work("second")
    laptop.run("inbox", "dismiss", terminal[:12])
    assert not is_listed()
    write(folder, {".git/info/exclude": "work.txt\n", "work.txt": "mine"})
    made = scene.get(phone, route, {})
    assert (made["branch"], "replaces your ignored work.txt" in made["notes"][-1]) == (f"{branch}-2", True)
    for name in (".git/info/exclude", "work.txt"):
        (folder / name).unlink()
    assert git(mini, folder, "show", f"{branch}:work.txt", f"{branch}-2:work.txt") == "firstsecond"

    work("third")
    mini.run("apply", terminal, "--yes", "--yes-executes", cwd=folder)
    assert not is_listed()
    work("fourth")
    mini.run("apply", terminal, "--undo", "--yes", "--yes-executes", cwd=folder)
    assert not (folder / "work.txt").exists()

    ordinary = ask(mini, "terminal.new", node="laptop", agent="shell", cwd=str(folder))["terminal"]
    status, reply = phone.ask(f"/api/terminals/{ordinary}/branch", {})
    assert (status, "no isolated copy" in str(reply)) == (403, True)


def test_a_phone_trusts_a_new_work_tree_and_claude_goes_on_by_itself_at_the_reset_after_a_restart(scene: Scene):
    mini, phone = scene.mini, scene.near
    folder, key = scene.project(mini, "near")
    write(folder, {".worktreeinclude": ".env\n"})
    wanted = {"node": "mini", "project": key, "agent": "claude", "prompt": "Begin.\nSAY begun", "worktree": "fix"}
    started = scene.get(phone, "/api/start", wanted)
    terminal = started["terminal"]
    assert "copied by .worktreeinclude: .env" in started["notes"]
    item = scene.item(phone, task=terminal, starts="outside")
    assert scene.far.ask(f"/api/inbox/{item['id']}", {"answer": "1", "digest": item["digest"]})[0] == 403
    scene.choose(phone, item, "rust")
    row = scene.reaches(mini, terminal, "your_turn", last_words="begun", branch="fix")

    models = scene.agents["mini"].models
    models.seen.clear()
    scene.choose(phone, scene.use_up(mini, phone, row, 30), "wait")
    mini.end()
    mini.up(listen=mini.facts["listen"][0])
    until("it continues by itself", lambda: models.heard("usage limit has reset"), 240)
    scene.reaches(mini, terminal, "your_turn", last_words="after the reset")
    assert not models.heard("The quota has been reset")
    assert ask(mini, "inbox") == []


def stop_and_redirect(scene: Scene, agent: str, model: str) -> tuple[Path, Any]:
    """Stop an agent in a copy on ``mini`` during a command, and let it go on; returns the project and its row."""
    laptop, mini, phone = scene.laptop, scene.mini, scene.far
    folder, key = scene.project(mini, f"stopped-{agent}")
    prompt = "Build it.\nDO echo half > half.txt; sleep 600"
    wanted = {"node": "mini", "project": key, "agent": agent, "model": model, "prompt": prompt}
    terminal = scene.get(phone, "/api/start", wanted)["terminal"]

    def has_begun() -> bool:
        for item in scene.get(phone, "/api/inbox"):
            phone.ask(f"/api/inbox/{item['id']}", {"answer": "allow", "digest": item["digest"]})
        return any(mini.home.glob(f"tasks/{terminal[:16]}-0/tree/half.txt"))

    until("its command runs", has_begun, 70)
    session = until("it is listed", lambda: row_of(laptop, terminal, without_git=True).get("session"))
    [stopped] = scene.get(phone, f"/api/sessions/{session}/stop", {"now": True})["stopped"]
    assert any("sleep 600" in command for command in stopped["ended"]), stopped
    scene.get(phone, f"/api/sessions/{session}/say", {"text": "Do not build.\nSAY redirected\n", "resume": True})
    row = scene.reaches(mini, terminal, "your_turn", last_words="redirected")
    return folder, row


def test_codex_in_a_copy_is_stopped_and_redirected(scene: Scene):
    stop_and_redirect(scene, "codex", "")


def test_a_copy_is_stopped_redirected_and_goes_on_to_another_machine(scene: Scene):
    laptop, mini, phone = scene.laptop, scene.mini, scene.far
    folder, row = stop_and_redirect(scene, "claude", "opus")
    assert "opus" in row["model"]

    models = scene.agents["laptop"].models
    models.scripts[HANDED_OVER] = "DO cp half.txt whole.txt\nSAY both halves"
    scene.choose(phone, scene.use_up(mini, phone, row, 3_600), "codex on laptop")
    [other] = until(
        "it is listed",
        lambda: [
            one["terminal"]
            for one in ask(laptop, "fleet", without_git=True)
            if one["last_words"] == "both halves" and one["name"] == "laptop" and one["project"] == folder.name
        ],
        70,
    )
    assert models.heard('A later prompt of the user: "Do not build.')
    for result in (row["terminal"], other):
        mini.run("apply", result, "--yes", cwd=folder)
    assert [(folder / name).read_text() for name in ("half.txt", "whole.txt")] == ["half\n"] * 2
    models.scripts.clear()


def test_a_yes_after_the_end_of_its_turn_wakes_codex_in_a_copy(scene: Scene):
    laptop, phone, models = scene.laptop, scene.far, scene.agents["laptop"].models
    _, key = scene.project(laptop, "late")
    commit = "DO git commit --dry-run; echo ran > log"
    wanted = {"project": key, "agent": "codex", "prompt": f"Commit.\n{commit}\nSAY it waits"}
    terminal = scene.get(phone, "/api/start", wanted)["terminal"]
    item = scene.item(phone, mode="pass")
    until("its turn is over", lambda: row_of(laptop, terminal).get("last_words") == "it waits", 70)

    models.scripts["repeat exactly that call"] = f"{commit}\nSAY repeated"
    answered = scene.get(phone, f"/api/inbox/{item['id']}", {"answer": "allow", "digest": item["digest"]})
    assert "the agent is told to repeat it" in answered["note"]
    scene.reaches(laptop, terminal, "your_turn", last_words="repeated")
    tree = next(laptop.home.glob(f"tasks/{terminal[:16]}-0/tree"))
    assert (tree / "log").read_text() == "ran\n"
    models.scripts.clear()


def test_codex_in_a_sandbox_leaves_its_own_dialog_at_the_reset(scene: Scene):
    laptop, phone = scene.laptop, scene.far
    wanted = {"project": scene.project(laptop, "waits")[1], "agent": "codex", "prompt": "Begin.\nSAY begun"}
    terminal = scene.get(phone, "/api/start", wanted)["terminal"]
    row = scene.reaches(laptop, terminal, "your_turn", last_words="begun")
    scene.choose(phone, scene.use_up(laptop, phone, row, 25), "wait")
    wait_for(laptop, terminal, "Switch to")
    laptop.end()
    laptop.up(*API, listen=laptop.facts["listen"][0])
    scene.reaches(laptop, terminal, "your_turn", last_words="after the reset")
    assert scene.agents["laptop"].models.heard("The quota has been reset")
    assert ask(laptop, "inbox") == []


def test_an_agent_on_another_machine_gets_the_files_and_the_old_session_is_paused(scene: Scene):
    laptop, mini, phone = scene.laptop, scene.mini, scene.near
    folder, key = scene.project(laptop, "moved")
    scene.agents["laptop"]._trust_folder("claude", folder)
    prompt = f"Write both halves.\nWRITE {folder}/half.txt half\nSAY first half"
    terminal = scene.get(phone, "/api/start", {"project": key, "agent": "claude", "prompt": prompt})["terminal"]
    offer = scene.item(phone, mode="screen", starts=None)  # Claude Code offers its auto mode.
    assert phone.ask(f"/api/inbox/{offer['id']}", {"answer": "1", "digest": offer["digest"]})[0] == 403
    scene.get(phone, f"/api/inbox/{offer['id']}", {"answer": "deny", "digest": offer["digest"]})
    row = scene.reaches(laptop, terminal, "your_turn", last_words="first half")
    item = scene.use_up(laptop, phone, row, 3_600)
    [login] = [one for one in scene.get(phone, "/api/quota")["logins"] if "laptop" in one["machines"]]
    assert (login["title"], [(one["window"], one["used_pct"]) for one in login["windows"]]) == (
        "Claude Code",
        [("5h", 100)],
    )

    ask(laptop, "phone.set", device="near", start=False)
    for word in ("allow", "wait", "codex on mini"):
        assert phone.ask(f"/api/inbox/{item['id']}", {"answer": word, "digest": item["digest"]})[0] == 403
    ask(laptop, "phone.set", device="near", start=True)
    assert laptop.fault("inbox", "answer", item["id"], "wait", code=5, CLAUDECODE="1")["reason"] == "agent_caller"

    scene.agents["mini"].models.scripts[HANDED_OVER] = "DO cp half.txt whole.txt\nSAY both halves"
    scene.choose(scene.far, item, "codex on mini")
    [other] = until(
        "it is listed",
        lambda: [
            one for one in ask(laptop, "fleet", without_git=True) if one["project"] == "moved" and one.get("sandboxed")
        ],
        60,
    )
    scene.reaches(mini, other["terminal"], "your_turn", agent="codex", last_words="both halves")
    laptop.run("apply", other["terminal"], "--yes", cwd=folder)
    assert (folder / "whole.txt").read_text().strip() == "half"
    assert ("paused" in row_of(laptop, terminal)["health"], ask(laptop, "inbox")) == (True, [])

    ask(laptop, "terminal.rm", terminal=terminal)
    until("it has ended", lambda: ask(laptop, "session.show", session=row["session"])["state"]["status"] == "ended")
    status, reply = scene.far.ask(f"/api/sessions/{row['session']}/continue", {"prompt": "Go on."})
    assert (status, reply["error"]["reason"]) == (403, "sandbox")
    again = scene.get(phone, f"/api/sessions/{row['session']}/continue", {"prompt": "Go on.\nSAY back"})
    until("it runs again", lambda: row_of(laptop, again["terminal"]).get("session") == row["session"], 60)
