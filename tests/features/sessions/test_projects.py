"""Repositories with the same name keep their indexes, grants, roles and mail apart."""

from __future__ import annotations

import shlex
import shutil
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.features.fleet import open_fleet
from tests.features.sessions.test_fleet import write_session
from tests.process.coordination import Fleet, operate
from tests.process.nodes import Node, git, until


@pytest.fixture(scope="module")
def fleet(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Fleet]:
    with open_fleet(tmp_path_factory.mktemp("projects"), 2) as opened:
        yield opened


def make(node: Node, path: str, text: str = "") -> Path:
    (folder := node.user / path).mkdir(parents=True)
    (folder / "README.md").write_text(f"# Guide\n\nThe secret word is {text or path}.\n")
    for words in ("init -q", "add -A", "commit -qm first"):
        git(node, folder, *words.split())
    return folder


def clone(node: Node, source: Path, path: str) -> Path:
    git(node, node.user, "clone", "-q", str(source), path)
    git(node, node.user / path, "remote", "set-url", "origin", "laptop:docs")
    return node.user / path


def quoted(node: Node, project: str) -> str:
    return str(node.ask("share", "index", "ask", project, "what is the secret word?")["answers"])


def questions(node: Node, name: str) -> list[str]:
    return [one for one in operate(node, "status")["warnings"] if f" of {name} " in one]


def test_an_index_and_its_grants_stay_with_their_repository(fleet):
    laptop = fleet.nodes[0]
    acme, globex = make(laptop, "acme/docs"), make(laptop, "globex/docs")
    assert "has no index" in laptop.run("share", "add", "--outsider", "docs", "--label", "partner", cwd=acme).err
    assert laptop.fault("share", "index", "build", str(globex), code=5)["message"].startswith(
        f"the grants of docs are for {acme}"
    )
    laptop.run("share", "index", "build", str(clone(laptop, acme, "copy/docs")))
    laptop.run("share", "index", "build", str(acme))
    refusal = laptop.fault("share", "index", "build", str(globex), code=5)
    assert refusal["message"] == f"the index of docs is for {acme}, and {globex} is another repository"
    assert (
        "not for this repository" in laptop.fault("share", "add", "--outsider", "docs", cwd=globex, code=5)["message"]
    )
    laptop.run(*shlex.split(refusal["hint"].rpartition("hivemesh ")[2]))
    assert ("acme/docs" in quoted(laptop, "docs"), "globex/docs" in quoted(laptop, "globex-docs")) == (True, True)
    shutil.rmtree(acme)
    assert (
        "an earlier repository in this folder"
        in laptop.fault("share", "index", "build", str(make(laptop, "acme/docs", "new")), code=5)["message"]
    )
    assert "revoked the grant partner" in laptop.run("share", "index", "build", str(globex), "--replace").err
    assert [row["state"] for row in operate(laptop, "access.list") if row["label"] == "partner"] == ["revoked"]


def test_folders_in_another_script_are_projects_as_typed_and_an_index_under_the_former_name_stays_theirs(fleet):
    laptop = fleet.nodes[0]
    shop, payroll = make(laptop, "店铺"), make(laptop, "薪资")
    laptop.run("share", "index", "build", str(shop), "--project", "project")
    (laptop.home / "gate/projects.json").unlink()  # as an older version left it
    laptop.run("share", "add", "--outsider", "project")
    assert [f"for {shop}, which they quote?" in one for one in questions(laptop, "project")] == [True]
    assert "also updated project" in laptop.run("share", "index", "build", str(shop)).err
    name = laptop.ask("share", "index", "build", str(payroll))["project"]
    assert ["薪资" in quoted(laptop, one) for one in ("project", "店铺", "薪资")] == [False, False, True]
    assert laptop.ask("share", "add", "--outsider", "薪资")["project"] == name
    laptop.run("rule", "add", "allow command=cc project=project")
    (question,) = until("status asks", lambda: questions(laptop, "project"))
    laptop.run(*shlex.split(question.rpartition("hivemesh ")[2]))
    assert [laptop.ask("rule", "test", "Bash", "cc", cwd=one)["verdict"] for one in (shop, payroll)] == [
        "allow",
        "none",
    ]
    assert questions(laptop, "project") == []


def test_a_role_and_its_mail_stay_in_their_repository_also_on_another_machine(fleet):
    laptop, mini = fleet.nodes
    acme, globex = make(laptop, "acme/site"), make(laptop, "globex/site")
    planner, other = fleet.session(laptop, acme), fleet.session(laptop, globex, role="impl")
    sent = planner.call("mail.send", to="impl", text="for acme")
    assert other.call("mail.read")["messages"] == []
    assert "no message" in other.refused("mail.show", message=sent["message"])["message"]
    impl = fleet.session(mini, clone(mini, acme, "site"), role="impl")
    assert [row["text"] for row in until("the clone gets it", lambda: impl.call("mail.read")["messages"])] == [
        "for acme"
    ]
    assert {row["session"] for row in operate(laptop, "mail.role.list")} == {other.id, impl.id}
    assert impl.id in laptop.fault("mail", "send", "impl", "for whom?", code=2)["hint"]
    laptop.run(*shlex.split(laptop.fault("mail", "role", "free", "impl", code=2)["hint"].rpartition("hivemesh ")[2]))
    assert len(operate(laptop, "mail.role.list")) == 1


def test_a_share_of_two_namesakes_shows_nothing_until_one_is_chosen(fleet):
    laptop = fleet.nodes[0]
    desk = laptop.network.node("desk").up()
    laptop.network.pair(laptop, desk, "--for", "ben")
    acme, globex = make(laptop, "acme/wiki"), make(laptop, "globex/wiki")
    for name, folder in (("of-acme", acme), ("of-globex", globex)):
        write_session(laptop, name, folder, "work")

    def seen(node: Node) -> set[str]:
        return {row["session"] for row in operate(node, "fleet", all=True, project="wiki")}

    until("both are listed", lambda: len(seen(laptop)) == 2)
    warning = laptop.run("share", "add", "wiki", "--with", "ben").err
    assert " rule assign " in " ".join(warning.split())
    until("status asks", lambda: questions(laptop, "wiki"))
    assert seen(desk) == set()
    assert laptop.ask("rule", "assign", str(acme))["shares"] == 1
    until("Ben sees the chosen one", lambda: seen(desk) == {"of-acme"})
    assert questions(laptop, "wiki") == []
    laptop.run("share", "add", "wiki", "--with", "ben", "--see", "detail", cwd=globex)
    until("Ben sees the other one", lambda: seen(desk) == {"of-globex"})
