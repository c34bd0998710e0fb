"""The counterparts of claudectl's three layers of settings, and of its many terminals."""

from __future__ import annotations

import json
from pathlib import Path

import trio

from node.base.system.process_terminal import tty_of
from node.cli.commands.doctor.agent_checks import check_window
from node.terminals.reach.focus import focus
from tests.process.nodes import repository, until
from tests.process.troubles import open_clinic, patient, program
from tests.support.fakes.commands import call_here
from tests.support.fakes.windows import PLAIN, open_window

ANSWERS = {
    "kitty": ({"KITTY_WINDOW_ID": "1"}, "kitty", '[{"tabs": [{"windows": [{"id": 7, "pid": PID}]}]}]'),
    "wezterm": ({"TERM_PROGRAM": "WezTerm", "WEZTERM_PANE": "1"}, "wezterm", '[{"pane_id": 4, "tty_name": "TTY"}]'),
    "iterm2": ({"TERM_PROGRAM": "iTerm.app"}, "osascript", "focused"),
    "terminal": ({"TERM_PROGRAM": "Apple_Terminal"}, "osascript", "focused"),
    "": ({"TERM_PROGRAM": "ghostty"}, "osascript", "focused"),
}
"""By the result of ``focus``: the variables of a terminal, its control program, and the answer of a stand-in for that.
"""


def test_settings_by_file_project_and_flag_and_many_terminals(tmp_path: Path, monkeypatch):
    with open_clinic(tmp_path) as network:
        mini = patient(network)
        shop, blog = repository(mini, "shop"), repository(mini, "blog")

        def ask(folder: Path, *words: str):
            monkeypatch.chdir(folder)
            return json.loads(call_here(mini.home, "--json", *words, environ={"HOME": str(mini.user)}).out)

        ask(shop, "config", "add", "rules", 'deny command="npm publish"')
        (shop / ".hivemesh").mkdir()
        (shop / ".hivemesh/rules").write_text(
            'deny command="make deploy"\nlimit usd=5 per=session then=ask\nallow command="npm publish"\n'
        )
        mini.up("--runs", "off")

        resolved = {row["key"]: (row["value"], row["set"]) for row in ask(shop, "claudectl", "--config")}
        assert (resolved["runs"], resolved["tasks.slots"]) == (("mine", True), (2, False)), "the file, else the default"
        assert ask(shop, "status")["runs"] == "off", "a flag wins, for that run"
        assert [(row["rule"].split()[0], row["state"]) for row in ask(shop, "rule")] == [
            ("deny", "active"),
            ("deny", "active"),
            ("limit", "active"),
            ("allow", "ignored"),
        ]
        denied = [
            (folder.name, line)
            for folder in (shop, blog)
            for line in ("npm publish", "make deploy")
            if ask(folder, "rule", "test", "Bash", line)["verdict"] == "deny"
        ]
        assert denied == [("shop", "npm publish"), ("shop", "make deploy"), ("blog", "npm publish")], (
            "a project adds caution, for itself"
        )

    with open_window(["cat"], PLAIN) as window:
        pid = window.process.pid
        until("it has its terminal", lambda: tty_of(pid) == window.tty)
        for name, (variables, control, answer) in ANSWERS.items():
            program(mini, control, f"echo '{answer.replace('PID', str(pid)).replace('TTY', window.tty)}'")
            environ = PLAIN | variables | {"PATH": mini.environ["PATH"]}
            assert trio.run(focus, pid, environ) == name
            assert ("cannot focus" in check_window(environ).found) == (not name), "doctor says so beforehand"
