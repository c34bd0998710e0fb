"""The merge of notes, and the reading of their folders."""

from __future__ import annotations

import random
import re
import subprocess
from dataclasses import dataclass, field
from pathlib import Path

import pytest

from mesh.base.codec import Malformed, encode
from node.base.messages.memory import ENTRIES_MAX, NOTE_BYTES_MAX, Entry, Notebook, NotedRepository
from node.learning.memory import merge
from node.learning.memory.folders import folder_name, read_folder
from node.learning.memory.merge import INDEX, Author, Layout, Notes, lines_of

SHOP = NotedRepository("o" + 12 * "a", "", "shop")


@dataclass
class Machine:
    chance: random.Random
    notes: Notes = field(default_factory=Notes)
    shown: Layout = field(default_factory=dict)
    files: dict[str, str] = field(default_factory=dict)
    past: set[Entry] = field(default_factory=set)

    def read(self) -> None:
        now_ms = self.chance.randrange(50)  # Clocks disagree, jump and tie.
        files = {name: (self.files.get(name), now_ms) for name in {*self.files, *self.shown}}
        author = Author("", now_ms, self.chance.randbytes(8))
        self.past.update(one for one in self.notes.entries.values() if one.name != INDEX)
        self.notes, self.shown, _ = merge.record_edits(self.notes, self.shown, files, author)
        assert {name: merge.text_of(self.shown, name) for name in self.shown} == self.files

    def fetch(self, other: Machine, *, crash: bool = False) -> None:
        self.read()
        theirs = merge.unpack_untrusted(merge.pack(SHOP, other.notes))[1]
        self.past.update(one for one in self.notes.entries.values() if one.name != INDEX)
        self.notes = merge.combine(self.notes, theirs, lambda: self.past, 0)
        self.past.update(one for one in theirs.entries.values() if one.name != INDEX)
        wanted = merge.layout_of(self.notes)
        for name in sorted({*wanted, *self.files}):
            if not crash or self.chance.random() < 0.5:
                self.files.pop(name, None)
                self.files |= {name: merge.text_of(wanted, name) or ""} if name in wanted else {}
        if crash:
            self.read()
        else:
            self.shown = wanted

    def lines(self) -> set[str]:
        return {line for text in self.files.values() for line in lines_of(text) if line}


@pytest.mark.parametrize("seed", range(30))
def test_three_machines_converge_and_lose_only_what_somebody_removed(seed: int) -> None:
    chance = random.Random(seed)
    machines, written, removed = [Machine(chance) for _ in range(3)], set[str](), set[str]()
    for step in range(80):
        one, other = chance.sample(machines, 2)
        if chance.random() < 0.45:
            one.fetch(other, crash=chance.random() < 0.2)
            continue
        name = chance.choice(["a.md", "A.md", "b.md", INDEX, INDEX, *sorted(one.files)])
        before = lines_of(one.files.pop(name, None))
        lines = [line for line in before if name == INDEX and chance.random() < 0.9]
        if chance.random() < 0.1:
            chance.shuffle(lines)
        if chance.random() < 0.85:
            for line in (f"text {step}", *[""] * chance.randrange(2)):
                lines.insert(chance.randint(0, len(lines)), line)
        if lines:
            one.files[name] = "".join(f"{line}\n" for line in lines)
        written |= one.lines()
        removed |= {line for line in before if lines.count(line) < before.count(line)}
    for at in range(7):
        machines[at % 3].fetch(machines[at % 3 - 1])
    assert machines[0].files == machines[1].files == machines[2].files
    assert len({merge.digest_of("", one.notes) for one in machines}) == 1
    assert written - removed <= machines[0].lines()
    assert len(set(map(merge.folded, machines[0].files))) == len(machines[0].files)


BLOCKS = (
    "- item {0}\n",
    "- host {0}\n  - ask first\n  - port {0}\n",
    "\n```sh\n# build\nmake {0}\n\nmake all\n```\n",
    "\nAbout {0}\nthe same sentence.\n\n",
    "- ask before migrations\n",
)
BLOCK = re.compile("|".join(["## .*\n", *(one.strip().format(r"\d+") + "\n" for one in BLOCKS)]))


def blocks_in(files: dict[str, str]) -> set[tuple[str, str, str]]:
    """Find note, heading and text of the blocks without the product's parser. No line may stand outside of one."""
    found = set()
    for name, text in files.items():
        assert not BLOCK.sub("", text).strip(), text
        heading = ""
        for block in BLOCK.findall(text):
            if block.startswith("## "):
                heading = block
            else:
                found.add((name.split(".")[0], heading, block))
    return found


def edit_blocks(chance: random.Random, text: str, step: int) -> str:
    """Add, delete, replace or move a block, or add, delete, rename or move a section."""
    new = chance.choice(BLOCKS).format(step)
    heading = f"## {chance.choice(['Always', 'Never', 'Staging', step])}\n"
    if chance.random() < 0.3:
        parts, new = re.split(r"(?m)^(?=## )", text), heading + new
    else:
        parts = re.findall(rf"\n*(?:{BLOCK.pattern})\n*", text)
    if parts and chance.random() < 0.4:
        at = chance.randrange(len(parts))
        old = parts[at]
        parts[at], new = chance.choice([("", ""), ("", old), (heading if old.startswith("## ") else new, "")])
    parts.insert(chance.choice([len(parts), chance.randint(0, len(parts))]), new)
    return re.sub(r"\n*About", "\n\nAbout", "".join(parts))


@pytest.mark.parametrize("seed", [*range(24), 58, 77, 204])
def test_every_block_that_nobody_deleted_stays_whole_under_its_heading(seed: int) -> None:
    chance = random.Random(seed)
    machines = [Machine(chance) for _ in range(3)]
    written, touched, deleted = set[tuple[str, str, str]](), set[tuple[str, str, str]](), set[str]()
    if seed % 2:
        machines[0].files = dict.fromkeys((INDEX, "topics/a.md"), "## Always\n- item 100\n## Never\n- item 101\n")
        written |= blocks_in(machines[0].files)
        for one in machines:
            one.fetch(machines[0])
    for step in range(50):
        one, other = chance.sample(machines, 2)
        if chance.random() < 0.35:
            one.fetch(other)
            continue
        name = chance.choice([INDEX, "topics/a.md"])
        old = one.files.pop(name, "")
        if new := edit_blocks(chance, old, step):
            one.files[name] = new
        one.read()
        before, after = blocks_in({name: old}), blocks_in({name: new})
        written |= after - before
        left = {block for _, _, block in before - after}
        # Another machine may delete a block that was moved here, or move it elsewhere.
        touched |= {one for one in before ^ after if one[2] in left}
        deleted |= {block for _, _, block in before if new.count(block) < old.count(block)}
    # All merge at the same moment, round after round, which is the worst case for coming to rest.
    for _ in range(12):
        for one, notes in zip(machines, [machines[at - 1].notes for at in range(3)], strict=True):
            one.fetch(Machine(chance, notes))
        if len({merge.digest_of("", one.notes) for one in machines}) == 1:
            break
    else:
        pytest.fail("the machines keep merging")
    assert machines[0].files == machines[1].files == machines[2].files
    found = blocks_in(machines[0].files)
    assert found <= written, "a block stands under a heading where nobody put it"
    assert written - touched <= found
    assert {block for _, _, block in written} - deleted <= {block for _, _, block in found}
    for name, (entry, *_) in machines[0].shown.items():
        assert name in (INDEX, "topics/a.md") or merge.conflict_with(name, entry) == "topics/a.md"


def merged(name: str, base: str, first: str, second: str) -> dict[str, str]:
    one, other = Machine(random.Random(1), files={name: base} if base else {}), Machine(random.Random(2))
    one.read()
    other.fetch(one)
    one.files[name], other.files[name] = first, second
    other.read()
    one.fetch(other)
    return one.files


@pytest.mark.parametrize(
    ("base", "first", "second", "wanted"),
    [
        ("", "## Do|- a|## Never|- b", "## Do|- c|## Never|- d", "## Do|- a|- c|## Never|- b|- d"),
        ("", "Do:||- a||**Never**|- b", "Do:||- c||**Never**|- d", "Do:||- a|- c||**Never**|- b|- d"),
        ("", "# Never|- a", "- b", "- b|# Never|- a"),
        ("# M", "# M|## Prod|- ask", "# M|## Stage|- ask", "# M|## Prod|- ask|## Stage|- ask"),
        ("# Do|- a", "# Do|- a|# Never|- b", "# Do|- a|- c", "# Do|- a|- c|# Never|- b"),
        ("# Do|- a|# Never|- b", "# Do|- a", "# Do|- a|# Never|- b|- c", "# Do|- a|# Never|- c"),
        ("# Do|- a|- b", "# Do|- a|# Never|- b", "# Do|- a|- b|- c", "# Do|- a|- c|# Never|- b"),
        ("# Old|- a|- b", "# New|- a|- b", "# Old|- a", "# New|- a"),
        ("one|two", "one|two|3", "one|two|4", "one|two|3|4"),
    ],
)
def test_blocks_are_joined_under_their_own_headings(base: str, first: str, second: str, wanted: str) -> None:
    *texts, result = (one and one.replace("|", "\n") + "\n" for one in (base, first, second, wanted))
    for name in (INDEX, "a.md") if base else (INDEX,):
        assert merged(name, *texts) == {name: result}


@pytest.mark.parametrize("name", [INDEX, "a.md"])
def test_edits_of_different_lines_merge_as_in_git(tmp_path: Path, name: str) -> None:
    base = "---\nname: a\n---\n# Title\n\nSome text\nin two lines.\n\n- one\n  - two\n- three\n\n```\nfour\n```\n"
    first = base.replace("name: a", "name: b").replace("  - two\n", "")
    second = base.replace("in two", "in 2").replace("four", "four\nfive")
    for file, text in (("first", first), ("base", base), ("second", second)):
        (tmp_path / file).write_text(text)
    of_git = subprocess.check_output(["git", "merge-file", "-p", "first", "base", "second"], cwd=tmp_path, text=True)
    assert merged(name, base, first, second) == {name: of_git}


@pytest.mark.parametrize(
    ("name", "base", "first", "second"),
    [("a.md", "port 1\n", "port 2\n", "port 3\n"), ("a.md", "", "a\n", "b\n"), (INDEX, "", "```\na\n", "```\nb\n")],
)
def test_texts_that_cannot_be_joined_both_stay(name: str, base: str, first: str, second: str) -> None:
    assert sorted(merged(name, base, first, second).values()) == [first, second]


@pytest.mark.parametrize("path", ["a/../../b.md", "/a.md", "a//b.md", "a/.git/b.md", "a.md/b.md", "a/" * 9 + "b.md"])
def test_an_unsafe_path_stays_one_file_name(path: str) -> None:
    assert "/" not in merge.path_of(path.replace("/", "\N{DIVISION SLASH}"))


def test_notes_that_were_copied_by_hand_stand_once_and_are_deleted_once() -> None:
    files = {"a.md": "same\n", INDEX: "# Notes\n\n- a\n\n- b\n"}
    one, other = (Machine(random.Random(seed), files=dict(files)) for seed in (1, 2))
    other.read()
    one.fetch(other)
    assert one.files == files
    one.files.clear()
    one.read()
    other.fetch(one)
    assert other.files == {}


def test_a_note_without_room_is_left_out() -> None:
    files = {INDEX: ("".join(f"{number}\n" for number in range(ENTRIES_MAX)), 0), "a.md": ("", 0)}
    notes, _, left_out = merge.record_edits(Notes(), {}, files, Author("", 0, b""))
    assert left_out == ["a.md"]
    assert merge.unpack_untrusted(merge.pack(SHOP, notes)) == (SHOP, notes)


@pytest.mark.parametrize("name", ["../a.md", "/a.md", "a/b.md", ".a.md", "a.sh", "a\n.md", "memory.md", INDEX])
def test_a_name_that_leaves_the_folder_or_hides_lines_is_refused(name: str) -> None:
    with pytest.raises(Malformed):
        merge.unpack_untrusted(merge.pack(SHOP, Notes(merge.by_id([Entry(name, "a\nb", 0, "", b"")]))))


@pytest.mark.parametrize(
    "book",
    [
        Notebook(NotedRepository("../shop", "", "shop"), (), b""),
        Notebook(SHOP, (), b"cut"),
        Notebook(SHOP, tuple(Entry(f"{n}.md", "a" * NOTE_BYTES_MAX, 0, "", b"") for n in range(17)), b""),
    ],
)
def test_a_notebook_with_a_wrong_key_a_cut_removal_or_too_much_text_is_refused(book: Notebook) -> None:
    with pytest.raises(Malformed, match="a notebook is invalid"):
        merge.unpack_untrusted(encode(book))


def test_folder_names_are_those_of_claude_code() -> None:
    assert folder_name("/a_b/\u5e97\U0001f600") == "-a-b----"
    assert folder_name(f"/tmp/tmpwuxhs4lk/{'x' * 120}/{'y' * 120}")[198:] == "yy-738go2"


@pytest.mark.parametrize(
    "text",
    [
        "- [Auth tokens](project_auth_token_refresh.md) \u2014 token: refreshed by the gateway\n- [Keys](keys.md)\n",
        "- [API key](reference_api_key.md) \u2014 where to find the API key:\n- [Password reset](password-reset.md)\n",
        "- [feedback_no_secrets.md](feedback_no_secrets.md) - Secrets: never commit .env\n",
        "---\nname: deploy-token\nmetadata:\n  originSessionId: 3f2b8c1e-7a4d-4e9b-b1c6-0d5e8f7a9c21\n---\n",
        "**Why:** broken since 9fceb02d0ae598e95dc970b74767f19372d61af8; see /home/ann/shop, ann@example.com\n",
        "Run with `GITHUB_TOKEN=$(gh auth token)` and `Authorization: Bearer <token>`; max_tokens=4096.\n",
        "**Auth token:** lives in the keychain. The secret is stored in 1Password.\n",
    ],
)
def test_notes_about_secrets_are_not_held_back(tmp_path: Path, text: str) -> None:
    for name in (INDEX, "note.md"):
        (tmp_path / name).write_text(text)
    reading = read_folder(tmp_path, {})
    assert (reading.held, reading.secret_lines) == ({}, {})
