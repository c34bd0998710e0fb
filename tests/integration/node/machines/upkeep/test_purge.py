"""A purge deletes only what HiveMesh made."""

from __future__ import annotations

import re
from pathlib import Path

import pytest

from mesh.base.errors import Refused
from node.base.home.files import FILES
from node.base.home.lock import lock_home, make_home
from node.base.home.paths import Home, find_home
from node.base.storage.checksummed import digest
from node.hooks import marks, moved_session
from node.hooks.spool import SPOOL
from node.machines.upkeep.purge import purge_home
from node.terminals.reach import uploads
from query.indexing.project_files import ProjectFiles
from tests.support.fakes.commands import ROOT


def make(top: Path, *names: str) -> None:
    for name in names:
        (top / name).parent.mkdir(parents=True, exist_ok=True)
        (top / name).touch()


@pytest.mark.parametrize(
    ("ours", "theirs"),
    [
        ([], ["config.toml", "tasks/a", "run/b"]),
        (
            ["mesh.db", *(f"{name}.0123456789ab.tmp" for name in ("config.toml", "run/api.json", "update/offer.whl"))],
            ["notes.0123456789ab.tmp", "run/a.0123456789ab.tmp"],
        ),
        (
            ["gate/rules.json", "config.toml", "journal.db", "run/makers"],
            ["tasks/a", "repos/b", "run/train.sh", "gate/main.c"],
        ),
        (
            ["mesh.db", "log/stderr.log", "config.toml.12.part", ".hive.db.12.copy", "hivemesh.mark.12"],
            ["mesh.db.backup", "config.toml.1"],
        ),
        (
            ["mesh.db", "mesh.db-wal", "log/node.log.1", "index/x.db"],
            ["my.db", "log/mine", "carry/shop/.env", "index/a.html"],
        ),
        (
            [
                "mesh.db",
                "serve/key.pem",
                "serve/certificate.pem",
                "serve/address.json",
                "grants.head",
                "hivemesh.revoked",
            ],
            ["serve/app.py"],
        ),
        (
            ["mesh.db", "gate/moves/claude-a.json", "moves/tmpab_d1234/pack", "put/0123abcd/a.png"],
            ["moves/e4.pgn", "put/options.csv", "checkouts/shop/a"],
        ),
        (
            [
                "mesh.db",
                "gate/projects.json",
                "gate/unsaved/1.json",
                "gate/unsaved-asked/1.json",
                "index-private/shop.ignores",
            ],
            ["gate/main.c"],
        ),
        (
            [
                "gate/rules.json",
                "gate/last-settings.toml",
                "gate/last-settings.toml.12.part",
                "gate/lost-settings-0a1b2c.toml",
            ],
            ["gate/my.toml"],
        ),
        (
            ["identity/node.key", f"tasks/{'a' * 16}-2/b", f"repos/{'a' * 26}/b"],
            ["identity/logo.svg", "tasks/todo/a", "repos/shop/a", "run2"],
        ),
    ],
)
def test_other_files_in_the_home_stay(tmp_path: Path, ours: list[str], theirs: list[str]):
    make(tmp_path, *ours, *theirs)
    purge_home(find_home(str(tmp_path), {}))
    assert {str(path.relative_to(tmp_path)) for path in tmp_path.rglob("*") if path.is_file()} == set(theirs)


def test_each_declared_file_of_the_gate_and_each_file_of_an_index_goes(tmp_path: Path):
    home = find_home(str(tmp_path / "home"), {})
    of_gate = [name.replace("*", "1") for name in FILES if name.startswith("gate/")]
    of_index = [str(path) for path in vars(ProjectFiles(home.index_dir, "shop")).values() if "/shop." in str(path)]
    assert of_gate
    assert of_index
    make(tmp_path / "home", "mesh.db", *of_gate, *of_index)
    assert purge_home(home) == []
    assert not (tmp_path / "home").exists()


def test_the_platforms_folders_go_but_not_what_a_link_leads_to_nor_a_home_in_use(tmp_path: Path):
    make_home(home := find_home(None, {"HOME": str(tmp_path)}))
    make(tmp_path, "elsewhere/file", str(home.mesh_db), str(home.mark_file), str(home.config_file))
    home.repos_dir.symlink_to(tmp_path / "elsewhere")
    with lock_home(home), pytest.raises(Refused):
        purge_home(home)
    assert purge_home(home) == []
    assert not list(tmp_path.rglob("hivemesh*"))
    assert (tmp_path / "elsewhere/file").exists()


def test_every_path_of_a_home_is_deleted(tmp_path: Path):
    make_home(home := find_home(None, {"HOME": str(tmp_path)}))
    Path(home.gate_dir).mkdir(exist_ok=True)
    for name in (name for name, value in vars(Home).items() if isinstance(value, property)):
        (Path.mkdir if name.endswith("_dir") else Path.touch)(Path(getattr(home, name)), exist_ok=True)
    assert purge_home(home) == []
    assert not list(tmp_path.rglob("hivemesh*"))


def test_every_declared_file_is_deleted(tmp_path: Path):
    make(tmp_path, *(name for name in FILES if "*" not in name))
    purge_home(find_home(str(tmp_path), {}))
    assert [path for path in tmp_path.rglob("*") if path.is_file()] == []


def test_every_file_that_the_source_names_in_the_home_is_deleted(tmp_path: Path):
    """The hook and a few commands build their paths as texts, without ``Home``."""
    source = "".join(path.read_text(encoding="utf-8") for path in (ROOT / "node").rglob("*.py"))
    places = {
        "gate": r'gate_dir\}/([\w.-]+)"',
        "run": r'(?:data_dir, "run"|run_dir), "([\w.-]+)"',
        ".": r'data_dir(?:\}/|, ")(\w+\.\w+)"',
    }
    for folder, pattern in places.items():
        names = re.findall(pattern, source)
        assert names
        make(tmp_path / folder, *names)
    make(tmp_path, "mesh.db", f"gate/{SPOOL}")
    assert purge_home(find_home(str(tmp_path), {})) == []


def test_the_list_of_work_trees_goes_and_the_work_trees_stay(tmp_path: Path):
    make(tmp_path, "home/mesh.db", f"home/checkouts/git-{'a' * 16}/HEAD", "home-worktrees/shop/fix/a.txt")
    (tmp_path / "home/checkouts" / f"tree-{digest(b'fix')}").symlink_to(tmp_path / "home-worktrees/shop/fix")
    assert purge_home(find_home(str(tmp_path / "home"), {})) == []
    assert [path.name for path in tmp_path.iterdir()] == ["home-worktrees"]
    assert (tmp_path / "home-worktrees/shop/fix/a.txt").exists()


def test_every_folder_that_the_source_names_in_the_home_is_deleted(tmp_path: Path):
    source = "".join(path.read_text(encoding="utf-8") for path in (ROOT / "node").rglob("*.py"))
    for name in {
        *re.findall(r'data_dir, "([\w-]+)"', source),
        uploads.FOLDER,
        f"gate/{moved_session.FOLDER}",
        f"gate/{marks.FOLDER}",
    }:
        (tmp_path / name).mkdir(parents=True, exist_ok=True)
    make(tmp_path, "mesh.db")
    assert purge_home(find_home(str(tmp_path), {})) == []
