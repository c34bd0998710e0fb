"""Arguments for ``bwrap``; their effect in a real sandbox is tested in ``tests/process/tasks/test_sandbox.py``."""

from __future__ import annotations

import pytest
from hypothesis import given
from hypothesis import strategies as st

from node.base.config.sandbox_paths import is_below, refused_path
from node.tasks.executor.job import EGRESS_PORT, EgressRoute
from node.tasks.launcher.bwrap import (
    NETWORK_HOST,
    SYSTEM_FOLDERS,
    Sandbox,
    SandboxSpec,
    build_launch,
    inside_path,
    read_binds,
    roots_of,
    task_binds,
)
from node.tasks.launcher.mounts import Bind

FOLDER = "/h/tasks/abc"
SANDBOX = Sandbox("/usr/bin/bwrap", b"filter")


def words_of(spec: SandboxSpec) -> list[str]:
    return [word.decode() for word in build_launch(SANDBOX, spec).arguments]


def pairs(words: list[str], option: str) -> list[tuple[str, str]]:
    return [(words[at + 1], words[at + 2]) for at, word in enumerate(words) if word == option]


def test_a_task_sees_its_folders_and_the_system_only():
    words = words_of(SandboxSpec(task_binds(FOLDER), {}, f"{FOLDER}/tree"))
    writable = pairs(words, "--bind") + pairs(words, "--bind-try")
    assert {source for source, _ in writable} == {
        f"{FOLDER}/{name}" for name in ("tree", "repo", "home", "tmp", "run", "shm")
    }
    readable = {source for source, _ in pairs(words, "--ro-bind-try")}
    assert readable >= set(SYSTEM_FOLDERS)
    assert {path for path in readable if not path.startswith("/etc/")} == {*SYSTEM_FOLDERS, "/sys/devices/system/cpu"}
    assert readable.isdisjoint({"/etc", "/etc/shadow", "/etc/ssl", "/etc/resolv.conf"})
    assert words[-6:] == ["--remount-ro", "/dev", "--remount-ro", "/", "--chdir", f"{FOLDER}/tree"]


def test_the_network_is_off_unless_it_is_the_hosts():
    assert "--unshare-net" in words_of(SandboxSpec((), {}, "/"))
    shared = words_of(SandboxSpec((), {}, "/", NETWORK_HOST))
    assert "--unshare-net" not in shared
    assert ("/etc/resolv.conf", "/etc/resolv.conf") in pairs(shared, "--ro-bind-try")


@given(st.lists(st.lists(st.sampled_from(["a", "b", "c-", "tmp"]), min_size=1, max_size=4), max_size=8))
def test_deeper_paths_are_mounted_later(paths: list[list[str]]):
    binds = tuple(Bind("/" + "/".join(parts), optional=True) for parts in paths)
    mine = {bind.target for bind in binds}
    targets = [target for _, target in pairs(words_of(SandboxSpec(binds, {}, "/")), "--ro-bind-try") if target in mine]
    for at, target in enumerate(targets):
        assert not any(is_below(target, later) and later != target for later in targets[at + 1 :])


def test_a_writable_mount_overrides_a_read_only_one():
    words = words_of(SandboxSpec((Bind("/a/b", writable=True), Bind("/a/b"), Bind("/a")), {}, "/"))
    order = [
        (words[at], words[at + 2])
        for at in range(len(words))
        if words[at] in ("--bind", "--ro-bind") and words[at + 2].startswith("/a")
    ]
    assert order == [("--ro-bind", "/a"), ("--ro-bind", "/a/b"), ("--bind", "/a/b")]


def test_network_on_is_a_proxy_on_the_sandboxs_own_loopback():
    launch = build_launch(SANDBOX, SandboxSpec((), {"A": "b"}, "/", "on", EgressRoute(("mirror.lan",), (9847,))))
    assert b"--unshare-net" in launch.arguments
    assert launch.egress == EgressRoute(("mirror.lan",), (9847,))
    assert {launch.env[name] for name in ("HTTP_PROXY", "https_proxy", "ALL_PROXY")} == {
        f"http://127.0.0.1:{EGRESS_PORT}"
    }
    assert build_launch(SANDBOX, SandboxSpec((), {}, "/", "off", EgressRoute())).egress is None
    assert "HTTP_PROXY" not in build_launch(SANDBOX, SandboxSpec((), {}, "/", "host")).env


def test_the_environment_is_passed_through_the_descriptor():
    launch = build_launch(SANDBOX, SandboxSpec((), {"A": "--unshare-all", "LD_PRELOAD": "/x.so"}, "/"))
    at = launch.arguments.index(b"A")
    assert launch.arguments[at - 1 : at + 2] == (b"--setenv", b"A", b"--unshare-all")
    assert b"LD_PRELOAD" not in launch.program.encode()


def test_a_system_folder_that_is_a_link_is_a_link_inside():
    words = [
        word.decode()
        for word in build_launch(Sandbox("b", b"", links=(("/bin", "usr/bin"),)), SandboxSpec((), {}, "/")).arguments
    ]
    assert pairs(words, "--symlink") == [("usr/bin", "/bin")]
    assert ("/bin", "/bin") not in pairs(words, "--ro-bind-try")


def test_newer_options_come_from_the_probe():
    assert "--disable-userns" not in words_of(SandboxSpec((), {}, "/"))
    assert (
        b"--disable-userns"
        in build_launch(Sandbox("b", b"", ("--disable-userns",)), SandboxSpec((), {}, "/")).arguments
    )


@pytest.mark.parametrize(
    "path", ["/", "/home", "/run/user/0", "/proc/1", "/etc", "/tmp", "relative", "/a/../b", "/a//b", "/a/", "", "/a\0b"]
)
def test_paths_that_must_not_be_shown(path: str):
    assert refused_path(path, ())


def test_a_path_above_or_below_a_hidden_folder_is_refused():
    kept = ("/home/ana/.local/share/hivemesh", "/home/ana/.ssh")
    assert refused_path("/home/ana", kept)
    assert refused_path("/home/ana/.ssh", kept)
    assert refused_path("/home/ana/.ssh/id_rsa", kept)
    assert refused_path("/home/ana/.local/share/hivemesh/tasks", kept)
    assert refused_path("/home/ana/.sshx", kept) == ""
    assert refused_path("/home/ana/.pyenv", kept) == ""
    assert refused_path("/opt/tools", kept) == ""


def test_path_contains_only_folders_that_exist_inside():
    binds = (*task_binds(FOLDER), *read_binds(("/home/ana/.pyenv",)))
    path = "/home/ana/.pyenv/shims:/home/ana/bin:/usr/local/bin:relative::/usr/bin:/gone:/usr/bin:/usr/../home/ana/bin"
    assert (
        inside_path(path, roots_of(binds), lambda folder: folder != "/gone")
        == "/home/ana/.pyenv/shims:/usr/local/bin:/usr/bin"
    )


def test_a_mount_at_another_path_is_not_a_root():
    assert "/tmp" not in roots_of(task_binds(FOLDER))
    assert f"{FOLDER}/tmp" in roots_of(task_binds(FOLDER))


def test_a_task_has_namespaces_of_its_own_and_cannot_write_to_proc():
    words = words_of(SandboxSpec((), {}, "/"))
    assert {"--unshare-user", "--unshare-pid", "--unshare-ipc", "--new-session"} <= set(words)
    assert "/proc" in [path for path, _ in pairs(words, "--remount-ro")]
