"""Which logins the node makes, how often, and what it says of failed ones."""

from __future__ import annotations

import pytest

from mesh.base.errors import Usage
from node.base.system.ssh import SshTarget, parse_target
from node.machines.ssh.failures import ASKED, LoginRefused, explain_login_untrusted
from node.machines.ssh.retry import LoginSchedule


@pytest.mark.parametrize(
    ("text", "command"),
    [
        ("my_box", "ssh my_box"),
        ("ssh://ana@uni.example@box:2222", "ssh -p 2222 ana@uni.example@box"),
        ("ssh://[fd00::1]:22", "ssh -p 22 fd00::1"),
        ("ana@fd00::1", "ssh ana@fd00::1"),
    ],
)
def test_a_target_is_read_as_ssh_reads_it(text: str, command: str) -> None:
    target = parse_target(text)
    assert (target.command, parse_target(str(target))) == (command, target)


@pytest.mark.parametrize(
    "text", ["", "-v", "ana@-v", "a b", "$(id)", "a;b@c", "box\n", "box:0", "ana:secret@box", "a/b"]
)
def test_options_and_shell_syntax_are_no_target(text: str) -> None:
    with pytest.raises(Usage) as refused:
        parse_target(f"ssh://{text}")
    assert "secret" not in refused.value.message


@pytest.mark.parametrize(
    ("is_refused", "hurries", "window_s", "count_max"),
    [(True, True, 600, 1), (True, False, 86_400, 9), (False, True, 30, 5), (False, False, 3600, 20)],
)
def test_logins_stay_below_the_limits_of_servers(
    is_refused: bool, hurries: bool, window_s: int, count_max: int
) -> None:
    schedule, count = LoginSchedule(0), 0
    for now_s in range(window_s):
        if hurries:
            schedule.hurry()
        if not schedule.wait_s(now_s):
            count += 1
            schedule.begin(now_s)
            schedule.ended(now_s, is_refused=is_refused)
    assert 0 < count <= count_max


@pytest.mark.parametrize(
    ("printed", "code", "cause", "is_refused"),
    [
        ("REMOTE HOST IDENTIFICATION HAS CHANGED!\nHost key verification failed.", 255, "has changed", True),
        ("ana@box: Permission denied (keyboard-interactive).", 255, "second factor", True),
        ("ana@box: Permission denied (publickey,password).", 255, "no key was accepted", True),
        ("Received disconnect: Too many authentication failures", 255, "no key was accepted", True),
        (f"{ASKED}Enter passphrase for key", 255, "no key was accepted", True),
        ("sh: 1: exec: hivemesh: not found", 127, "not found there", False),
        ("hivemesh: there is no command 'pipe'", 2, "too old", False),
        ("\x1b[2Jgit only", 1, "git only", False),
        ("", None, "in time", False),
    ],
)
def test_a_failure_is_named(printed: str, code: int | None, cause: str, is_refused: bool) -> None:
    error = explain_login_untrusted(printed.encode(), code, SshTarget("box"), has_agent=True)
    assert cause in error.message
    assert error.message.isprintable()
    assert isinstance(error, LoginRefused) == is_refused
