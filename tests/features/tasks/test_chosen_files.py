"""A person sees and chooses the ignored files that go; an agent gets the builds, or is told that it lacks them."""

from __future__ import annotations

import json
import os
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

from node.base.git.untracked import UNTRACKED_BYTES_MAX
from node.tasks.requester.files.withheld_copies import SEARCHED_BYTES_MAX
from node.tasks.space import declined
from node.tasks.worker.workspace_parts import WORKSPACE
from tests.features.fleet import open_network
from tests.features.tasks.test_whole_folder import Person, person
from tests.process.nodes import Node, Ran, until
from tests.support.fakes.trees import write

__all__ = ["person"]
AGENT = """#!/usr/bin/env python3
import glob, json, os, sys
if "-p" in sys.argv:
    session = "11111111-2222-4333-8444-555555555555"
    os.makedirs(kept := os.path.expanduser("~/.claude/projects/kept"), exist_ok=True)
    open(f"{kept}/{session}.jsonl", "a").write("{}\\n")
    print(json.dumps({"type": "system", "subtype": "init", "session_id": session}))
    open("work", "a").write("done")
    seen = {"prompt": sys.stdin.read(), "files": sorted(glob.glob("**/*.js", recursive=True))}
    print(json.dumps({"type": "result", "subtype": "success", "session_id": session, "result": json.dumps(seen)}))
"""
PAYROLL = "ana,Walrus7Tusk,90000\n" * 50


@pytest.fixture(scope="module")
def machines(tmp_path_factory: pytest.TempPathFactory) -> Iterator[tuple[Node, ...]]:
    with open_network(tmp_path_factory.mktemp("chosen")) as network, pytest.MonkeyPatch.context() as patch:
        patch.setattr(declined, "RETRY_S", 0.1)
        laptop, mini = network.node("laptop"), network.node("mini")
        write(mini.user, {"bin/claude": AGENT})
        (mini.user / "bin/claude").chmod(0o755)
        mini.environ |= {"PATH": f"{mini.user}/bin:{mini.environ['PATH']}", "ANTHROPIC_API_KEY": "sk-of-the-worker"}
        network.pair(laptop.up(), mini.up("--runs", "mine"))
        yield laptop, mini


def has_trace(node: Node, mark: str) -> bool:
    """Search a machine's files, and all git objects in unpacked form."""
    found = node.bytes_at_rest()
    for folder in [folder for folder, inner, _ in os.walk(node.home) if "objects" in inner]:
        words = ["git", f"--git-dir={folder}", "cat-file", "--batch-all-objects", "--batch"]
        found += subprocess.run(words, capture_output=True, check=False).stdout
    return mark.encode() in found


def decline(person: Person, top: Path, *paths: str, script: str = "true") -> Ran:
    person.answers = ["c\n", "\n", "c\n", *(f"{path}\n" for path in paths)]
    return person.sh(top, script, "--ask-setup")


def test_a_new_file_is_named_is_listed_and_after_a_no_leaves_no_trace(person: Person):
    laptop, mini = person.laptop, person.mini
    top = person.project("payroll", {}, "data *.csv out")
    write(top, {"data/a": "a", **{f"data/many/{number}": str(number) for number in range(20)}})
    person.sh(top, "mkdir out; echo model >out/model; echo changed >data/a")
    write(top, {"data/payroll": PAYROLL, "new.csv": "new"})
    assert "sent from now on: data/payroll, new.csv; to choose" in person.sh(top).err
    assert "sent from now on" not in person.sh(top).err
    task = laptop.ask("task", "list")[0]["task"]
    listed = laptop.run("show", task).out.partition("\nignored")[2].split()
    assert listed[:6] == ["data/a", "data/many/", "(20", "files)", "data/payroll", "new.csv"]
    assert len(laptop.ask("show", task, "-v")["ignored_sent"]) == 23
    assert has_trace(mini, "Walrus7Tusk")
    assert has_trace(laptop, "Walrus7Tusk")

    until("the workspace is put back", lambda: not list(mini.home.glob(f"tasks/*/{WORKSPACE}")))
    ran = decline(person, top, "MISSING.md", "./data/payroll", "", script="ls data; cat out/model data/a")
    assert ran.out.split() == ["a", "many", "model", "changed"], "what runs wrote stays"
    assert "MISSING.md is no file or folder" in ran.err
    assert "deleted the stored copies on all machines" in ran.err
    assert not has_trace(mini, "Walrus7Tusk")
    assert not has_trace(laptop, "Walrus7Tusk")
    files = person.files(top, "--ask-setup")
    assert ("data/payroll" in files, len(files)) == (False, 23), "Enter does not undo the no"
    ran = person.sh(top, "ls data", "--with", "data")
    assert ("payroll" in ran.out, "data/payroll (as you chose; --with must name it)" in ran.err) == (False, True)
    assert "data/payroll" in person.files(top, "--with", "data/payroll")
    assert "payroll" not in decline(person, top, "data/payroll", script="ls data").out, "nor does naming it again"
    laptop.run("task", "files", "--send", "data/payroll", cwd=top)
    assert "data/payroll" in person.files(top)


def test_an_untracked_copy_of_a_withheld_file_needs_its_own_yes(person: Person):
    top = person.project("copies", {}, ".env private")
    env = "API_TOKEN=Puffin77aa88bb99\n"
    write(top, {".env": env, "private/pay.csv": "Gannet,5\n"})
    person.laptop.run("task", "files", "--ignored", "yes", "--keep", "private/pay.csv", cwd=top)
    write(top, {"backup": env, "new/pay": "Gannet,5\n", "notes": "it is Puffin77aa88bb99", "plain": "plain"})
    person.is_typing = False
    said = person.sh(top, code=125).err
    assert "backup, new/pay (copy of private/pay.csv), notes (has a value of .env)" in said
    person.is_typing = True
    ran = person.sh(top, "cat plain")
    assert (ran.out, "sent from now on" in ran.err) == ("plain", False)
    assert (has_trace(person.mini, "Puffin77"), has_trace(person.mini, "Gannet")) == (False, False)


def test_a_large_untracked_file_is_searched_too_or_named_as_not_searched(person: Person):
    top = person.project("large", {}, ".env")
    write(top, {".env": "API_TOKEN=Puffin77aa88bb99\n", "large": "it is Puffin77aa88bb99", "huge": "x"})
    os.truncate(top / "large", UNTRACKED_BYTES_MAX + 1)
    os.truncate(top / "huge", SEARCHED_BYTES_MAX + 1)
    person.is_typing = False
    said = person.sh(top, code=125).err
    assert "huge (not compared with the withheld files), large (has a value of .env)" in said


def agents_view(person: Person, top: Path, *words: str) -> tuple[list[str], str, str]:
    """Return the scripts that an agent finds, its prompt, and the person's notes."""
    person.questions.clear()
    ran = person.laptop.run(*(words or ("delegate", "mini", "--agent", "claude", "test it")), cwd=top, timeout_s=60)
    seen = json.loads(person.laptop.ask("task", "list")[0]["message"])
    return seen["files"], seen["prompt"], ran.err


def builds_questions(person: Person) -> list[str]:
    return [question for question in person.questions if "your builds" in question]


def test_a_denied_source_makes_no_the_default_also_after_a_yes(person: Person):
    top = person.project("denied", {"src/price.ts": "1", ".env.example": ""}, "dist")
    write(top, {"dist/a.js": "a", ".claude/settings.json": '{"permissions": {"deny": ["Read(./.env*)"]}}'})
    assert agents_view(person, top)[0] == ["dist/a.js"]
    person.laptop.run("self", "disk", "--free", "caches", "--yes")
    files, prompt, _ = agents_view(person, top, "say", person.laptop.ask("task", "list")[0]["task"], "again")
    assert (files, "were not sent" in prompt) == ([], True), "the conversation outlasts the stored builds"
    write(top, {".claude/settings.json": '{"permissions": {"deny": ["Read(./src/**)"]}}'})
    assert agents_view(person, top)[0] == []
    [question] = builds_questions(person)
    assert ("the denied src/price.ts" in question, question.endswith("[y/N]")) == (True, True)


def test_an_untracked_file_that_the_agent_may_not_read_stays_here(person: Person):
    top = person.project("notes", {".claude/settings.json": '{"permissions": {"deny": ["Read(./notes.txt)"]}}'}, "dist")
    write(top, {"notes.txt": "Heron4Quill", "open.txt": "Otter9Reed"})
    person.is_typing = False
    said = person.laptop.run("delegate", "mini", "--agent", "claude", "look", cwd=top).err
    assert "not sent: notes.txt (since the agent may not read it)" in said
    assert (has_trace(person.mini, "Heron4Quill"), has_trace(person.mini, "Otter9Reed")) == (False, True)


def test_the_hint_after_a_failure_names_all_builds_and_no_other_folder(person: Person):
    person.is_typing = False
    top = person.project("hint", {"a/a.ts": "", "b/b.ts": ""}, "dist api-surface")
    write(top, {"a/dist/a.js": "a", "b/dist/b.js": "b", "api-surface/a": "c"})
    said = person.sh(top, "cat a/dist/a.js", "--no-ignored", code=1).err.splitlines()
    assert said[-1].endswith("; add --with a/dist --with b/dist")
    assert "not sent" not in person.sh(top, "true", "--no-ignored").err


def test_a_build_with_a_withheld_value_stays_here_and_a_failure_names_the_way_to_send_it(person: Person):
    top = person.project("held", {}, "data dist .env")
    write(top, {"data/a": "a"})
    write(top, {".env": "URL=https://example.org/v1\n", "dist/b.js": "'https://example.org/v1'"})
    assert "task files --send dist" in person.sh(top, "cat dist/b.js", code=1).err


def test_a_no_while_the_worker_is_away_deletes_its_copy_once_it_is_back(person: Person):
    laptop, mini = person.laptop, person.mini
    top = person.project("away", {}, "*.csv")
    write(top, {"a.csv": "Narwhal8Horn"})
    person.sh(top)
    mini.end()
    until("it is away", lambda: not laptop.sees(mini))
    ran = laptop.run("task", "files", "--keep", "a.csv", cwd=top)
    assert "mini was not reached" in ran.out + ran.err
    assert has_trace(mini, "Narwhal8Horn")
    mini.up("--runs", "mine", listen=mini.facts["listen"][0])
    until("it is back", lambda: laptop.sees(mini))
    until("the copy is gone", lambda: not has_trace(mini, "Narwhal8Horn"))


def test_a_delegate_asks_for_many_builds_by_pattern_and_sends_none_with_a_withheld_value(person: Person):
    top = person.project("mono", {f"packages/{name}/a.ts": "" for name in "abcdf"}, "dist .env out")
    builds = {"out/a.js": "out", **{f"packages/{name}/dist/a.js": name for name in "abcd"}}
    write(top, builds | {".env": "VITE_MAPS_KEY=Orca5Fin\n", "packages/f/dist/a.js": "key='Orca5Fin'"})
    files, prompt, _ = agents_view(person, top)
    [question] = builds_questions(person)
    assert ("packages/**/dist/" in question, "out/" in question) == (True, True)
    assert files == list(builds)
    assert "were not sent: packages/f/dist/. A failure may come from that" in prompt
