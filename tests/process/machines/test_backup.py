"""``backup`` and ``restore`` as a user runs them, with real nodes."""

from __future__ import annotations

import os
import shutil
from pathlib import Path
from typing import Any

import pytest

from node.base.home.paths import find_home
from node.base.storage.restore_swap import SIDECARS
from node.cli.client import call
from node.machines.backup.contents import part_of
from tests.features.sessions.test_fleet import write_session
from tests.process.nodes import Network, Node, open_network, repository, until
from tests.process.terminals import open_terminal_network
from tests.support.fakes.phones import Authority, Visitor
from tests.support.fakes.ports import free_port
from tests.support.fakes.transcripts import Claude, claude_usage, fake_uuid
from tests.unit.node.machines.backup.homes import PASSPHRASE, back_up, empty, files_of, restore

SEALED = {"HIVEMESH_PASSPHRASE": PASSPHRASE}


def ask(node: Node, verb: str, **args: object) -> Any:
    return call(find_home(str(node.home), {}), verb, args)


def warns(node: Node, words: str) -> bool:
    return any(words in line for line in ask(node, "status")["warnings"])


def successor(network: Network, of: Node) -> Node:
    """Make a new machine that the tests know by the name of an old one."""
    new = network.node(f"new-{of.name}")
    new.name = of.name
    return new


def test_phones_links_tokens_and_invites_are_void_and_what_was_revoked_since_stays_so(tmp_path: Path) -> None:
    """The backup is made while the node runs."""
    with open_network(tmp_path) as network:
        laptop, authority, file = network.node("laptop"), Authority(tmp_path), tmp_path / "laptop.backup"
        authority.issue("127.0.0.1")
        laptop.environ["SSL_CERT_FILE"] = str(authority.file)
        laptop.settings += (
            f'[phone]\ninterface = "lo"\nport = {free_port()}\ncertificate = "{authority.certificate_file}"\n'
            f'key = "{authority.key_file}"\n'
        )
        write_session(laptop, "shared", laptop.user, "the tax")
        laptop.up("--api", "127.0.0.1:0")
        until("it lists the session", lambda: ask(laptop, "fleet", all=True))
        visitors = [
            Visitor(ask(laptop, "dashboard.phone", name=name)["url"], authority).login() for name in ("kept", "lost")
        ]
        visitors.append(Visitor(ask(laptop, "share.add.watch", session="shared", life_s=3_600)["url"], authority))
        ask(laptop, "dashboard.token", name="script")
        ask(laptop, "invite")
        grant = laptop.ask("share", "add", "--outsider", "shop", "--no-index")
        assert ([visitor.ask("/api/me")[0] for visitor in visitors], len(ask(laptop, "invite.list"))) == ([200] * 3, 1)
        back_up(empty(laptop.home), file)
        ask(laptop, "dashboard.phone.revoke", device="lost")
        ask(laptop, "share.remove.outsider", grant=grant["grant"])
        laptop.end()
        names = [
            str(path.relative_to(laptop.home))
            for path in laptop.home.rglob("*")
            if path.is_file() and not path.name.endswith(SIDECARS)
        ]
        assert [name for name in names if part_of(name) is None] == [], (
            "every file of a home needs its row in node.base.home.files"
        )
        assert restore(empty(laptop.home), file).rights == []
        laptop.up("--api", "127.0.0.1:0")
        assert ask(laptop, "doctor.accept_restore") == {"accepted": True}
        assert ([row["name"] for row in ask(laptop, "dashboard.tokens")], ask(laptop, "invite.list")) == (
            ["api.token"],
            [],
        )
        visitors.append(Visitor(ask(laptop, "dashboard.phone", name="new")["url"], authority).login())
        assert [visitor.ask("/api/me")[0] for visitor in visitors] == [401, 401, 401, 200]
        assert [row["state"] for row in ask(laptop, "access.list")] == ["revoked"]


def test_disk_lost_new_machine_restore_and_the_fleet_goes_on(tmp_path: Path) -> None:
    with open_network(tmp_path) as network:
        laptop, mini, stolen = network.mesh("laptop", "mini", "stolen")
        shop, runs = repository(laptop), tmp_path / "runs"
        session = Claude(fake_uuid("one"), str(shop), at_ms=int(os.stat(shop).st_mtime * 1000) - 60_000)
        session.prompt()
        session.reply(usage=claude_usage(1_000_000, 0))
        session.write(laptop.user / ".claude")
        spent = until("mini has the spending", lambda: mini.ask("spend")["total_usd"])
        lessons = {
            text: laptop.ask("lesson", "add", text)["lesson"]
            for text in ("use the staging database", "the password is in the wiki")
        }
        grant = laptop.ask("share", "add", "--outsider", "shop", "--no-index", "--label", "partner")
        laptop.run("rule", "add", "deny tool=WebFetch")
        address = ask(mini, "status")["listen"][0]
        mini.end()
        task = laptop.ask("run", "mini", "--detach", "--", "sh", "-c", f"echo ran >> {runs}", cwd=shop)["task"]
        laptop.run("fleet", "hold", "--project", "other", "--reason", "before")
        made = laptop.ask("self", "backup", str(tmp_path), "--with-owner-key", **SEALED)
        assert (made["owner_key"], made["root_key"]) == (True, False)
        assert b"WebFetch" not in Path(made["file"]).read_bytes()

        mini.up("--runs", "mine", listen=address)
        laptop.run("wait", task, timeout_s=120)
        laptop.run("share", "remove", "--outsider", grant["grant"])
        laptop.run("lesson", "remove", lessons["the password is in the wiki"], "--yes")
        laptop.run("machine", "remove", "stolen", "--yes")
        laptop.run("fleet", "hold", "--project", "third", "--reason", "after")
        until(
            "mini knows all that",
            lambda: mini.peer(stolen).get("state") == "expelled" and "after" in mini.run("fleet", "holds").out,
        )
        until("also the forgetting", lambda: "wiki" not in mini.run("lesson", "list").out)
        until("and the revocation", lambda: "revoked" in str(ask(mini, "access.list")))
        laptop.kill()
        stolen.end()
        shutil.rmtree(laptop.home)

        new = successor(network, laptop)
        shutil.copytree(laptop.user / ".claude", new.user / ".claude")
        asked = new.run("self", "restore", made["file"], code=5, stdin=PASSPHRASE + "\n")
        assert all(
            words in asked.out
            for words in ("+ rule    deny tool=WebFetch", "+ grant   shop for partner", "+ member  mini")
        )
        assert "two machines have one identity" in asked.err
        assert not (new.home / "mesh.db").exists()
        assert new.ask("self", "restore", made["file"], "--yes", **SEALED)["lost_tasks"] == 1
        assert new.up().facts["fingerprint"] == laptop.facts["fingerprint"]
        until(
            "they are linked, and it has resumed",
            lambda: new.sees(mini) and mini.sees(new) and not warns(new, "backup"),
        )
        assert new.peer(stolen)["state"] == "expelled"
        until("the grant is revoked", lambda: [row["state"] for row in ask(new, "access.list")] == ["revoked"])
        until(
            "both holds are in force",
            lambda: all(reason in new.run("fleet", "holds").out for reason in ("before", "after")),
        )
        until(
            "the lesson is forgotten", lambda: "wiki" not in (out := new.run("lesson", "list").out) and "staging" in out
        )
        assert new.run("run", "mini", "--", "echo", "again", cwd=repository(new)).out == "again\n"
        assert (runs.read_text(), new.ask("task", "show", task)["state"]) == ("ran\n", "lost")
        assert new.ask("spend")["total_usd"] == mini.ask("spend")["total_usd"] == spent
        network.pair(new, network.node("tablet").up())
        assert not warns(mini, "duplicate")
        assert not warns(mini, "contradicting")


@pytest.mark.skipif(shutil.which("tmux") is None, reason="needs tmux")
def test_after_a_restore_no_terminal_gets_the_passphrase_and_no_file_keeps_a_forgotten_lesson(tmp_path: Path) -> None:
    with open_terminal_network(tmp_path) as network:
        laptop, file = network.node("laptop").up(), tmp_path / "laptop.backup"
        lesson = laptop.ask("lesson", "add", "always say canaryword")["lesson"]
        laptop.end()
        back_up(empty(laptop.home), file)
        restore(empty(laptop.home), file)
        laptop.environ |= SEALED
        laptop.up()
        try:
            terminal = laptop.ask("terminal", "new")["terminal"]
            laptop.run("terminal", "type", terminal, 'echo "is${HIVEMESH_PASSPHRASE:-unset}"', "--enter")
            until("the shell answers", lambda: "isunset" in laptop.run("terminal", "screen", terminal).out)
            assert b"canaryword" in next(laptop.home.glob("restore/replaced-*/hive.db")).read_bytes()
            laptop.ask("lesson", "remove", lesson, "--yes")
            until("it is erased", lambda: not list(laptop.home.glob("restore/replaced-*/hive.db")))
        finally:
            laptop.run("down", "--terminals", "--yes", code=None)
        assert [name for name, data in files_of(laptop.home / "restore").items() if b"canaryword" in data] == []
