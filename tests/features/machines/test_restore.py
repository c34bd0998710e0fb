"""A database that was restored, and a root key that is kept on paper."""

from __future__ import annotations

import shutil
from pathlib import Path

from tests.features.fleet import open_network
from tests.process.nodes import until


def test_a_restored_database_holds_invites_and_grants_until_a_person_or_a_member_says_more(tmp_path: Path):
    with open_network(tmp_path) as network:
        one = network.node("one").up()
        link, listen = one.ask("invite", "--trust")["link"], one.facts["listen"][0]
        one.end()
        shutil.copy(one.home / "mesh.db", tmp_path / "mesh.backup")
        one.up(listen=listen)
        two = network.node("two").up()
        two.ask("join", link)
        until("they are linked", lambda: one.sees(two))
        two.end()
        one.end()
        for ending in ("-wal", "-shm"):
            (one.home / f"mesh.db{ending}").unlink(missing_ok=True)
        shutil.copy(tmp_path / "mesh.backup", one.home / "mesh.db")
        one.up()
        assert any("backup" in line for line in one.ask("status")["warnings"])
        assert one.fault("invite", code=5)["reason"] == "restored"
        assert "tokens are refused" in one.run("share", "list", "--outsider").err
        assert one.ask("doctor", "--accept-restore") == {"accepted": True}
        assert one.ask("doctor", "--accept-restore") == {"accepted": False}
        assert not any("backup" in line for line in one.ask("status")["warnings"])
        assert "refused" not in one.run("share", "list", "--outsider").err
        one.ask("invite")


def test_the_root_leaves_on_paper_and_its_word_comes_back_in_a_file(tmp_path: Path):
    with open_network(tmp_path) as network:
        one, two = network.mesh("one", "two")
        key = one.home / "identity" / "root.key"
        assert one.fault("machine", "key", "root", "export", code=5)["reason"] == "needs_yes"
        assert key.exists()
        assert any(check["check"] == "root" for check in one.ask("doctor", code=0))
        words = " ".join(one.ask("machine", "key", "root", "export", "--yes")["words"])
        network.secrets.add(words)
        assert len(words.split()) == 24
        assert not key.exists()
        assert one.fault("machine", "key", "root", "export", "--yes", code=5)["reason"] == "no_root_key"
        one.end()
        one.up("--runs", "mine")
        until("they are linked again", lambda: one.sees(two))
        said = str(tmp_path / "word")
        assert (
            one.run("machine", "key", "root", "sign", "admin", "two", "--out", said, stdin="zoo " * 24, code=2).out
            == ""
        )
        one.run("machine", "key", "root", "sign", "admin", "two", "--out", said, stdin=words + "\n")
        assert one.ask("machine", "key", "root", "apply", said) == {"records": 1, "expelled": []}
        until("two is an admin", lambda: "admin" in two.ask("machine", "key", "show")["roles"])
        two.end()
        one.run("machine", "key", "root", "sign", "expel", "two", "--out", said, stdin=words + "\n")
        assert two.ask("machine", "key", "root", "apply", said)["records"] == 1
