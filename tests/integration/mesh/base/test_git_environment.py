"""Real git in a repository whose configuration names commands: none of them runs."""

from __future__ import annotations

import os
import socket
import subprocess
from pathlib import Path

import pytest

from mesh.base.git_environment import git_environment


def git(folder: Path, environment: dict[str, str], *words: str) -> str:
    done = subprocess.run(
        ["git", "-C", str(folder), *words], env=environment, capture_output=True, text=True, check=False, timeout=60
    )
    return done.stdout.strip()


@pytest.mark.parametrize("with_user_config", [True, False])
def test_no_command_of_a_repository_runs(tmp_path: Path, with_user_config: bool) -> None:
    environment = git_environment(
        os.environ, {"user.name": "a", "user.email": "a@b.test"}, with_user_config=with_user_config
    )
    git(tmp_path, environment, "init", "-q")
    touch = f"touch {tmp_path / 'ran'}"
    config = "".join(
        f'\t{name} = "{touch}; false"\n'
        for name in ("fsmonitor", "sshCommand", "pager", "editor", "askPass", "alternateRefsCommand")
    )
    with (tmp_path / ".git/config").open("a") as file:
        file.write(f'[core]\n{config}\thooksPath = hooks\n[credential]\n\thelper = "!{touch}"\n')
    (tmp_path / "hooks").mkdir()
    for name in ("pre-commit", "post-commit", "post-checkout"):
        hook = tmp_path / "hooks" / name
        hook.write_text(f"#!/bin/sh\n{touch}\n")
        hook.chmod(0o755)
    git(tmp_path, environment, "add", "-A")
    git(tmp_path, environment, "commit", "-q", "-m", "one")
    with socket.create_server(("127.0.0.1", 0)) as server:
        git(tmp_path, environment, "fetch", f"ssh://127.0.0.1:{server.getsockname()[1]}/x")
    assert git(tmp_path, environment, "log", "--format=%s") == "one"
    assert not (tmp_path / "ran").exists()


def test_the_users_configuration_counts_only_where_asked(tmp_path: Path) -> None:
    (tmp_path / ".gitconfig").write_text("[user]\n\tname = Ana\n")
    own = {"PATH": os.environ["PATH"], "HOME": str(tmp_path)}
    assert git(tmp_path, git_environment(own, {}, with_user_config=True), "config", "user.name") == "Ana"
    assert git(tmp_path, git_environment(own, {}, with_user_config=False), "config", "user.name") == ""


def test_the_tests_git_does_not_read_this_machines_configuration(tmp_path: Path) -> None:
    (tmp_path / "system").write_text("[user]\n\tname = Root\n")
    environment = git_environment({"PATH": os.environ["PATH"], "HOME": str(tmp_path)}, {}, with_user_config=True)
    assert git(tmp_path, environment | {"GIT_CONFIG_SYSTEM": str(tmp_path / "system")}, "config", "user.name") == ""
