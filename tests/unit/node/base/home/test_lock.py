"""Preparation of a home: permissions, lock, and the address of the socket."""

from __future__ import annotations

import os
import stat
import tempfile
from pathlib import Path

import pytest

from mesh.base.errors import OurFault, Refused
from node.base.home.lock import choose_control_address, is_own_folder, lock_holder, lock_home, make_home
from node.base.home.paths import CONTROL_ADDRESS_BYTES_MAX, control_address, find_home


def test_every_folder_is_private_from_the_moment_it_exists(tmp_path):
    """Also under a umask that would open everything."""
    before = os.umask(0)
    try:
        assert make_home(find_home(str(tmp_path / "h"), {})) == []
    finally:
        os.umask(before)
    folders = [tmp_path / "h", tmp_path / "h/run", tmp_path / "h/log"]
    assert {stat.S_IMODE(folder.stat().st_mode) for folder in folders} == {0o700}


def test_wider_permissions_are_corrected_with_a_warning(tmp_path):
    """Wider rights found at the start."""
    (tmp_path / "h").mkdir(mode=0o755)
    warnings = make_home(find_home(str(tmp_path / "h"), {}))
    assert len(warnings) == 1
    assert str(tmp_path / "h") in warnings[0]
    assert stat.S_IMODE((tmp_path / "h").stat().st_mode) == 0o700


def test_a_shared_folder_is_not_taken_as_a_home(tmp_path):
    shared = tmp_path / "tmp"
    shared.mkdir()
    shared.chmod(0o1777)
    with pytest.raises(Refused) as refusal:
        make_home(find_home(str(shared), {}))
    assert str(shared / "hivemesh") in refusal.value.hint
    assert stat.S_IMODE(shared.stat().st_mode) == 0o1777


@pytest.mark.skipif(os.getuid() != 0, reason="only root can make a folder of another user")
def test_a_folder_of_another_user_is_refused(tmp_path):
    os.chown(tmp_path, 12345, 12345)
    with pytest.raises(Refused, match="another user"):
        make_home(find_home(str(tmp_path), {}))


def test_a_home_that_cannot_be_made_is_one_line(tmp_path):
    (tmp_path / "file").write_text("")
    with pytest.raises(OurFault, match="cannot be used") as fault:
        make_home(find_home(str(tmp_path / "file" / "h"), {}))
    assert "\n" not in fault.value.message


def test_another_spelling_of_the_path_meets_the_same_lock(tmp_path):
    """Via a symlink, refused while the other one holds it, naming the pid."""
    home = find_home(str(tmp_path / "h"), {})
    make_home(home)
    (tmp_path / "link").symlink_to(tmp_path / "h")
    with lock_home(home), pytest.raises(Refused, match=rf"pid {os.getpid()}\)") as refusal:
        lock_home(find_home(str(tmp_path / "link"), {}))
    assert refusal.value.reason == "already_running"
    assert lock_holder(home) is None


@pytest.mark.parametrize(
    "name", ["a" * 60, "b" * 107, "c" * 108, "d" * 200, "한" * 60], ids=["60", "107", "108", "200", "hangul"]
)
def test_node_and_command_agree_on_an_address_however_long_the_path(tmp_path, name):
    """A home of 60, 107, 108 and 200 characters and of 60 Hangul letters."""
    home = find_home(str(tmp_path / name), {})
    make_home(home)
    runtime = tmp_path / "r"
    runtime.mkdir(mode=0o700)
    address = choose_control_address(home, {"XDG_RUNTIME_DIR": str(runtime)})
    assert len(os.fsencode(address)) <= CONTROL_ADDRESS_BYTES_MAX
    assert control_address(home) == address


def test_a_moved_socket_lies_in_a_private_folder_or_nowhere(tmp_path):
    """The fall-back folder is 0700 and owner-checked."""
    home = find_home(str(tmp_path / ("x" * 120)), {})
    make_home(home)
    with tempfile.TemporaryDirectory(prefix="r") as runtime:
        folder = Path(runtime, "hivemesh")
        folder.mkdir()
        folder.chmod(0o755)
        address = choose_control_address(home, {"XDG_RUNTIME_DIR": runtime})
        assert address.startswith(f"/tmp/hivemesh-{os.getuid()}/"), "an open folder is passed over"
        assert stat.S_IMODE(os.stat(os.path.dirname(address)).st_mode) == 0o700
        folder.chmod(0o700)
        assert choose_control_address(home, {"XDG_RUNTIME_DIR": runtime}).startswith(runtime)


def test_neither_a_link_nor_another_users_folder_is_our_own(tmp_path, monkeypatch):
    assert is_own_folder(str(tmp_path / "own"))
    (tmp_path / "link").symlink_to(tmp_path / "own")
    assert not is_own_folder(str(tmp_path / "link"))
    monkeypatch.setattr(os, "getuid", lambda: os.geteuid() + 1)
    assert not is_own_folder(str(tmp_path / "own"))


def test_a_link_in_place_of_the_lock_is_neither_written_nor_read(tmp_path):
    home, other = (find_home(str(tmp_path / name), {}) for name in ("home", "other"))
    make_home(home)
    make_home(other)
    target = Path(other.data_dir, "run/lock")
    Path(home.data_dir, "run/lock").symlink_to(target)
    target.write_text("kept")
    with pytest.raises(OurFault, match="cannot be opened"):
        lock_home(home)
    assert target.read_text() == "kept"
    with lock_home(other):
        assert (lock_holder(home), lock_holder(other)) == (None, os.getpid())
