"""``self disk`` and the disk budget, on two machines."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from node.cli.console import Console
from node.undo.store import list_copies
from tests.features.fleet import open_fleet, open_network
from tests.process.coordination import Fleet
from tests.process.nodes import Node, git, repository, until
from tests.support.fakes.destroyed import shell
from tests.support.fakes.ref_stores import store_of
from tests.support.fakes.watched import Watched

BUILD = ("--", "sh", "-c", "mkdir -p dist; seq 400000 > dist/app")


@pytest.fixture(scope="module")
def fleet(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Fleet]:
    with open_fleet(tmp_path_factory.mktemp("space"), 2) as fleet:
        yield fleet


def project(laptop: Node, name: str) -> Path:
    top = repository(laptop, name)
    (top / ".gitignore").write_text("dist/\n*.db\n.env\n")
    git(laptop, top, "add", "-A")
    git(laptop, top, "commit", "-qm", "ignore")
    laptop.run("task", "files", "--ignored", "no", cwd=top)
    return top


def stored(laptop: Node, machine: str, name: str) -> dict[str, Any]:
    [answer] = laptop.ask("self", "disk", machine)["machines"]
    return {row["kind"]: row for row in answer["stored"] if row["project"] == name}


def workspaces(mini: Node, name: str) -> list[Path]:
    # A workspace can be deleted between the listing and the reading.
    folders = mini.home.glob("repos/*/*.ws")
    return [folder for folder in folders if f'"{name}"' in shell(mini.home, f"cat {folder}/state || true")]


def test_clean_builds_leave_one_copy_which_only_a_permitted_person_frees(fleet: Fleet) -> None:
    laptop, mini = fleet.nodes
    top = project(laptop, "built")
    for _ in range(3):
        laptop.run("run", "mini", "--fresh", *BUILD, cwd=top)
    until("it is put back", lambda: "workspaces" in stored(laptop, "mini", "built"))
    rows = stored(laptop, "mini", "built")
    assert (rows["output"]["count"], rows["output"]["bytes"] // 10**6, "repositories" in rows) == (1, 2, True)
    [figures] = mini.ask("self", "disk", "mini")["machines"]
    used_bytes = int(shell(mini.home, "du -sB1 --exclude=reserve").split()[0])  # The reserve is room kept free.
    assert figures["used_bytes"] == pytest.approx(used_bytes, rel=0.1)
    assert "saved from workspaces" in laptop.run("self", "disk").out
    is_disk_short = figures["limit_bytes"] < figures["budget_bytes"]  # That depends on the machine of the test.
    assert ("that the disk has room for" if is_disk_short else "of a budget of") in mini.run("status").out

    free = ("self", "disk", "mini", "--free", "output", "--project", "built")
    mini.ask("config", "set", "terminals.allow", "ask")
    assert "machine trust --terminals mine" in laptop.fault(*free, "--yes", code=5)["message"]
    mini.ask("config", "set", "terminals.allow", "mine")
    assert "may exist nowhere else" in laptop.fault(*free, code=5)["message"]
    for wrong in ("all", "cache", ""):
        assert "one of: caches" in laptop.fault("self", "disk", "--free", wrong, code=2)["hint"]
    laptop.run(*free, "--dry-run", "--yes")
    assert "output" in stored(laptop, "mini", "built")
    assert "freed 2.7MB" in laptop.run(*free, "--yes").out
    assert list_copies(str(mini.home / "undo")) == []
    last = laptop.run("self", "disk", "--deleted").out.splitlines()[-1]
    assert last.split()[2:] == ["by", "you", "built", "2.7MB", "dist/app"]


def test_each_task_gets_its_own_version_until_a_short_disk_takes_it_and_its_owner_is_told(
    fleet: Fleet, monkeypatch
) -> None:
    laptop, mini = fleet.nodes
    top, tasks, said = project(laptop, "trained"), [], []
    for text in "1223":
        script = f"echo begun >&2; mkdir dist; seq {text} 400000 > dist/model.pt; echo same > dist/words; kill -9 $$"
        said.append(laptop.run("run", "mini", "--warm", "--", "sh", "-c", script, cwd=top, code=137).err)
        tasks.append(laptop.ask("task", "list")[0]["task"][:12])
    assert ["an earlier run's version stays" in text for text in said] == [False, True, False, True]
    assert said[1].index("to put it back, there") < said[1].index("an earlier run's version")
    assert ["starts without dist/" in text.partition("begun")[0] for text in said] == [False, True, True, True]
    mini.run("self", "disk", "--free", "caches", "--yes", code=None)
    for task, text in zip(tasks, "1223", strict=True):
        laptop.run("apply", task, "--artifact", "dist", cwd=top)
        assert (top / "dist/model.pt").read_text()[0] == text

    with monkeypatch.context() as patch:
        patch.setattr("node.tasks.space.keeper.room_for", lambda *sizes: 0)
        mini.ask("config", "set", "tasks.keep_d", "8", "--yes")  # A changed limit starts a check.
        until("the tasks know", lambda: all(laptop.ask("task", "show", task)["output_deleted"] for task in tasks[:3]))
    mini.ask("config", "unset", "tasks.keep_d")
    assert laptop.ask("task", "show", tasks[3])["output_deleted"] is None
    until("status says so", lambda: "mini deleted saved output" in str(laptop.ask("status")["warnings"]))
    for task in tasks[:3]:
        assert "deleted for space" in laptop.fault("apply", task, "--artifact", "dist", cwd=top, code=5)["message"]
    laptop.run("apply", tasks[0], "--artifact", "dist/words", cwd=top)

    mini.run("undo", laptop.ask("task", "show", tasks[3])["output_set_aside"][0]["id"])
    resumed = laptop.run("run", "mini", "--warm", "--", "head", "-c1", "dist/model.pt", cwd=top)
    assert (resumed.out, "starts without" in resumed.err) == ("3", False)
    laptop.run("self", "disk", "--deleted")
    assert "deleted" not in str(laptop.ask("status")["warnings"])


def test_artifacts_are_only_copies_after_the_changes_were_applied(fleet: Fleet) -> None:
    laptop, _ = fleet.nodes
    top = project(laptop, "fetched")
    laptop.run("run", "mini", "--yes", "--artifact", "dist", *BUILD[:-1], f"{BUILD[-1]}; date > metrics", cwd=top)
    task = laptop.ask("task", "list")[0]["task"]
    laptop.run("apply", task, cwd=top)
    assert stored(laptop, "laptop", "fetched")["tasks"]["only_copies"] == 1
    laptop.run("self", "disk", "--free", task, "--yes")
    assert "it was deleted by you" in laptop.fault("apply", task, "--artifact", "dist", cwd=top, code=2)["message"]


def test_a_limit_asks_before_it_deletes_only_copies(fleet: Fleet, monkeypatch) -> None:
    laptop, mini = fleet.nodes
    mini.run("self", "disk", "--free", "workspaces", "--yes", code=None)
    mini.run("self", "disk", "--free", "output,tasks", "--yes", code=None)
    laptop.run("run", "mini", "--warm", *BUILD, cwd=project(laptop, "asked"))
    until("it is put back", lambda: workspaces(mini, "asked"))
    asked: list[str] = []
    monkeypatch.setattr(Console, "may_ask", lambda _: True)
    monkeypatch.setattr(Console, "ask", lambda _, question: asked.append(question))
    mini.run("config", "set", "disk.bytes_max", "50GB")
    mini.run("config", "set", "disk.bytes_max", "50", code=5)
    assert mini.ask("config", "get", "disk.bytes_max")["value"] == 50 * 10**9
    mini.run("config", "unset", "disk.bytes_max")
    [question] = asked
    assert question.startswith("A limit of 50B deletes 1 copy (2.7MB)")


def test_a_limit_also_needs_a_yes_while_the_node_is_down(tmp_path: Path) -> None:
    with open_network(tmp_path) as network:
        laptop = network.node("laptop").up()
        top = project(laptop, "down")
        laptop.end()
        shell(top, "seq 99999 > plan.md")
        Watched(laptop.home, top).run("rm plan.md")
        laptop.run("config", "set", "disk.bytes_max", "5GB")
        assert "add --yes" in laptop.run("config", "set", "disk.bytes_max", "50", code=5).err
        laptop.run("config", "set", "disk.bytes_max", "50", "--yes")
        laptop.run("config", "set", "tasks.keep_d", "1")  # It deletes no artifact.


def test_a_lowered_budget_frees_caches_at_once_and_doctor_names_a_fix_that_works(fleet: Fleet) -> None:
    laptop, mini = fleet.nodes
    top = project(laptop, "lowered")
    laptop.run("run", "mini", "--warm", "--", "sh", "-c", "mkdir dist; seq 3000000 > dist/model.pt", cwd=top)
    until("it is put back", lambda: workspaces(mini, "lowered"))
    assert mini.ask("config", "set", "disk.bytes_max", "15MB", "--yes")["applied"]
    until(
        "status warns", lambda: any("more than its budget of 15MB" in line for line in mini.ask("status")["warnings"])
    )
    until("no cache is left", lambda: not list(mini.home.glob("repos/*/*.[wg]*")))
    [check] = [row for row in mini.ask("doctor", code=None) if row["check"] == "budget"]
    assert check["mend"].endswith("self disk --free output")
    assert any("hivemesh undo u" in line for line in mini.ask("status")["warnings"])
    mini.run("self", "disk", "--free", "output", "--yes")
    assert "saved for undo" not in laptop.run("run", "mini", "--warm", "--", "true", cwd=top).err
    assert not any("budget" in line or "hivemesh undo" in line for line in mini.ask("status")["warnings"])
    mini.ask("config", "set", "disk.bytes_max", "0", "--yes")


def test_an_agents_workspace_ends_with_its_session_and_the_agent_deletes_nothing(fleet: Fleet) -> None:
    laptop, mini = fleet.nodes
    top = project(laptop, "agents")
    laptop.run("run", "mini", "--warm", *BUILD, cwd=top)
    mini.ask("config", "add", "policy", "allow role=member project=agents")
    session = fleet.session(laptop, top)
    for words in (("--free", "caches"), ("--delete-file", "a.txt")):
        assert session.fault("self", "disk", *words, "--yes", code=5)["reason"] == "agent_caller"
        line = " ".join(("hivemesh self disk mini", *words))
        answer = session.hook("PreToolUse", tool_name="Bash", tool_input={"command": line}, tool_use_id="1")
        assert answer["hookSpecificOutput"]["permissionDecision"] == "deny"
    assert {row["project"] for machine in session.ask("self", "disk")["machines"] for row in machine["stored"]} == {
        None
    }
    other = fleet.session(laptop, top)
    for agent, end in ((session, session.clear), (other, other.kill)):
        agent.run("run", "mini", "--warm", *BUILD)
        until("it has its own", lambda: len(workspaces(mini, "agents")) == 2)
        end()
        until("that is given up", lambda: len(workspaces(mini, "agents")) == 1)
    until("both outputs are saved", lambda: stored(laptop, "mini", "agents").get("output", {}).get("count") == 2)
    assert stored(laptop, "mini", "agents")["output"]["bytes"] < 3_000_000
    assert laptop.ask("run", "mini", "--warm", "--", "true", cwd=top)["workspace"] == "warm"


def test_a_file_is_deleted_from_all_clones_and_from_no_other_repository(fleet: Fleet) -> None:
    laptop, mini = fleet.nodes
    mini.ask("config", "set", "terminals.allow", "mine")
    origins = {"a/app": "a", "second": "a", "b/app": "b", "gone/app": "a"}
    for node in fleet.nodes:
        for name, origin in origins.items():
            (top := node.user / name).mkdir(parents=True)
            shell(top, f"git init -q; git remote add origin git@example.invalid:{origin}; echo .env >.gitignore")
            shell(top, f"git add .; git commit -qm {origin}; echo TOKEN={name} >.env")
            Watched(node.home, top).run("rm .env")
        shell(node.user, "rm -rf gone; touch second/.env")
    for name in ("a/app", "b/app"):
        laptop.run("run", "mini", "--warm", "--", "sh", "-c", "echo output >.env", cwd=laptop.user / name)
    until("they are put back", lambda: len(workspaces(mini, "app")) == 2)
    said = laptop.run("self", "disk", "--delete-file", ".env", "--yes", cwd=laptop.user / "a/app").out
    for node in fleet.nodes:
        assert shell(node.home, "grep -rho 'TOKEN=.*' undo | sort -u").split() == ["TOKEN=b/app", "TOKEN=gone/app"]
        assert f"saved from {node.user}/second" in said
        assert f"the file {node.user}/second/.env itself" in said
        assert f"--delete-file {node.user}/gone/app/.env" in said
    assert ("b/app" in said, "--project app" in said, "another repository's only copy" in said) == (False, False, True)
    mini.run("self", "disk", "mini", "--delete-file", f"{mini.user}/gone/app/.env", "--yes")
    assert shell(mini.home, "grep -rho 'TOKEN=.*' undo | sort -u") == "TOKEN=b/app\n"
    assert len(list(mini.home.glob("undo/*-moved/files/.env"))) == 2


def test_a_secret_is_deleted_everywhere_and_what_remains_is_named(fleet: Fleet) -> None:
    laptop, mini = fleet.nodes
    top = project(laptop, "leaky")
    (top / "key.txt").write_text("hunter2-hunter2\n")
    ref = "refs/hivemesh/" + laptop.ask("run", "mini", "--warm", "--yes", "--", "touch", "made", cwd=top)["task"]
    Watched(laptop.home, top).run("rm key.txt")
    until("it is put back", lambda: workspaces(mini, "leaky"))
    assert stored(laptop, "laptop", "leaky")["refs"]["names"] == [ref]
    mini.ask("config", "set", "terminals.allow", "ask")
    assert "on mini: mini lets no other" in laptop.run("self", "disk", "--delete-file", "key.txt", "--yes", cwd=top).out
    assert workspaces(mini, "leaky")
    mini.ask("config", "set", "terminals.allow", "mine")
    said = laptop.run("self", "disk", "--delete-file", "key.txt", "--yes", cwd=top).out
    assert f"git -C {store_of(laptop.home, top)} update-ref -d {ref}" in said
    assert "self disk laptop --free results --project leaky" in said
    for node in fleet.nodes:
        assert shell(node.home, "grep -rl hunter2 undo repos || true") == ""
    assert "repositories" not in stored(laptop, "mini", "leaky")
    assert "still need them" in laptop.run("self", "disk", "--free", "refs", "--yes", cwd=top).out
    laptop.run("self", "disk", "laptop", "--free", "results", "--project", "leaky", "--yes")
    laptop.run("self", "disk", "--free", "refs", "--project", "leaky", "--yes", cwd=top)
    assert not store_of(laptop.home, top).exists()
    assert ref in laptop.run("self", "disk", "--deleted").out
