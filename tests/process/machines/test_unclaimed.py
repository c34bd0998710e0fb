"""Work whose requester is gone can be fetched on its worker."""

from __future__ import annotations

import shutil
from pathlib import Path

from tests.process.nodes import git, repository, until
from tests.process.terminals import ask, enter, needs_tmux, open_terminal_network, wait_for
from tests.support.fakes.trees import write


@needs_tmux
def test_a_worker_that_left_gives_out_commits_artifacts_and_a_sandboxed_copy(tmp_path: Path) -> None:
    with open_terminal_network(tmp_path) as network:
        laptop, mini = network.node("laptop").up(), network.node("mini")
        mini.settings = ""
        network.pair(laptop, mini.up("--runs", "mine"))
        mini.run("machine", "trust", "--terminals", "mine")
        shop = repository(laptop)
        (shop / ".gitignore").write_text("out/\nckpt/\n")
        terminal = laptop.ask("terminal", "new", "mini", cwd=shop)["terminal"]
        laptop.run("diff", terminal, cwd=shop, code=2)
        enter(mini, terminal, "echo typed > a.txt; echo $((6 * 7))=")
        wait_for(mini, terminal, "42=")
        laptop.run("run", "mini", "--", "sh", "-c", "echo sent > b.txt", cwd=shop)
        delivered = laptop.ask("task", "list")[0]["task"]
        script = (
            "touch waits; while [ -e waits ]; do sleep 0.1; done; mkdir out ckpt; echo two | tee a.txt out/b ckpt/c; "
            "git -c user.name=a -c user.email=a@b commit -qam second"
        )
        task = laptop.ask("run", "mini", "--detach", "--artifact", "out", "--", "sh", "-c", script, cwd=shop)["task"]
        [gate] = until("it runs", lambda: list(mini.home.glob("tasks/*/tree/waits")))
        assert mini.ask("task", "list", "--unclaimed")["tasks"] == []
        mini.end()
        assert "no changes" not in laptop.run("diff", terminal, cwd=shop, code=4).err
        laptop.end()
        mini.up()
        gate.unlink()
        until("it has ended", lambda: ask(mini, "task", task=task)["state"] == "done")
        for name in (task, terminal):
            assert f"apply {name[:12]} --into" in mini.run("diff", name, code=2).err
            assert f"apply {name[:12]} --into" in mini.run("apply", name, code=2).err

        mini.run("machine", "leave", "--yes")
        assert [row["task"] for row in mini.ask("task", "list", "--unclaimed")["tasks"]] == [task, terminal, delivered]
        mini.run("apply", delivered, "--into", "delivered")
        assert (mini.user / "delivered/b.txt").read_text() == "sent\n"
        [folder] = mini.home.glob(f"tasks/{delivered[:12]}*")
        (folder / "result").write_bytes(b"")  # As a full disk leaves it, beside its tree.
        write(folder / "tree", {"b.txt": "not collected\n"})
        mini.run("apply", delivered, "--into", "uncollected")
        assert (mini.user / "uncollected/b.txt").read_text() == "not collected\n"
        assert mini.fault("apply", task, "--into", "run", code=5, CLAUDECODE="1")["reason"] == "agent_caller"
        mini.run("apply", task, "--into", "run")
        mini.run("apply", terminal, "--into", "run", code=2)
        mini.run("apply", terminal, "--into", "copy")
        mini.end()
        [mirror] = mini.home.glob("*/*/*.git")
        shutil.rmtree(mirror)
        assert {(mini.user / "run" / name).read_text() for name in ("a.txt", "out/b", "ckpt/c")} == {"two\n"}
        assert "second" in git(mini, mini.user / "run", "log", "-p")
        assert "+typed" in git(mini, mini.user / "copy", "diff", "sent", "result")
