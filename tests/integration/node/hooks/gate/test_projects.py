"""Repositories with one project name, and folders whose names are not ASCII."""

from __future__ import annotations

import shutil
from pathlib import Path

import pytest

from mesh.base.crypto import content_id
from mesh.base.errors import Usage
from mesh.base.names import project_from, project_name, typed_project
from node.base.config.gate_rules import parse_rule_untrusted
from node.base.config.project_names import former_name
from node.base.messages.hold import PROJECT, Hold
from node.base.projects.identity import differs, identify, identity_of_roots, is_same, quick_identity
from node.base.projects.owners import FILE_NAME, assign, is_for_another, read_names, subject_of
from node.base.projects.work_tree import WorkTree
from node.coordination.roles.address import Address, Holder, holders_of, resolve_untrusted
from node.hooks.gate.always_allow import keep_rule
from node.hooks.gate.pauses import applies, stored_standing
from node.limits.hold.merge import covering
from tests.support.fakes.gate import Gate

ALLOW = "allow command=cc project=docs"


def make(gate: Gate, path: str, text: str = "") -> Path:
    folder = gate.home / path
    gate.git("init", "-q", str(folder))
    (folder / "README.md").write_text(text or path)
    gate.git("-C", str(folder), "add", "-A")
    gate.git("-C", str(folder), "commit", "-qm", "first")
    return folder


def clone(gate: Gate, source: Path, path: str, *options: str, origin: str = "") -> Path:
    gate.git("clone", "-q", *options, f"file://{source}", str(folder := gate.home / path))
    if origin:
        gate.git("-C", str(folder), "remote", "set-url", "origin", origin)
    return folder


def identity(folder: Path) -> str:
    return identify(WorkTree(str(folder)))


def verdicts(gate: Gate, *folders: Path) -> list[str]:
    return [gate.verdict("cc", cwd=folder, session="") for folder in folders]


def test_folders_in_any_script_get_valid_names_of_their_own_and_ascii_ones_keep_theirs():
    former = {"店铺": "project", "薪资": "project", "Café": "caf", "Cafè": "caf", "магазин-api": "api"}
    names = {folder: project_name(project_from(folder)) for folder in former}
    assert len(set(names.values())) == len(former)
    assert {folder: former_name(name) for folder, name in names.items()} == former
    assert all(
        project_from(name) == typed_project(name) == typed_project(folder) == name for folder, name in names.items()
    )
    assert project_from("CAFE\u0301") == names["Café"]
    assert [project_from(one) for one in ("My App", "docs-20240101", "+++")] == ["my-app", "docs-20240101", "project"]
    assert former_name("docs-20240101") == "docs-20240101"


def test_clones_and_work_trees_are_one_repository_and_namesakes_are_not(gate: Gate):
    acme, globex = make(gate, "acme/docs"), make(gate, "globex/docs")
    gate.git("-C", str(acme), "worktree", "add", "-q", "--detach", str(linked := gate.home / "linked"))
    far, shallow = (
        clone(gate, acme, "far/docs", origin="git@example.org:acme/docs.git"),
        clone(gate, acme, "ci/docs", "--depth=1"),
    )
    assert all(is_same(identity(acme), identity(one)) for one in (linked, far, shallow))
    cut = identity(clone(gate, acme, "cut/docs", "--depth=1", origin="https://ana@Example.org:443/acme/docs"))
    assert is_same(cut, identity(far))
    assert (is_same(cut, identity(acme)), differs(cut, identity(acme))) == (False, False)
    assert all(differs(identity(globex), identity(one)) for one in (acme, linked, far))
    assert is_same(
        identity(acme), identity_of_roots(content_id(gate.git("-C", str(acme), "rev-parse", "HEAD").encode(), size=16))
    )
    assert all(len(identity(one)) <= 64 for one in (acme, far, shallow))
    assert quick_identity(WorkTree(str(gate.home))) == ""


def test_equal_first_files_prove_nothing_but_on_two_machines_they_are_not_told_apart():
    assert differs("p1 r1 t1 m1", "p2 r2 t1 m1")
    assert (differs("p1 r1 t1 m1", "p2 r2 t1 m2"), is_same("p1 r1 t1 m1", "p2 r2 t1 m2")) == (False, False)


def test_an_allow_line_holds_in_the_repository_in_which_it_was_written_and_in_its_clones(gate: Gate):
    acme, globex = make(gate, "acme/docs"), make(gate, "globex/docs")
    (plain := gate.home / "notes/docs").mkdir(parents=True)
    keep_rule(gate.dir, ALLOW, str(acme))
    gate.set("deny command=rm", f"{ALLOW} say=fine")
    assert verdicts(gate, globex, plain, acme, clone(gate, acme, "far/docs", origin="host:docs")) == [
        "none",
        "none",
        "allow",
        "allow",
    ]
    assert gate.verdict(f"cd {globex} && cc", cwd=acme) == "none"
    keep_rule(gate.dir, ALLOW, str(globex))
    assert verdicts(gate, globex, acme) == ["allow", "allow"]
    shutil.rmtree(acme)
    assert verdicts(gate, make(gate, "acme/docs", "another")) == ["none"]


def test_a_line_without_a_repository_goes_to_the_only_one_known_and_else_to_none(gate: Gate):
    acme, globex = make(gate, "acme/docs"), make(gate, "globex/docs")
    gate.set(ALLOW)
    assert verdicts(gate, acme, globex, acme) == ["allow", "none", "allow"]
    gate.set(later := "allow command=cc agent=claude project=docs")
    assert verdicts(gate, acme, globex) == ["none", "none"]
    rule = parse_rule_untrusted(later).compiled("rule 1")
    assert read_names(gate.dir)["docs"].is_open(subject_of(rule))
    assign(gate.dir, "docs", [subject_of(rule)], str(globex), identity(globex))
    assert verdicts(gate, acme, globex) == ["none", "allow"]
    assert [is_for_another(read_names(gate.dir), rule, identity(one)) for one in (acme, globex)] == [True, False]
    Path(gate.dir, FILE_NAME).write_text("{}")
    assert verdicts(gate, globex) == ["none"]


def test_a_line_names_a_project_as_its_folder_is_typed_and_only_caution_matches_the_former_name(gate: Gate):
    shop, payroll = make(gate, "店铺"), make(gate, "薪资")
    for line, expected in {
        "allow command=cc project=店铺": ["allow", "none"],
        "deny command=cc project=薪资": ["none", "deny"],
        "deny command=cc project=project": ["deny", "deny"],
        "ask command=cc project=*ject": ["ask", "ask"],
        "allow command=cc project=project": ["none", "none"],
    }.items():
        gate.set(line)
        assert verdicts(gate, shop, payroll) == expected, line


def test_limits_and_holds_under_the_former_name_still_bind():
    shop = project_from("店铺")
    lines = [
        parse_rule_untrusted(f"limit usd=5 per=project then=stop project={name}").pairs
        for name in ("project", "店铺", "薪资")
    ]
    assert [applies(line, "claude", shop, task=False) for line in lines] == [True, True, False]
    reached = {"rule": "limit", "scope": {"project": "project"}, "until_ms": None}
    assert stored_standing({"reached": [reached]}, "claude", "s", shop) == [reached]
    assert covering([Hold(bytes(8), 1, PROJECT, "project", "", bytes(16), 0, False)], shop)


def test_a_role_is_that_of_the_senders_repository_and_others_must_name_a_session():
    acme, globex = (
        Holder("n", "n", "claude", name, "docs", role="impl", since_ms=at, repository=f"r{at}")
        for at, name in enumerate(("acme", "globex"))
    )
    assert holders_of(resolve_untrusted("impl", [acme, globex], "docs", "r0"), [acme, globex]) == [acme]
    assert holders_of(resolve_untrusted("impl@docs", [globex], "docs", "r0"), [globex]) == []
    assert resolve_untrusted("impl@店铺", []) == Address("impl", project_from("店铺"))
    with pytest.raises(Usage, match="several repositories"):
        resolve_untrusted("impl", [acme, globex])
