"""``update`` between real nodes, one of which runs a real installation.

These are the tests of ``node.machines.update.sender``, ``node.machines.update.remote``,
``node.machines.update.receiver``, ``node.machines.update.stage``, ``node.machines.update.dependencies``,
``node.machines.update.trial`` and ``node.machines.update.swap``, which replace files and processes.
"""

from __future__ import annotations

import json
import os
import shutil
import signal
import subprocess
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor, wait
from functools import partial
from pathlib import Path

import pytest

from mesh.base.db import read_schema_version
from node import VERSION
from node.base.system.build import compare
from node.base.system.processes import parents, stat_fields
from node.base.system.wheel import build_wheel
from tests.effort import soak_only
from tests.process.nodes import PROGRAM, Node, open_network, repository, until
from tests.process.ssh_host import SshHost
from tests.released.installation import RELEASED, V0_1_0, Installation, chosen, version_of
from tests.released.updates import (
    BRIEF,
    MIGRATING,
    POINTS,
    WAIT_S,
    Pair,
    at_start,
    mortal,
    open_pair,
    pid_of,
    status,
    variant,
)
from tests.support.fakes.ports import free_port
from tests.support.fakes.service_managers import ServiceManagers

CRASHING = at_start('raise RuntimeError("on purpose")')
HANGING = at_start("__import__('time').sleep(3600)")
WAITING = "echo before; echo once >> {0}/starts; until [ -e {0}/go ]; do sleep 0.1; done; echo after"


def versions(node: Node) -> dict[str, int]:
    return {path.name: read_schema_version(path) for path in node.home.glob("*.db")}


def begin_task(pair: Pair, folder: Path) -> str:
    task = pair.laptop.ask("run", "mini", "--no-tree", "--detach", "--", "sh", "-c", WAITING.format(folder))["task"]
    until("the task runs", (folder / "starts").exists)
    return str(task)


def end_task(pair: Pair, folder: Path, task: str) -> None:
    (folder / "go").touch()
    pair.laptop.run("wait", task)
    assert (pair.laptop.run("logs", task).out, (folder / "starts").read_text()) == ("before\nafter\n", "once\n")


def test_a_version_that_crashes_is_taken_back_with_its_databases_and_a_sound_one_stays(tmp_path: Path) -> None:
    """A node in the foreground keeps its process, its options and its task through both. The node of a second home of
    the installation follows.
    """
    with open_pair(tmp_path, BRIEF) as pair:
        laptop, mini = pair.laptop, pair.mini
        task, build, formats = begin_task(pair, tmp_path), pair.build(), versions(mini)

        back = pair.offer(variant("7.0.0", MIGRATING, CRASHING))
        assert back["state"] == "taken_back"
        assert back["reason"].endswith("RuntimeError: on purpose; mesh.db, tasks.db went back too")
        assert (pair.build(), versions(mini), pair.leftovers()) == (build, formats, [])
        for node in (laptop, mini):
            assert any("was taken back" in warning for warning in status(node)["warnings"])

        twin = pair.network.node("twin")
        twin.program, twin.environ = mini.program, mini.environ | {"HOME": str(twin.user)}
        pair.network.pair(laptop, twin.up("--runs", "mine"))
        good = variant("7.0.0", MIGRATING)
        assert pair.offer(good)["state"] == "updated"
        now = status(mini)
        assert (now["node"]["version"], now["node"]["build"], now["update"]["state"], now["runs"]) == (
            "7.0.0",
            good.build,
            "updated",
            "mine",
        )
        assert mini.process is not None
        assert pid_of(mini) == mini.process.pid
        until(
            "the laptop knows the version", lambda: laptop.peer(mini)["version"] == f"hivemesh 7.0.0+{good.build[:8]}"
        )
        until("no warning is left", lambda: status(laptop)["warnings"] == status(mini)["warnings"] == [])
        assert [path.name for path in pair.root.parent.glob("hivemesh*") if path != pair.root] == [
            "hivemesh-7.0.0.dist-info"
        ]
        end_task(pair, tmp_path, task)

        # It may restart at any moment, and an offer does not wait for a machine that is away.
        assert until("twin answers", lambda: {pair.offer(good, to="twin")["state"]} - {"away"}) == {"same"}
        assert twin.process is not None
        now = status(twin)
        assert (now["node"]["build"], now["runs"], pid_of(twin)) == (good.build, "mine", twin.process.pid)


@pytest.fixture(scope="module")
def shared(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Pair]:
    """No update succeeds in its tests."""
    with open_pair(tmp_path_factory.mktemp("update"), BRIEF) as pair:
        (pair.mini.user / ".claude").mkdir()
        pair.mini.run("init", "--yes")
        yield pair


def test_only_a_person_on_the_machine_accepts_an_offer(tmp_path: Path) -> None:
    with open_pair(tmp_path, BRIEF, updates="ask") as pair:
        laptop, mini, before = pair.laptop, pair.mini, pair.build()
        mini.ask("config", "set", "sessions.answer_from", "laptop")
        offered = laptop.ask("machine", "update", "--all")
        item = offered["machines"][0]["item"]
        shown = mini.run("inbox", "show", item).out
        for part in ("laptop", offered["sha256"], offered["version"], f"{VERSION}+{before[:8]}", "without a sandbox"):
            assert part in shown
        until("the laptop lists it", lambda: laptop.ask("inbox"))
        assert "only on mini" in laptop.fault("allow", item, code=5)["message"]
        from_a_task = laptop.run("run", "mini", "--no-tree", "--", *mini.words("allow", item), code=5)
        assert "delegated task" in from_a_task.err
        mini.ask("deny", item)
        until(
            "the laptop has heard of it",
            lambda: '"declined"' in laptop.run("--json", "self", "events", "--since", "1h").out,
        )
        assert (pair.build(), list(mini.home.glob("update/offer*"))) == (before, [])

        replaced = pair.offer(variant("7.0.0"))["item"]
        item = laptop.ask("machine", "update", "mini")["machines"][0]["item"]
        assert mini.run("allow", replaced, code=None).code != 0
        mini.end()
        mini.up()
        until(
            "the offer is back after a restart",
            lambda: [one["id"][:12] for one in mini.ask("inbox")] == [item] and mini.sees(laptop),
        )
        mini.ask("allow", item)
        until(
            "the laptop has the report",
            lambda: '"update.done"' in laptop.run("--json", "self", "events", "--since", "1h").out,
            WAIT_S,
        )
        assert pair.build() == build_wheel().build != before
        assert laptop.run("machine", "update", "mini").out.endswith("mini has this version\n")


def test_refusals_say_why(shared: Pair) -> None:
    laptop, mini = shared.laptop, shared.mini
    assert "--older" in shared.offer(variant("0.1.9"))["reason"]
    mini.ask("config", "set", "updates", "off")
    assert "config set updates ask" in shared.offer(variant("8.0.0"))["reason"]
    mini.ask("config", "set", "updates", "mine")
    mode = shared.root.stat().st_mode
    os.chown(shared.root, 1, -1) if os.getuid() == 0 else shared.root.chmod(0o555)
    try:
        assert "read-only or another user's" in shared.offer(variant("8.0.0"))["reason"]
    finally:
        os.chown(shared.root, os.getuid(), -1)
        shared.root.chmod(mode)
    assert "runs from the checkout" in mini.ask("machine", "update", "laptop", code=5)["machines"][0]["reason"]
    assert laptop.fault("machine", "update", "laptop", code=2)["hint"].endswith(" update --all")
    laptop.fault("machine", "update", code=2)
    assert (
        "delegated task"
        in laptop.run("run", "mini", "--no-tree", "--", *mini.words("machine", "update", "--all"), code=5).err
    )
    tower = shared.network.node("tower").up()
    shared.network.pair(laptop, tower, "--for", "ben")
    assert "only its owner" in tower.fault("machine", "update", "mini", code=5)["message"]
    assert tower.ask("machine", "update", "--all")["machines"] == []
    tower.end()


def test_a_version_that_does_not_compile_never_stops_the_node(shared: Pair) -> None:
    boot = status(shared.mini)["node"]["boot"]
    failed = shared.offer(variant("8.0.0", {"node/hooks/program.py": lambda text: f"{text}\ndef (\n"}))
    assert (failed["state"], "does not compile" in failed["reason"]) == ("failed", True), failed
    assert (status(shared.mini)["node"]["boot"], shared.leftovers()) == (boot, [])
    assert "does not compile" in shared.mini.run("doctor", code=None).out.replace("\n", "")


def test_a_waiting_update_goes_on_with_the_right_and_stops_no_node_if_it_does_not_import(shared: Pair) -> None:
    mini, boot = shared.mini, status(shared.mini)["node"]["boot"]
    mini.ask("config", "set", "updates", "ask")
    broken = variant("8.0.0", {"node/hooks/program.py": lambda text: f"{text}\nimport missing_on_purpose\n"})
    assert shared.offer(broken)["state"] == "asked"
    mini.ask("config", "set", "updates", "mine")
    until("it was tried", lambda: "missing_on_purpose" in str(status(mini)) and not shared.leftovers(), WAIT_S)
    now = status(mini)
    assert (now["node"]["boot"], now["update"]["state"], mini.ask("inbox")) == (boot, "failed", [])
    assert "No module named 'missing_on_purpose'" in now["update"]["reason"]


def test_a_node_says_that_an_installer_has_replaced_its_files(shared: Pair) -> None:
    about = shared.root.parent / f"hivemesh-{VERSION}.dist-info"
    about.rename(about.with_name("aside"))
    try:
        assert "another version is installed now" in status(shared.mini)["warnings"][0]
        assert "restart the node there" in shared.offer(variant("8.0.0"))["reason"]
    finally:
        about.with_name("aside").rename(about)


def test_a_relay_takes_an_older_version_unless_its_databases_are_too_new_and_can_offer_none(tmp_path: Path) -> None:
    with open_pair(tmp_path, MIGRATING, BRIEF, role="relay") as pair:
        back = pair.offer(variant("0.1.9"), older=True)
        assert (back["state"], "mesh.db was written by a newer version" in back["reason"]) == ("taken_back", True), back
        assert pair.offer(variant("0.1.9", MIGRATING), older=True)["state"] == "updated"
        pair.laptop.run("config", "set", "updates", "mine")
        refused = Pair(pair.network, pair.mini, pair.laptop, pair.root).offer(variant("7.0.1"), to="laptop")
        assert (refused["state"], "role member" in refused["reason"]) == ("refused", True)


@pytest.fixture(scope="module")
def killed(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Pair]:
    """One task runs through all kills."""
    folder = tmp_path_factory.mktemp("killed")
    with open_pair(folder, *mortal()) as pair:
        task = begin_task(pair, folder)
        yield pair
        end_task(pair, folder, task)


@pytest.mark.parametrize("point", soak_only(*POINTS) or ["copying", "no-packages"])
def test_a_kill_at_any_point_leaves_one_whole_version(killed: Pair, point: str) -> None:
    """The next start is that of a service after a reboot: it knows nothing of the update."""
    mini, end, number = killed.mini, POINTS[point][2], list(POINTS).index(point)
    build, formats = killed.build(), versions(mini)
    scripts = [f"CREATE TABLE later{one} (x)" for one in range(number + 1)]
    migrating = dict.fromkeys(MIGRATING, lambda text: f"{text}\nSCHEMA = (*SCHEMA, *{scripts})\n")
    wheel = variant(f"7.0.{number}", *mortal(), migrating, CRASHING if point.startswith("restor") else {})
    (mini.user / point).touch()
    until("they are linked", lambda: killed.laptop.sees(mini))
    with ThreadPoolExecutor() as threads:
        offered = threads.submit(killed.offer, wheel)
        until("it is killed", lambda: not (mini.user / point).exists() or offered.done(), WAIT_S)
        assert mini.end(None) == -signal.SIGKILL
        mini.up("--runs", "mine")
        assert offered.result()["state"] == end
    assert killed.build() == (wheel.build if end == "updated" else build)
    assert (versions(mini) == formats) == (end != "updated")
    assert [name for name in killed.leftovers() if end != "updated" or ".version-" not in name] == []
    assert len(list(killed.root.parent.glob("hivemesh-*.dist-info"))) == 1


@pytest.mark.parametrize("number", [signal.SIGKILL, signal.SIGTERM], ids=["kill", "stop"])
def test_commands_wait_for_a_trial_and_hooks_do_not(shared: Pair, number: int) -> None:
    """A trial whose process ends leaves no hanging node behind."""
    with ThreadPoolExecutor() as threads:
        mini, build = shared.mini, shared.build()
        offered = threads.submit(shared.offer, variant("7.0.0", MIGRATING, HANGING))
        until("the new version has migrated", lambda: list(mini.home.glob("tasks.db.version-*")), WAIT_S)
        hanging = pid_of(mini)
        assert hook_verdict(mini) == "ask"
        waiting = mini.begin("--version")
        assert waiting.stderr is not None
        assert b"waiting for the result" in waiting.stderr.readline()
        mini.end(number)
        assert mini.finish(waiting).out == f"hivemesh {VERSION}\n"
        assert stat_fields(hanging or 0)[:1] in ([], [b"Z"])
        mini.up("--runs", "mine")
        assert (offered.result()["state"], shared.build(), shared.leftovers()) == ("taken_back", build, [])


def hook_verdict(node: Node) -> str:
    """Run the installed plugin's hook for a force push, as Claude Code does."""
    hooks = json.loads((node.user / ".claude/skills/hivemesh/hooks/hooks.json").read_text())["hooks"]
    call = {
        "session_id": "s",
        "hook_event_name": "PreToolUse",
        "cwd": "/",
        "tool_name": "Bash",
        "tool_input": {"command": "git push --force origin main"},
    }
    done = subprocess.run(
        hooks["PreToolUse"][0]["hooks"][0]["command"],
        shell=True,
        input=json.dumps(call),
        env=node.environ,
        capture_output=True,
        text=True,
        check=True,
    )
    return str(json.loads(done.stdout)["hookSpecificOutput"]["permissionDecision"]) if done.stdout else "none"


@pytest.mark.skipif(shutil.which("tmux") is None, reason="needs tmux")
def test_a_service_keeps_its_process_terminals_and_hooks(tmp_path: Path) -> None:
    with open_pair(tmp_path, BRIEF) as pair:
        mini, managers = pair.mini, ServiceManagers(tmp_path / "managers")
        (mini.user / ".claude").mkdir()
        mini.run("init", "--yes")
        for key, value in {
            "listen": f"127.0.0.1:{free_port()}",
            "discovery": "false",
            "api.listen": f"127.0.0.1:{free_port()}",
            "runs": "mine",
        }.items():
            mini.ask("config", "set", key, value)
        mini.end()
        mini.environ["PATH"] = managers.path
        mini.run("self", "service", "install")
        try:
            until("they are linked", lambda: pair.laptop.sees(mini))
            pid, task = pid_of(mini), begin_task(pair, tmp_path)
            terminal = mini.ask("terminal", "new")["terminal"]
            mini.run("terminal", "type", terminal, "kept=42", "--enter")
            token = (mini.home / "run/api.token").read_text()
            managers.calls()
            assert pair.offer(variant("7.0.0"))["state"] == "updated"
            assert (pid_of(mini), managers.calls(), hook_verdict(mini)) == (pid, [], "ask")
            assert (mini.home / "run/api.token").read_text() == token
            assert mini.ask("self", "service", "status")["pid"] == pid
            mini.run("terminal", "type", terminal, "echo is$kept", "--enter")
            until("the same shell answers", lambda: "is42" in mini.run("terminal", "screen", terminal).out)
            end_task(pair, tmp_path, task)
            until(
                "its executor is no zombie",
                lambda: (
                    not [
                        child
                        for child, parent in parents().items()
                        if parent == pid and stat_fields(child)[:1] == [b"Z"]
                    ]
                ),
            )
        finally:
            mini.run("down", "--terminals", "--yes", code=None)
            subprocess.run(
                ["tmux", "-S", str(mini.home / "run/tmux.sock"), "kill-server"], capture_output=True, check=False
            )


@pytest.mark.parametrize("wheel", RELEASED, ids=version_of)
def test_the_version_is_later_than_every_released_one(wheel: Path) -> None:
    """With a released number, ``doctor`` takes the checkout for that release, and the release replaces it without
    ``--older``.
    """
    assert compare(VERSION, version_of(wheel)) == "newer"


@pytest.mark.parametrize("wheel", chosen(*RELEASED[1:]), ids=lambda wheel: wheel.parent.name)
def test_a_released_version_is_updated_over_the_link(tmp_path: Path, wheel: Path) -> None:
    """The released code checks, tries and installs the checkout's wheel; its tasks and its rules last through that."""
    with open_network(tmp_path) as network, ThreadPoolExecutor() as threads:
        installed = Installation(tmp_path / "installed", wheel)
        mini = installed.given_to(network.node("mini"))
        mini.settings = f'updates = "mine"\n{mini.settings}'
        laptop = network.node("laptop")
        environ = dict(laptop.environ)
        network.pair(installed.given_to(laptop).up(), mini.up("--runs", "mine"))
        (mini.user / ".claude").mkdir()
        mini.run("init", "--yes")
        mini.run("rule", "add", 'deny command="git push --force*"')
        pair = Pair(network, laptop, mini, installed.packages / "hivemesh")
        packages = installed.packages / "hivemesh/packages"
        task, verdicts, shop = begin_task(pair, tmp_path), [], repository(laptop)
        script = f"touch {tmp_path}/begun; until [ -e {tmp_path}/end ]; do sleep 0.1; done; echo done; echo new > made"
        meanwhile = laptop.ask("run", "mini", "--detach", "--", "sh", "-c", script, cwd=shop)["task"]
        until("it runs", (tmp_path / "begun").exists)
        try:
            laptop.end()
            (tmp_path / "end").touch()
            until("the old machine has finished it", lambda: mini.ask("task", "show", meanwhile)["state"] == "done")
            laptop.program, laptop.environ = PROGRAM, environ
            until("they are linked", partial(laptop.up().sees, mini))
            laptop.let_receive(mini)
            queued = laptop.ask("run", "mini", "--no-tree", "--detach", "--", "echo", "late")["task"]
            update = threads.submit(laptop.run, "--json", "machine", "update", "mini", timeout_s=WAIT_S)
            while wait([update], timeout=0.5).not_done:
                before, verdict = packages.stat().st_ino, hook_verdict(mini)
                # The released hook fails or asks if the released updater exchanges its modules while it loads them.
                verdicts += [verdict] if verdict == "allow" or packages.stat().st_ino == before else []
            assert {*verdicts} == {hook_verdict(mini)} == {"deny"}
            end_task(pair, tmp_path, task)
        finally:
            (tmp_path / "go").touch()
            (tmp_path / "end").touch()
        laptop.run("wait", queued)
        laptop.run("wait", meanwhile)
        laptop.run("apply", meanwhile, cwd=shop)
        assert (laptop.run("logs", meanwhile).out, (shop / "made").read_text()) == ("done\n", "new\n")
        (updated,) = json.loads(update.result().out)["machines"]
        assert (updated["from"].partition("+")[0], updated["state"]) == (version_of(wheel), "updated")
        now = until("mini answers", lambda: status(mini))
        assert (now["node"]["version"], now["node"]["build"], now["update"]["state"]) == (
            VERSION,
            build_wheel().build,
            "updated",
        )


def test_the_first_release_is_told_apart_and_updated_over_ssh(tmp_path: Path) -> None:
    with open_network(tmp_path) as network:
        laptop = network.node("laptop").up()
        installed = Installation(tmp_path / "installed", V0_1_0)
        network.pair(laptop, installed.given_to(network.node("old")).up())
        assert " update --ssh USER@old\n" in laptop.run("machine", "update", "--all", code=5).out
        host = SshHost(laptop, tmp_path / "mini")
        try:
            assert "invite --ssh mini" in laptop.fault("machine", "update", "--ssh", "mini", code=2)["hint"]
            host.command.parent.mkdir(parents=True, exist_ok=True)
            host.command.symlink_to(installed.program)
            assert host.run("up", "-d").returncode == 0
            updated = laptop.run("--json", "machine", "update", "--ssh", "mini", timeout_s=WAIT_S)
            assert json.loads(updated.out)["installed"]
            assert json.loads(host.run("--json", "status").stdout)["node"]["version"] == VERSION
        finally:
            host.close()
