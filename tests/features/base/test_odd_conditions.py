"""Nodes with a home behind a link, with hostile texts, with replaced files, and with a bug in one part."""

from __future__ import annotations

from pathlib import Path

import pytest

from node.jobs import feature as jobs
from node.terminals.host.host import TerminalHost
from tests.features.fleet import open_fleet, open_network
from tests.features.jobs.test_job_service import reaches, start, step
from tests.process.nodes import git, repository, until
from tests.process.terminals import needs_tmux, new

HOSTILE = "a\x1b[31mb\u202ec"


def test_behind_a_link_a_result_is_applied_and_undone_and_its_tree_is_deleted(tmp_path: Path) -> None:
    with open_network(tmp_path) as network:
        laptop, mini = nodes = network.node("laptop"), network.node("mini")
        for node in nodes:
            (real := tmp_path / f"{node.name}-disk").mkdir(0o700)
            (real / "config.toml").write_text(f'name = "{node.name}"\n{node.settings}')
            node.home.symlink_to(real)
            node.up("--runs", "mine")
        network.pair(laptop, mini)
        top = repository(laptop)
        laptop.run("run", "mini", "--", "touch", "new", cwd=top)
        task = laptop.ask("task", "list")[0]["task"]
        for options in ((), ("--undo",), ()):
            laptop.run("apply", task, *options, cwd=top)
            assert (top / "new").exists() == (not options)
        until("the tree is deleted", lambda: not list(mini.home.glob("tasks/*/tree")))
        for node in nodes:
            assert "could not be deleted" not in (node.home / "log/node.log").read_text()


def test_no_list_and_no_error_shows_control_characters(tmp_path: Path) -> None:
    with open_fleet(tmp_path, 2) as fleet:
        laptop, _ = fleet.nodes
        shop = repository(laptop)
        git(laptop, shop, "commit", "--allow-empty", "-qm", HOSTILE)
        task = laptop.ask("run", "mini", "--detach", "--", "true", HOSTILE, cwd=shop)["task"]
        laptop.ask("wait", task)
        lines = [
            ("lesson", "add", f"Use {HOSTILE} here"),
            ("fleet", "hold", "--reason", HOSTILE),
            ("task", "show", task),
            *(line.split() for line in ("task list --all", "lesson list", "fleet holds", "fleet report", "status")),
            *((*line.split(), HOSTILE) for line in ("show", "allow", "apply", "undo", "config get", "rule add")),
            *((*line.split(), HOSTILE) for line in ("machine show", "job show", "lesson show", "share show")),
        ]
        said = {" ".join(line): "".join(laptop.run(*line, code=None, cwd=shop)[1:]) for line in lines}
        assert "[31mb" in said["task list --all"]
        assert [line for line, text in said.items() if "\x1b" in text or "\u202e" in text] == []


def test_a_step_waits_for_a_restart_after_the_files_were_replaced(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    with open_fleet(tmp_path, 1) as fleet:
        [laptop] = fleet.nodes
        with monkeypatch.context() as patch:
            patch.setattr(jobs, "is_replaced", lambda: True)
            job = start(laptop, repository(laptop), step("one", "echo 1 > one.txt", on="laptop"))
            until("the step waits", lambda: "must be restarted" in laptop.run("job", "show", job).out)
            laptop.end()
        laptop.up("--runs", "mine")
        reaches(laptop, job, "ready")


@needs_tmux
@pytest.mark.parametrize("broken", ["_prepare", "_launch"])
def test_an_unforeseen_error_in_opening_a_terminal_fails_only_that_terminal(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, bugs: list[object], broken: str
) -> None:
    def fail(*_: object) -> None:
        raise NameError("a secret")

    with open_fleet(tmp_path, 1) as fleet:
        [laptop] = fleet.nodes
        with monkeypatch.context() as patch:
            patch.setattr(TerminalHost, broken, fail)
            said = laptop.run("terminal", "new", "--name", "one", code=1).err
        assert "NameError" in said
        assert "secret" not in said
        assert "NameError" in "".join(laptop.ask("status")["warnings"])
        assert new(laptop, "--name", "one")
        laptop.end()
        assert fleet.network.tracebacks(), "the log has it for a bug report"
        for log in laptop.home.glob("log/*"):
            log.unlink()
    assert len(bugs) == 1
    bugs.clear()
