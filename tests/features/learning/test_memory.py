"""Claude Code's notes between real nodes."""

from __future__ import annotations

import os
import shutil
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from node.learning.memory import folders
from tests.features.fleet import open_fleet
from tests.process.coordination import Fleet, operate
from tests.process.lessons import SECRETS, hook
from tests.process.nodes import git, repository, until
from tests.process.notes import Clone, share_notes

LINE = "- [Cents](cents.md) \u2014 prices\n"
Clones = tuple[Clone, Clone]


@pytest.fixture
def fleet(tmp_path: Path) -> Iterator[Fleet]:
    with open_fleet(tmp_path, 2) as opened:
        yield opened


@pytest.fixture
def clones(fleet: Fleet) -> Clones:
    """Two clones with different names and spellings of their origin, and one note on both."""
    laptop, mini = fleet.nodes
    source = repository(laptop, "source")
    here = Clone(laptop, source, "shop")
    there = Clone(mini, source, "src/Laden", "https://example.com/ann/shop", "--depth=1")
    share_notes(laptop, mini)
    share_notes(mini, laptop)
    there.look()
    here.write(cents="whole cents\n", MEMORY=LINE)
    here.look()
    there.wait_for(**here.notes())
    return here, there


def test_a_deletion_travels_and_is_undone_but_a_lost_folder_deletes_nothing(
    clones: Clones, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(folders, "EMPTIED_S", 1.0)
    here, there = clones
    for path in here.folder.glob("*.md"):
        path.unlink()
    there.wait_for()
    assert {(one["state"], one["machine"]) for one in there.look()["notes"]} == {("deleted", None)}
    assert "--project laden --restore" in there.node.run("lesson", "memory").out
    there.node.run("lesson", "memory", "--restore", "unknown", cwd=there.top, code=2)
    there.node.run("lesson", "memory", "--restore", "cents", "--project", "Laden")
    here.wait_for(cents="whole cents\n", MEMORY=LINE)
    here.folder.rename(here.folder.with_name("lost"))
    here.wait_for(cents="whole cents\n", MEMORY=LINE)
    here.write(cents="")
    there.wait_for(cents="", MEMORY=LINE)
    there.node.run("lesson", "memory", "--restore", "cents.md", cwd=there.top)
    here.wait_for(cents="whole cents\n", MEMORY=LINE)


def test_after_an_absence_the_later_edit_keeps_the_name_though_it_was_seen_first(clones: Clones) -> None:
    here, there = clones
    there.node.end()
    there.write(tax="earlier\n", MEMORY=f"{LINE}- there\n")
    os.utime(there.folder / "tax.md", (0, (there.folder / "tax.md").stat().st_mtime - 7 * 86_400))
    (there.folder / "cents.md").unlink()
    here.write(tax="later\n", cents="edited\n", MEMORY=f"- here\n{LINE}")
    here.look()
    there.node.up(listen=there.node.facts["listen"][0])
    until("both have all", lambda: len(here.notes()) == 4 and here.notes() == there.notes())
    (copy,) = (one["name"] for one in here.look()["notes"] if one["conflict_with"] == "tax.md")
    merged = {"tax": "later\n", "cents": "edited\n", "MEMORY": f"- here\n{LINE}- there\n"}
    assert here.notes() == merged | {copy[:-3]: "earlier\n"}
    assert f"conflict: merge {copy} into tax.md" in here.node.run("lesson", "memory").out
    assert "in conflict" in str(here.node.ask("status")["warnings"])
    (here.folder / copy).unlink()
    there.wait_for(**merged)


def test_half_of_a_copy_is_not_sent_and_an_earlier_index_waits(clones: Clones, monkeypatch: pytest.MonkeyPatch) -> None:
    here, there = clones
    new = here.notes() | {"MEMORY": f"{LINE}- tax\n- rates\n"}
    there.write(**new)
    here.wait_for(**new)
    read = folders.read_folder

    def read_during_cp(folder: Path, *args: Any) -> folders.Reading:
        reading = read(folder, *args)
        if reading.data.get("cents.md") == b"half":
            here.write(cents=new["cents"], MEMORY=f"{LINE}- after the restore\n")
        return reading

    monkeypatch.setattr(folders, "read_folder", read_during_cp)
    here.write(cents="half")
    item = here.wait_item("MEMORY.md")
    there.look()
    assert there.notes() == new
    here.node.run("deny", item)
    here.wait_for(**new)


def test_files_that_a_stalled_copy_has_emptied_are_not_sent(clones: Clones) -> None:
    here, there = clones
    new = here.notes() | {"MEMORY": f"{LINE}- tax\n- rates\n"}
    there.write(**new)
    here.wait_for(**new)
    here.write(cents="", MEMORY="")
    here.look()
    there.look()
    assert there.notes() == new
    here.write(cents=new["cents"], MEMORY=LINE)
    here.wait_item("MEMORY.md")
    there.look()
    assert there.notes() == new


def test_another_repository_at_the_same_path_gets_the_old_notes_only_after_a_yes(clones: Clones) -> None:
    here, there = clones
    origin = "git@example.com:ann/other.git"
    other = Clone(there.node, there.top, "other", origin, "--depth=1")
    shutil.rmtree(here.top)
    here = Clone(here.node, there.top, "shop", origin, "--depth=1")
    item = here.wait_item("cents.md")
    assert (other.look(), other.notes()) == ({}, {})
    here.node.run("allow", item, "--yes")
    other.wait_for(**there.notes())


def test_secrets_links_and_other_files_stay_and_say_why(clones: Clones) -> None:
    here, there = clones
    secret = f"export API_TOKEN={SECRETS[1]}\n"
    here.write(cents=f"whole cents\n{secret}", MEMORY=f"{secret}{LINE}- more\n", large="x " * 40_000)
    here.write(windows="\ufeffone\r\ntwo\r\n")
    (here.folder / "link.md").symlink_to(here.top / ".git/config")
    (here.folder / "run.sh").touch()
    there.wait_for(cents="whole cents\n", MEMORY=f"{LINE}- more\n", windows="one\ntwo\n")
    held = {one["name"]: one["reason"] for one in here.look()["held"]}
    assert held.keys() == {"cents.md", "MEMORY.md", "large.md", "link.md", "run.sh"}
    assert held["cents.md"] == "seems to have a secret in line 2; if it has none, end that line with <!-- no secret -->"
    before = here.notes()
    there.write(cents="other\n", MEMORY=LINE, windows="three\n")
    here.wait_for(**before | {"MEMORY": secret + LINE, "windows": "three\r\n"})
    assert SECRETS[1].encode() not in here.node.bytes_at_rest() + there.node.bytes_at_rest()


def test_changes_of_a_machine_that_may_not_speak_wait_for_a_person(fleet: Fleet, clones: Clones) -> None:
    here, there = clones
    share_notes(here.node)
    there.write(tax="first\n")
    stale = here.wait_item("tax.md")
    assert "+first" in here.node.run("show", stale).out
    there.write(tax="second\n")
    until("the item is replaced", lambda: here.wait_item("tax.md") != stale)
    item, agent = here.wait_item("tax.md"), fleet.session(here.node, here.top)
    assert here.node.run("allow", stale, "--yes", code=None).code
    until("the sender sees it", lambda: item in there.node.run("inbox", "--json").out)
    there.node.run("allow", item, "--yes", code=5)
    (digest,) = (one["digest"] for one in operate(here.node, "inbox") if one["id"] == item)
    assert agent.refused("inbox.answer", id=item, digest=digest, answer="allow")["kind"] == "refused"
    assert agent.refused("config.set", key="hive.memory", value="mine")["kind"] == "refused"
    assert "second" not in str(agent.call("inbox", whole_bytes=1 << 20))
    assert "tax" not in here.notes()
    here.node.run("allow", item, "--yes")
    assert here.notes()["tax"] == "second\n"
    (there.folder / "cents.md").unlink()
    here.node.run("deny", here.wait_item("cents.md"))
    assert not here.look()["waiting"]
    share_notes(here.node, there.node)
    there.write(tax="third\n")
    until("it needs no yes", lambda: here.look() and here.notes()["tax"] == "third\n")


def test_a_fork_waits_and_another_repository_gets_nothing(clones: Clones) -> None:
    here, there = clones
    fork = Clone(there.node, here.top, "fork/shop", "git@example.com:eve/shop.git")
    other = Clone(there.node, here.top, "shop", "git@example.com:ann/other.git", "--depth=1")
    fork.write(tax="of the fork\n")
    fork.wait_item("cents.md")
    item = here.wait_item("tax.md")
    assert (other.look(), other.notes(), list(fork.notes()), "tax" in here.notes()) == ({}, {}, ["tax"], False)
    here.node.run("allow", item, "--yes")
    there.wait_for(cents="whole cents\n", MEMORY=LINE, tax="of the fork\n")


def test_a_repository_cannot_aim_the_notes_at_another_folder(fleet: Fleet, clones: Clones) -> None:
    here, _ = clones
    (here.top / ".claude").mkdir()
    (here.top / ".claude/settings.json").write_text('{"autoMemoryDirectory": "~/.claude"}')
    session = fleet.session(here.node, here.top)
    until("it is shown the index", lambda: "[Cents]" in str(session.hook("SessionStart", source="startup")))
    assert "autoMemoryDirectory" in here.look()["problems"][0]
    assert not list(here.node.user.glob(".claude/*.md"))


def test_two_repositories_with_one_memory_folder_are_not_mixed(clones: Clones) -> None:
    here, there = clones
    twin = Clone(there.node, here.top, "src-Laden", "git@example.com:ann/other.git", "--depth=1")
    assert "have one memory folder" in twin.look()["problems"][0]
    twin.write(tax="of the twin\n")
    assert len(here.look()["notes"]) == 2


def test_a_machine_without_the_setting_and_another_person_get_nothing(fleet: Fleet) -> None:
    laptop, mini = fleet.nodes
    bens = laptop.network.node("bens").up()
    laptop.network.pair(laptop, bens, "--for", "ben")
    source = repository(laptop, "source")
    here, off, foreign = (Clone(node, source, "shop") for node in (laptop, mini, bens))
    share_notes(laptop, mini)
    share_notes(bens)
    here.write(cents="pelicans\n")
    off.write(tax="walruses\n")
    mini.run("init", "--yes")
    here.look()
    assert off.look() == foreign.look() == {}
    listed = [{"name": "mini", "state": "off", "speak": True}]
    until("it is listed as off", lambda: laptop.ask("lesson", "memory")["machines"] == listed)
    assert b"pelicans" not in mini.bytes_at_rest() + bens.bytes_at_rest()
    assert list(here.notes()) == ["cents"]
    assert not (mini.home / "memory.db").exists()


def test_projects_from_one_starter_keep_their_notes_apart_and_notes_stored_by_first_commit_stay(
    fleet: Fleet, monkeypatch: pytest.MonkeyPatch
) -> None:
    laptop, mini = fleet.nodes
    starter = repository(laptop, "starter")
    shop, blog, there = Clone(laptop, starter, "shop"), Clone(laptop, starter, "blog"), Clone(mini, starter, "shop")
    for one in (shop, blog, there):
        git(one.node, one.top, "remote", "remove", "origin")
    with monkeypatch.context() as earlier:
        earlier.setattr(folders, "named_key", lambda roots, _: roots)
        share_notes(laptop, mini)
        shop.write(cents="whole cents\n", old="gone\n")
        shop.look()
        blog.wait_for(cents="whole cents\n", old="gone\n")
        (shop.folder / "old.md").unlink()
        blog.wait_for(cents="whole cents\n")
        laptop.end()
    laptop.up(listen=laptop.facts["listen"][0])
    share_notes(mini, laptop)

    blog.write(posts="on Fridays\n")
    blog.look()
    laptop.run("lesson", "memory", "--restore", "old", cwd=shop.top)
    there.wait_for(cents="whole cents\n", old="gone\n")
    assert shop.notes() == there.notes()
    assert blog.notes() == {"cents": "whole cents\n", "posts": "on Fridays\n"}
    assert [one.look()["waiting"] for one in (shop, blog, there)] == [[], [], []]


def test_a_conversation_that_resumes_in_a_new_clone_is_shown_the_index_once(clones: Clones) -> None:
    here, there = clones
    moved = Clone(there.node, here.top, "moved/shop")
    assert "[Cents]" in hook(there.node, moved.top, source="resume")
    assert moved.notes() == here.notes()
    assert hook(there.node, moved.top, source="resume") == ""
