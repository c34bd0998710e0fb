"""Installed packages are read from the layouts of the package managers."""

from __future__ import annotations

import os
from pathlib import Path

import pytest

from mesh.base.codec import Malformed
from node.base.messages.auto_setup import Install
from node.base.system.files import opened_folder
from node.tasks.environment.packages import Installed, Package, Packages, pack, unpack_packages_untrusted
from node.tasks.requester.receive_packages import compare_packages
from tests.support.fakes.trees import write


def listed(top: Path, tool: str) -> Packages:
    with opened_folder(top) as tree:
        return Installed(Install(tool, "", "install"), tree, tree, ".venv").packages()


def test_packages_of_one_platform_are_left_out_with_what_only_they_need(tmp_path: Path):
    needs = {
        "keyring-25.0": ['SecretStorage>=3; sys_platform == "linux"', "shared"],
        "SecretStorage-3.3": ["cryptography", "shared"],
        **{name: [] for name in ("cryptography-44", "shared-1", "by_hand-1", "appnope-1", "pip-25", "my_shop-1")},
    }
    for name, lines in needs.items():
        text = "".join(f"Requires-Dist: {line}\r\n" for line in lines)
        write(tmp_path, {f".venv/lib/python3.12/site-packages/{name}.dist-info/METADATA": text})
    project = """[project]\nname = "My.Shop"\ndependencies = ["Keyring>1", "appnope; platform_system=='Darwin'"]"""
    write(tmp_path, {"pyproject.toml": project})
    others = {other.name: other.direct for other in compare_packages("", listed(tmp_path, "uv"), {})}
    assert others == {"keyring": True, "shared": False, "by-hand": False}


def test_a_workspace_of_pnpm_is_read_through_its_links_but_not_beyond_the_tree(tmp_path: Path):
    top = tmp_path / "tree"
    store = "node_modules/.pnpm"
    write(tmp_path, {"node_modules/private/package.json": '{"version": "7"}'})
    files = {
        "pnpm-lock.yaml": "lockfileVersion: '9.0'\nimporters:\n  .: {}\n  web:\n    dependencies:\npackages:\n",
        "web/package.json": '{"dependencies": {"@s/a": "1"}}',
        f"{store}/@s+a@1/node_modules/@s/a/package.json": '{"version": "1"}',
        f"{store}/b@2/node_modules/b/package.json": '{"version": "2", "os": ["darwin"]}',
        f"{store}/unused@1/node_modules/unused/package.json": '{"version": "1"}',
        "node_modules/pipe/index.js": "",
    }
    write(top, files)
    os.mkfifo(top / "node_modules/pipe/package.json")
    links = {
        "web/node_modules/@s/a": f"../../../{store}/@s+a@1/node_modules/@s/a",
        f"{store}/@s+a@1/node_modules/b": "../../b@2/node_modules/b",
        "node_modules/up": "../../node_modules/private",
        "node_modules/absolute": str(tmp_path / "node_modules/private"),
        "node_modules/circle": "circle",
    }
    for path, target in links.items():
        (top / path).parent.mkdir(parents=True, exist_ok=True)
        (top / path).symlink_to(target)
    linked = dict.fromkeys(("up", "absolute"), Package("linked", False, False))
    assert listed(top, "pnpm") == {"@s/a": Package("1", True, False), "b": Package("2", False, True), **linked}


def test_a_list_that_was_cut_is_refused():
    with pytest.raises(Malformed):
        unpack_packages_untrusted(pack({0: {f"p{n}": Package("1", False, False) for n in range(99)}})[:100])


@pytest.mark.parametrize("form", ['{{\n  "virtualStoreDir": "{}"\n}}', "virtualStoreDir: {}\r\n"])
@pytest.mark.parametrize("store", [".pnpm", "../../.local/share/pnpm/store/v10/links", "/store/v10/links"])
def test_the_global_store_of_pnpm_is_recognised(tmp_path: Path, form: str, store: str):
    write(tmp_path, {"node_modules/.modules.yaml": form.format(store)})
    with opened_folder(tmp_path) as tree:
        assert Installed(Install("pnpm", "", "install"), tree, tree).is_in_global_store() == (store != ".pnpm")
