"""What outsiders can read changes only after a yes, and ended tokens stay ended."""

from __future__ import annotations

import os
from collections import defaultdict
from contextlib import closing
from pathlib import Path
from typing import Any

import pytest

from mesh.base.clock import read_clock
from mesh.base.errors import NotRunning, OurFault, Usage
from mesh.base.names import base32
from node.base.storage.restore_mark import RestoreMark, write_mark
from node.cli.commands.share import first_token, link_checks, outsider, via
from node.cli.commands.share.index import build
from node.cli.commands.share.index.start_server import Place, listen_address, offer_certificate, place_of
from node.cli.console import Console
from node.sessions.share.index_source import Source, keep_source
from query.access.grant_store import Register
from query.access.publications import Publication
from query.indexing.project_files import ProjectFiles
from tests.support.fakes.desk import refused
from tests.support.fakes.dialogue import Dialogue
from tests.support.fakes.dialogue import cli as cli
from tests.support.fakes.grants import grant
from tests.support.fakes.trees import make_repository

LINK = {"grant": "a" * 16, "label": "partner", "project": "p", "state": "active"}
PLAN = {"machine": "relay", "url": "", "host": "docs.example.org", "port": 8787}
STOP = OurFault("the test ends the command here")


@pytest.fixture
def grants(cli: Dialogue) -> Any:
    """Open a register with one link to the project ``p``."""
    with closing(Register(cli.home.grants_db)) as register:
        grant(register, read_clock())
        yield register


@pytest.fixture(scope="module")
def repository(tmp_path_factory: pytest.TempPathFactory) -> Path:
    return make_repository(tmp_path_factory.mktemp("share") / "p", {"docs/a.md": "# Title\n\nSome text.\n"})


def stop(*_: object, **__: object) -> None:
    raise STOP


def test_a_mistyped_no_opens_no_port_and_an_own_address_opens_no_other() -> None:
    proposed = Place("10.0.0.1", 8787)
    assert [place_of(answer, proposed) for answer in ("y", "nope", "")] == [proposed, None, None]
    assert listen_address(proposed, {"10.0.0.1"}) == "10.0.0.1:8787"
    assert listen_address(Place("localhost", 8787), set()) == "127.0.0.1:8787"


def test_a_no_builds_no_index(cli: Dialogue, repository: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(first_token, "describe_link", lambda *_, **__: str(repository))
    with refused("declined"):
        first_token.prepare(cli.console("\n"), "p", wants_index=True, wants_server=False, self_signed=True)
    assert not (cli.home.index_dir / "p.db").exists()


def test_many_left_out_documents_are_named_by_folder() -> None:
    paths = ["a.html", *(f"app/templates/{name}/list.html" for name in "abcdef"), "site/b.html"]
    assert link_checks._by_folder(paths) == ["app/templates/ (6)", "site/ (1)", "a.html"]


def test_the_flag_yes_starts_no_server_and_widens_no_index(cli: Dialogue, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(Console, "on_terminal", True)
    for name in ("prepare", "offer_move"):
        monkeypatch.setattr(first_token, name, stop)
    cli.has_node, cli.replies["share.add.outsider"] = True, STOP
    cli.run("share", "add", "p", "--outsider", "--yes")
    assert len(cli.sent("share.add.outsider")) == 1
    first_token.offer_updates(cli.console(yes=True), "p", wants_index=True, wants_server=True)

    added = []
    cli.replies["share.list"] = []
    monkeypatch.setattr(link_checks, "name_left_out", lambda *_: {"unapproved_notebooks": ["a.ipynb"]})
    monkeypatch.setattr(link_checks, "add_to_index", lambda *args: added.extend(args[-1]))
    link_checks.offer_formats(cli.console(yes=True), "p")
    cli.is_agent = True
    with refused("agent_caller"):
        link_checks.offer_formats(cli.console("y\n"), "p")
    assert added == []


@pytest.mark.parametrize("url", ["", "https://docs.example.org:8787"])
def test_a_host_gets_an_index_only_after_a_yes_and_not_for_a_link_that_fails(
    cli: Dialogue, grants: Register, monkeypatch: pytest.MonkeyPatch, url: str
) -> None:
    def publish(args: Any) -> Any:
        grants.store_publication(Publication("p", "published", bytes(16), "relay"))
        return {"node": "relay", "to_rotate": []}

    monkeypatch.setattr(via, "describe_link", lambda *_, **__: None)
    cli.replies |= {via.replies.SHARE_ADD_HOST_SERVER: PLAN | {"url": url}, "share.index.publish": publish}
    cli.replies["share.index.unpublish"] = {"problem": None}
    with refused("declined"), via.serve_via(cli.console("\n"), "p", "relay", url=None, self_signed=True):
        stop()
    assert grants.publications() == {}
    with pytest.raises(OurFault), via.serve_via(cli.console("y\n"), "p", "relay", url=None, self_signed=True):
        stop()
    assert cli.sent("share.index.unpublish") == [{"project": "p"}]


def test_a_folder_does_not_silently_stand_for_its_whole_repository(cli: Dialogue, repository: Path) -> None:
    assert cli.run("share", "index", "build", repository / "docs", typed="\n").code == 5
    assert not (cli.home.index_dir / "p.db").exists()


def test_the_links_of_one_repository_never_read_another(cli: Dialogue, grants: Register, repository: Path) -> None:
    keep_source(cli.home, "p", Source("/another/p", "another"))
    with refused("other_repository"):
        build._admit(cli.console(yes=True), "p", repository)
    cli.is_agent = True
    with refused("agent_caller"):
        build._admit(cli.console(), "p", repository, may_replace=True)
    assert len(grants.active(read_clock())) == 1
    cli.is_agent = False
    build._admit(cli.console(), "p", repository, may_replace=True)
    assert not grants.active(read_clock())


def test_outsiders_read_another_branch_only_after_a_yes(
    cli: Dialogue, grants: Register, repository: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(build, "_claim_name", lambda *_: None)
    monkeypatch.setattr(build, "_replaced_branch", lambda *_: "refs/heads/public")
    with refused("declined"):
        build._admit(cli.console("\n"), "p", repository)
    monkeypatch.setattr(ProjectFiles, "followed_branch", lambda *_: "refs/heads/public")
    with refused("declined"):
        build._admit(cli.console("\n"), "p", repository, follow=True)
    build._admit(cli.console("y\n"), "p", repository, follow=True)


def test_the_server_revives_no_token_after_a_restore(cli: Dialogue, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("query.server.serve.run_serve", stop)
    with closing(Register(cli.home.grants_db)) as register:
        row, _ = grant(register, read_clock())
    backup = {file: file.read_bytes() for file in Path(cli.home.data_dir).glob("grants.*")}
    cli.replies["share.remove.outsider"] = NotRunning("no node runs")
    assert cli.run("share", "remove", "--outsider", base32(row.grant)).code == 0
    for file, content in backup.items():
        file.write_bytes(content)
    assert STOP.message in cli.run("share", "index", "serve").err
    with closing(Register(cli.home.grants_db)) as register:
        assert not register.active(read_clock())
    write_mark(cli.home.mark_file, RestoreMark(1, "a" * 26, 0, stamped=True, restored=True))
    assert "restored from a backup" in cli.run("share", "index", "serve").err


def test_an_agent_neither_revokes_a_token_nor_accepts_a_cut_log(cli: Dialogue, grants: Register) -> None:
    cli.is_agent, cli.replies["share.remove.outsider"] = True, NotRunning("no node runs")
    assert cli.run("share", "remove", "--outsider", base32(grants.list()[0].grant)).code == 5
    assert cli.run("share", "audit", "--accept").code == 5
    assert grants.active(read_clock())


def test_all_links_of_a_project_end_only_after_a_yes(cli: Dialogue, grants: Register) -> None:
    def revoke(args: Any) -> Any:
        if args["grant"] == "p":
            raise Usage("there is no such grant")
        ended.append(args["grant"])
        raise STOP

    ended: list[str] = []
    grants.store_publication(Publication("p", "published", bytes(16), "relay"))
    cli.replies |= {"access.list": [LINK], "share.remove.outsider": revoke}
    for options in ((), ("--via", "relay")):
        assert cli.run("share", "remove", "--outsider", "p", *options, typed="\n").code == 5
    assert ended == []
    cli.run("share", "remove", "--outsider", "p", typed="y\n")
    assert ended == [LINK["grant"]]


def test_a_token_is_not_repeated_where_a_script_keeps_its_log(cli: Dialogue) -> None:
    token, page = "hmq_T0PSECRET", "https://docs.example.org/p/p"
    issued = LINK | {"token": token, "expires_at": "2030-01-01T00:00:00Z", "serve_at": page, "page": page}
    cli.replies["share.rotate"] = defaultdict(lambda: f"ask with {token}", issued | {"certificate": None})
    ran = cli.run("share", "rotate", "partner")
    assert (ran.out, "$TOKEN" in ran.err, token in ran.err) == (f"{token}\n", True, False)


def test_a_published_name_does_not_pass_to_another_repository(
    cli: Dialogue, grants: Register, repository: Path
) -> None:
    keep_source(cli.home, "p", Source("/another/p", "another"))
    grants.store_publication(Publication("p", "published", bytes(16), "relay"))
    with refused("other_repository"):
        build._admit(cli.console(), "p", repository, may_replace=True)
    assert len(grants.active(read_clock())) == 1


def test_a_failed_order_leads_to_a_self_signed_certificate_only_after_a_yes(cli: Dialogue) -> None:
    plan: Any = PLAN | {"keeps_self_signed": False, "authority": "https://ca.invalid/", "has_phones": False}
    with refused("declined"):
        offer_certificate(cli.console("y\n\n"), plan, PLAN["host"], stop)
    assert offer_certificate(cli.console("y\ny\n"), plan, PLAN["host"], stop) is False


@pytest.mark.skipif(not os.path.isdir("/proc/self/fd"), reason="needs the links in /proc")
def test_the_link_of_a_pipe_tells_whether_the_parent_reads_it_or_only_writes(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(os, "getppid", os.getpid)
    read_end, write_end = os.pipe()
    name = f"pipe:[{os.fstat(read_end).st_ino}]"
    with open(write_end, "wb"):
        with open(read_end, "rb"):
            assert name in outsider._read_by_parent()
        assert name not in outsider._read_by_parent()


@pytest.mark.parametrize("limit", [("--with", "ben"), ("--see", "status")], ids=["with", "see"])
def test_no_link_for_anybody_is_made_if_a_person_or_a_level_is_named(cli: Dialogue, limit: tuple[str, str]) -> None:
    cli.has_node, cli.replies["share.add.watch"] = True, STOP
    ran = cli.run("share", "add", "0a1b2c3d", "--watch", "1h", *limit)
    assert cli.sent("share.add.watch") == []
    assert (ran.code, "anybody who has the link can watch" in ran.err) == (2, True)
