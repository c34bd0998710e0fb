import os
import shutil
import subprocess

import pytest

from mesh.base.errors import OurFault, Usage
from query.indexing import git_source
from query.indexing.git_source import FILE_BYTES_MAX, commit_of, find_repository, list_tree, open_blobs, project_of


def test_only_committed_bytes_are_seen(kettle, run_git):
    before = run_git(kettle, "rev-parse", "HEAD:README.md")
    (kettle / "README.md").write_text("CANARY edited")
    (kettle / "new.md").write_text("CANARY untracked")
    (kettle / "staged.md").write_text("CANARY staged")
    run_git(kettle, "add", "staged.md")
    git = find_repository(kettle)
    entries = list_tree(git, commit_of(git))
    assert {entry.path for entry in entries} == {"README.md", "docs/guide.md", "src/plate.py"}
    with open_blobs(git) as blobs:
        assert blobs.read(before) == b"# Kettle\n\nA kettle that talks.\n"


def test_a_folder_inside_means_the_whole_repository(kettle):
    assert find_repository(kettle / "docs") == kettle / ".git"


def test_project_names_come_from_the_config_or_the_folder(kettle, run_git, tmp_path):
    assert project_of(find_repository(kettle)) == "kettle"
    run_git(kettle, "worktree", "add", "-q", str(tmp_path / "other"), "-b", "other")
    assert project_of(find_repository(tmp_path / "other")) == "kettle"
    run_git(tmp_path, "clone", "-q", "--bare", str(kettle), "Pot.git")
    assert project_of(find_repository(tmp_path / "Pot.git")) == "pot"
    run_git(kettle, "config", "hivemesh.project", "tea.maker")
    assert project_of(find_repository(kettle)) == "tea.maker"
    run_git(kettle, "config", "hivemesh.project", "../Tea")
    with pytest.raises(Usage):
        project_of(find_repository(kettle))


def test_a_path_outside_a_repository_is_a_usage_error(tmp_path, run_git):
    with pytest.raises(Usage, match="not a folder"):
        find_repository(tmp_path / "none")
    with pytest.raises(Usage, match="not in a git repository"):
        find_repository(tmp_path)
    run_git(tmp_path, "init", "-q")
    assert commit_of(find_repository(tmp_path)) == ""
    (tmp_path / "moved").mkdir()
    (tmp_path / "moved/.git").write_text("gitdir: ../elsewhere/.git/worktrees/moved\n")
    with pytest.raises(Usage, match="worktrees/moved, which is missing"):
        find_repository(tmp_path / "moved")


def test_a_repository_git_cannot_read_is_not_called_empty(kettle, run_git):
    run_git(kettle, "config", "core.repositoryFormatVersion", "1")
    run_git(kettle, "config", "extensions.fromTheFuture", "true")
    with pytest.raises(OurFault, match="fromthefuture"):
        commit_of(find_repository(kettle))


@pytest.mark.parametrize("name", ["bare.git", "linked", "module"])
def test_bare_repositories_linked_work_trees_and_submodules_are_read(tmp_path, kettle, run_git, monkeypatch, name):
    """Also with the setting that will be the default in Git 3.0."""
    commit = run_git(kettle, "rev-parse", "HEAD")
    run_git(tmp_path, "clone", "-q", "--bare", str(kettle), "bare.git")
    run_git(kettle, "worktree", "add", "-q", "--detach", str(tmp_path / "linked"))
    run_git(tmp_path, "init", "-q", "above")
    run_git(tmp_path / "above", "-c", "protocol.file.allow=always", "submodule", "add", "-q", str(kettle), "module")
    (tmp_path / "bin").mkdir()
    (tmp_path / "bin/git").write_text(f'#!/bin/sh\nexec {shutil.which("git")} -c safe.bareRepository=explicit "$@"\n')
    (tmp_path / "bin/git").chmod(0o755)
    monkeypatch.setenv("PATH", str(tmp_path / "bin"), prepend=":")
    found = find_repository(tmp_path / ("above/module" if name == "module" else name))
    assert commit_of(found) == commit
    assert len(list_tree(found, commit)) == 3


@pytest.mark.skipif(os.geteuid() != 0, reason="only root can give files to another user")
def test_another_users_repository_is_read(kettle):
    """Git 2.35.2 to 2.37 refuse it whatever ``safe.directory`` is set to here."""
    for folder, _, names in os.walk(kettle):
        for path in (folder, *(os.path.join(folder, one) for one in names)):
            os.chown(path, 12_345, 12_345)
    git = find_repository(kettle)
    assert len(list_tree(git, commit_of(git))) == 3


def test_a_repositorys_own_configuration_runs_nothing(kettle, run_git, tmp_path, monkeypatch):
    """Hooks, monitors, filters, helpers and the environment of the caller have no say."""
    trap = tmp_path / "trap.sh"
    trap.write_text(f"#!/bin/sh\ntouch {tmp_path}/sprung\n")
    trap.chmod(0o755)
    for key in (
        "core.fsmonitor",
        "core.sshCommand",
        "core.pager",
        "diff.x.textconv",
        "filter.x.smudge",
        "filter.x.clean",
        "credential.helper",
    ):
        run_git(kettle, "config", key, str(trap))
    run_git(kettle, "config", "core.hooksPath", str(tmp_path))
    (kettle / ".git/info").mkdir(exist_ok=True)
    (kettle / ".git/info/attributes").write_text("* filter=x diff=x\n")
    for name, value in {
        "GIT_DIR": "/nowhere",
        "GIT_OBJECT_DIRECTORY": "/nowhere",
        "GIT_EXTERNAL_DIFF": str(trap),
        "GIT_PAGER": str(trap),
    }.items():
        monkeypatch.setenv(name, value)
    git = find_repository(kettle)
    entries = list_tree(git, commit_of(git))
    with open_blobs(git) as blobs:
        assert all(blobs.read(entry.sha) for entry in entries)
    assert not (tmp_path / "sprung").exists()


def test_replacement_objects_have_no_effect(kettle, run_git):
    real = run_git(kettle, "rev-parse", "HEAD:README.md")
    fake = (
        subprocess.run(
            ["git", "-C", str(kettle), "hash-object", "-w", "--stdin"], input=b"CANARY", capture_output=True, check=True
        )
        .stdout.decode()
        .strip()
    )
    run_git(kettle, "replace", real, fake)
    with open_blobs(find_repository(kettle)) as blobs:
        assert blobs.read(real) == b"# Kettle\n\nA kettle that talks.\n"


def test_big_missing_and_other_objects_are_none(tmp_path, commit, run_git):
    commit(tmp_path / "r", {"big.md": b"a" * (FILE_BYTES_MAX + 1), "small.md": "b\n"})
    git = find_repository(tmp_path / "r")
    entries = {entry.path: entry for entry in list_tree(git, commit_of(git))}
    assert git_source.blob_sizes(git, [entries["big.md"].sha, "0" * 40]) == {entries["big.md"].sha: FILE_BYTES_MAX + 1}
    with open_blobs(git) as blobs:
        assert blobs.read(entries["big.md"].sha) is None
        assert blobs.read("0" * 40) is None
        assert blobs.read(run_git(tmp_path / "r", "rev-parse", "HEAD^{tree}")) is None
        assert blobs.read(entries["small.md"].sha) == b"b\n"


def test_without_git_the_message_says_what_to_do(tmp_path, monkeypatch):
    monkeypatch.setenv("PATH", str(tmp_path))
    with pytest.raises(OurFault, match="git is not installed"):
        git_source.run_git(tmp_path, "version")


def test_too_many_entries_are_refused(kettle, monkeypatch):
    monkeypatch.setattr(git_source, "ENTRIES_MAX", 2)
    with pytest.raises(OurFault, match="more than 2 files"):
        list_tree(find_repository(kettle), commit_of(find_repository(kettle)))


def test_a_git_that_ends_is_a_fault_of_ours(kettle):
    with open_blobs(find_repository(kettle)) as blobs, open(os.devnull, "wb") as nowhere:
        blobs._input.close()
        blobs._input = nowhere
        with pytest.raises(OurFault, match="git ended"):
            blobs.read("0" * 40)


def test_a_git_without_path_format_gives_the_same_project(kettle, tmp_path, monkeypatch):
    """Git 2.30 prints that option as if it were a path."""
    old = tmp_path / "bin/git"
    old.parent.mkdir()
    old.write_text(
        '#!/bin/sh\n: > "$0.ran"\ncase "$*" in *--path-format*) echo --path-format=absolute;; esac\n'
        f'exec {shutil.which("git")} "$@"\n'
    )
    old.chmod(0o755)
    monkeypatch.setenv("PATH", f"{old.parent}:{os.environ['PATH']}")
    assert project_of(find_repository(kettle / "docs")) == "kettle"
    assert old.with_suffix(".ran").exists()
