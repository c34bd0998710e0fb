"""What every user service has: a file that leaves no trace, and the terminal's PATH without its secrets."""

from __future__ import annotations

from pathlib import Path

import pytest

from mesh.base.errors import OurFault
from node.base.agents.all_records import FOLDER_VARIABLES
from node.base.system.user_service import call_manager, check_words, remove_file, service_environment, write_file


def listing(folder: Path) -> dict[str, bytes | None]:
    return {str(path.relative_to(folder)): path.read_bytes() if path.is_file() else None for path in folder.rglob("*")}


@pytest.mark.parametrize("there", ["", "a", "a/b/c"])
def test_removing_the_file_leaves_the_folders_as_they_were(tmp_path: Path, there: str):
    (tmp_path / there).mkdir(parents=True, exist_ok=True)
    before = listing(tmp_path)
    path = tmp_path / "a/b/c/x.service"
    assert write_file(path, lambda comment: comment.encode() + b"\n1")
    assert not write_file(path, lambda comment: comment.encode() + b"\n1")
    assert write_file(path, lambda comment: comment.encode() + b"\n2")
    remove_file(path)
    assert listing(tmp_path) == before
    remove_file(path)


def test_a_folder_that_is_used_by_now_stays(tmp_path: Path):
    path = tmp_path / "a/b/x.service"
    write_file(path, str.encode)
    (tmp_path / "a/other").touch()
    remove_file(path)
    assert listing(tmp_path) == {"a": None, "a/other": b""}


def test_a_file_that_cannot_be_written_is_an_error(tmp_path: Path):
    (tmp_path / "a").write_text("")
    with pytest.raises(OurFault):
        write_file(tmp_path / "a/b/x.service", str.encode)


def test_the_service_gets_path_and_places_and_no_secret(tmp_path: Path):
    lasting, shell = tmp_path / "lasting", tmp_path / "fnm_1"
    (lasting / "bin").mkdir(parents=True)
    shell.symlink_to(lasting)
    environ = {
        "PATH": f"/v/bin:relative::{shell}/bin:/home/ana/.nvm/bin:/usr/bin:/usr/bin:/a\nb",
        "VIRTUAL_ENV": "/v",
        "FNM_MULTISHELL_PATH": str(shell),
        "CODEX_HOME": "/data/codex",
        "ANTHROPIC_API_KEY": "sk-ant-secret",
        "HTTPS_PROXY": "http://ana:secret@proxy",
    }
    assert service_environment(environ, FOLDER_VARIABLES) == {
        "PATH": f"{lasting}/bin:/home/ana/.nvm/bin:/usr/bin",
        "CODEX_HOME": "/data/codex",
    }
    assert service_environment({})["PATH"]


@pytest.mark.parametrize("word", ["/a\nb", "/a\x7f", "/\udcff"])
def test_a_path_that_no_file_can_hold_is_refused(word: str):
    with pytest.raises(OurFault):
        check_words(["/bin/true", word])


def test_a_manager_that_fails_says_why(tmp_path: Path):
    assert call_manager(str(tmp_path / "none")) == (False, f"{tmp_path}/none is not installed")
    assert call_manager("sh", "-c", "echo no bus >&2; exit 1") == (False, "no bus")
    assert call_manager("sh", "-c", "echo out") == (True, "out\n")
