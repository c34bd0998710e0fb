"""What holds for the record, the hook and the plugin of every agent's folder.

``tests/support/vectors/hooks/NAME.json`` has the agent's inputs: ``calls``, each with the conditions of a line that
must deny it and added to ``common``, and other ``events`` with fields of their reports. The first call runs ``make
deploy``.
"""

from __future__ import annotations

import json
import os
import re
import subprocess
import sys
from pathlib import Path

import pytest

from node.base.agents.registry import NAMES, get_agent, hook_of, names_with
from node.base.home.paths import find_home
from node.base.operations.caller import read_chain
from node.hooks.command import HOOK_FAILED, SCRIPT, hook_argv
from node.hooks.gate.check import check_call
from node.hooks.gate.compiled import compile_rules, write_compiled
from node.hooks.gate.pauses import EVERY_SESSION, PAUSES
from node.hooks.plugins.broken_hooks import check_reach
from node.hooks.plugins.install import find_plugins
from node.hooks.plugins.verify import check_files, probe_hook, refusal_in
from node.hooks.report import report_fields
from node.limits.pauses import store_brakes

ROOT = Path(__file__).parents[4]


class Site:
    """A user's folder with a project, and one agent's installed plugin."""

    def __init__(self, user: Path, name: str) -> None:
        self.name, self.user, self.project = name, user, user / "shop"
        (self.project / "vault").mkdir(parents=True)
        (self.project / "vault/key.txt").write_text("a\n")
        (folder := user / get_agent(name).folder).mkdir(parents=True)
        self.environ = {"HOME": str(user), "PATH": os.defpath, "XDG_CONFIG_HOME": ""}
        self.home = find_home(str(user.parent / "node"), {})
        self.before = set(user.rglob("*"))
        (self.plugin,) = find_plugins(self.home, {name: [folder]}, self.environ)
        self.plugin.install(1)
        self.rules()
        self.hooks_file = self.plugin.installed_path(self.plugin.part.hooks_file)
        text = (ROOT / f"tests/support/vectors/hooks/{name}.json").read_text()
        self.recorded = json.loads(text.replace("@PROJECT@", str(self.project)).replace("@HOME@", str(user)))
        self.calls = [json.dumps(self.recorded["common"] | one["input"]) for one in self.recorded["calls"]]

    def rules(self, *lines: str) -> None:
        write_compiled(self.home.gate_dir, lines, durable=False)

    def run(self, words: list[str], given: str) -> subprocess.CompletedProcess[bytes]:
        return subprocess.run(words, input=given.encode(), env=self.environ, capture_output=True, check=False)

    def refusal(self, given: str) -> str:
        command = self.plugin.part.installed_command(self.hooks_file.read_bytes())
        return refusal_in(self.name, self.run(["/bin/sh", "-c", command], given).stdout)


@pytest.fixture(params=names_with("hook"))
def site(request: pytest.FixtureRequest, tmp_path: Path) -> Site:
    return Site(tmp_path.resolve() / "it's me", request.param)


def test_every_folder_is_listed():
    folders = {path.parent.name for path in ROOT.glob("node/base/agents/*/__init__.py")}
    assert folders - {"parts"} == set(NAMES)


@pytest.mark.parametrize("name", NAMES)
def test_the_record_is_complete_and_the_agent_is_no_person(name: str):
    agent = get_agent(name)
    assert agent.name == name
    assert re.fullmatch("[a-z]{1,16}", name)
    with subprocess.Popen(["cat"], stdin=subprocess.PIPE, stdout=subprocess.PIPE, env={agent.marks[0]: "1"}) as command:
        os.write(command.stdin.fileno(), b"a")
        command.stdout.read(1)
        assert read_chain(command.pid)[0].marked
    assert agent.has("hook") == agent.has("plugin")
    if agent.hook:
        assert agent.program == name
        assert all((agent.folder, agent.install, agent.tested, agent.secret_files))
        assert agent.hook.can("PreToolUse", "deny")
        assert agent.hook.acts.keys() <= set(agent.hook.events)
        assert bool(agent.hook.answers) == ("PermissionRequest" in agent.hook.events)


def test_a_rule_denies_each_call_in_the_agents_own_words(site: Site):
    assert site.refusal(site.calls[0]) == ""
    for one, call in zip(site.recorded["calls"], site.calls, strict=True):
        site.rules(f'deny {one["deny"]} say="Not this."')
        assert re.match("HiveMesh denied.*Not this", site.refusal(call)), one


def test_a_question_and_an_unreadable_call_stop_the_call(site: Site):
    site.rules('ask command="make deploy"')
    assert "HiveMesh asks" in site.refusal(site.calls[0])
    assert "could not check" in site.refusal(site.calls[0][:-9])


@pytest.mark.parametrize("shell", ["/bin/sh", "bash"])
def test_a_hook_that_fails_denies_unless_hivemesh_or_its_python_is_gone(site: Site, shell: str):
    script, python = site.user.parent / "start.py", site.user.parent / "python"
    command = site.plugin.part.installed_command(site.hooks_file.read_bytes())
    command = command.replace(SCRIPT, str(script)).replace(sys.executable, str(python))

    def run() -> tuple[int, str]:
        done = site.run([shell, "-c", command], site.calls[0])
        return done.returncode, refusal_in(site.name, done.stdout) or done.stdout.decode()

    python.symlink_to(sys.executable)
    assert run() == (0, "")
    script.write_text("import gone")
    assert run() == (0, HOOK_FAILED)
    python.unlink()
    assert run() == (0, "")
    python.write_text("#!/bin/sh\necho 'No module named encodings' >&2; exit 1")
    python.chmod(0o700)
    assert run() == (0, "")


def test_a_change_of_any_file_of_the_plugin_is_noticed(site: Site):
    if site.plugin.part.trust:
        with site.plugin.settings_file.open("a") as file:
            file.write('[hooks.state."hivemesh@hivemesh:a"]\ntrusted_hash = "x"\n')
    roots = [site.plugin.folder / root for root in site.plugin.part.roots]
    files = [path for root in roots for path in (root, *root.rglob("*")) if path.is_file()]
    for path in (path for path in files if path.parent.name != "machines"):
        written = path.read_bytes()
        path.write_bytes(written + b" ")
        assert f"{path} was deleted or changed" in check_reach(site.plugin).found
        path.write_bytes(written)
    assert check_reach(site.plugin) is None


def test_a_pause_denies_every_call_but_the_way_out_and_names_the_way_on(site: Site):
    store_brakes(site.home.gate_dir, PAUSES, {EVERY_SESSION: {"hold": {"reason": "", "stop": False}}})
    assert "hivemesh session resume" in site.refusal(site.calls[0])
    if way_out := hook_of(site.name).way_out:
        call = json.loads(site.calls[0])
        field = "tool_name" if "tool_name" in call else "toolName"
        assert site.refusal(json.dumps(call | {field: way_out})) == ""
        site.rules(f"deny tool={way_out}")
        assert "HiveMesh denied" in site.refusal(json.dumps(call | {field: way_out}))
    assert bool(way_out) == (get_agent(site.name).pause_ends_turn != "hook")


def test_events_are_reported_in_the_inner_words(site: Site):
    for one in site.recorded["events"]:
        report = report_fields(hook_of(site.name).read(one["event"], one["input"]))
        assert {name: report[name] for name in one["report"]} == one["report"]


def test_the_hook_loads_nothing_slow_and_no_other_agent(site: Site):
    python, *words = hook_argv(site.home, site.name, "PreToolUse")
    site.rules("deny tool=Bash")
    listed = site.run([python, "-X", "importtime", *words], site.calls[0]).stderr.decode()
    modules = {line.split()[-1] for line in listed.splitlines()}
    assert not modules & {"json", "re", "enum", "typing", "dataclasses", "pathlib"}
    assert [name for name in NAMES if f"node.base.agents.{name}" in modules] == [site.name]


def test_the_plugin_is_checked_and_leaves_nothing_behind(site: Site):
    assert (check_files(site.plugin), probe_hook(site.plugin, site.environ)) == (None, None)
    assert bool(check_reach(site.plugin)) == bool(site.plugin.part.trust)
    site.hooks_file.write_text("{}")
    assert "was deleted or changed" in check_reach(site.plugin).found
    site.plugin.remove()
    assert set(site.user.rglob("*")) == site.before


def test_no_agent_reads_the_login_or_changes_the_plugin_unasked(site: Site, monkeypatch: pytest.MonkeyPatch):
    agent, compiled = get_agent(site.name), compile_rules(())
    monkeypatch.setenv("HOME", str(site.user))
    folders = [site.user / agent.folder]
    if agent.folder_variable:
        monkeypatch.setenv(agent.folder_variable, str(site.user / "moved"))
        folders.append(Path(agent.default_folder(os.environ)))
    calls = [("Read", folder / name, "read-keys") for folder in folders for name in agent.secret_files]
    for tool, path, row in (*calls, ("Write", site.hooks_file, "agent-settings")):
        call = {"cwd": str(site.project), "tool": tool, "tool_input": {"file_path": str(path)}}
        assert row in check_call(site.home.gate_dir, compiled, agent=NAMES[0], session="", **call)["reason"], path


@pytest.mark.parametrize(
    ("entries", "is_off"),
    [
        (["-extensions/hivemesh.js", "+extensions/hivemesh.js"], True),
        (["!hive*"], True),
        (["!*", "+./extensions/hivemesh.js"], False),
        (["-extensions/other.js", 1], False),
    ],
)
def test_settings_of_pi_that_switch_the_plugin_off_are_found(tmp_path: Path, entries: list, is_off: bool):
    (tmp_path / "settings.json").write_text(json.dumps({"extensions": entries}))
    assert bool(get_agent("pi").plugin.why_off(tmp_path)) == is_off


def test_an_unknown_agent_gets_no_reply_in_the_form_of_another(tmp_path: Path):
    site = Site(tmp_path / "user", NAMES[0])
    done = site.run(hook_argv(site.home, "later", "PreToolUse"), site.calls[0])
    assert (done.returncode, done.stdout) == (2, b"")
