"""A task's tree has the modes and the empty folders of the work tree, and links that cannot work there are named.

Also tests ``node.tasks.requester.files.tree_layout`` and ``node.base.messages.private_paths``.
"""

from __future__ import annotations

import os
import subprocess
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path

import pytest
import trio

from node.base.messages.tasks import TaskSpec
from node.tasks.worker.tree_folders import make_empty_folders, make_private
from tests.integration.node.base.git.test_repository import make
from tests.integration.node.tasks.worker.test_setup_cache import Pair, pair
from tests.support.fakes.trees import git, write

LIST_MODES = """\
import os
for folder, folders, names in os.walk("."):
    folders[:] = set(folders) - {".git"}
    for path in (folder, *(f"{folder}/{name}" for name in names if name != ".git")):
        print(path, oct(os.lstat(path).st_mode))
"""


@pytest.fixture
def shop(tmp_path: Path) -> Iterator[Path]:
    """A repository with the usual modes; from then on the umask is that of a node."""
    before = os.umask(0o022)
    folder = make(tmp_path / "shop", {".gitignore": "*.log\n/data/\n/out\ncache/\n", "src/a": "a", "bin/run": "b"})
    (folder / "bin/run").chmod(0o755)
    os.umask(0o077)
    yield folder
    os.umask(before)


def make_folders(top: Path, *paths: str) -> None:
    subprocess.run(["mkdir", "-p", "--", *paths], cwd=top, check=True, umask=0o022)


def modes_here(folder: Path) -> set[str]:
    listed = subprocess.run(["python3", "-c", LIST_MODES], cwd=folder, capture_output=True, text=True, check=True)
    return set(listed.stdout.splitlines())


async def modes_there(two: Pair, folder: Path, **options: object) -> set[str]:
    task, output = await two.run(folder, "python3", "-c", LIST_MODES, **options)
    assert task.state == "done", (task.detail, output)
    return set(output.splitlines())


async def notes_of(two: Pair, folder: Path, **options: object) -> tuple[str, ...]:
    submitted = await two.asks.start(replace(two.request(folder, "true"), **options))
    await two.asks.wait_final(submitted.task.key)
    return submitted.notes


@pytest.mark.parametrize("workspace", ["", "warm"])
async def test_modes_and_empty_folders_are_those_at_home(tmp_path: Path, shop: Path, workspace: str):
    make_folders(shop, "uploads/new", "src/empty", ":odd *\n", "new/empty")
    (shop / "new/file").touch()
    (shop / "new/file").chmod(0o644)
    async with pair(tmp_path) as two:
        assert await modes_there(two, shop, workspace=workspace) == modes_here(shop)
        await two.run(shop, "sh", "-c", "chmod 700 . src bin/run; rmdir src/empty", workspace=workspace)
        (shop / "uploads/new").rmdir()
        (shop / "src/a").unlink()
        assert await modes_there(two, shop, workspace=workspace) == modes_here(shop)


async def test_the_tasks_folder_keeps_its_tree_private(tmp_path: Path, shop: Path):
    async with pair(tmp_path, sandbox="off") as two:
        script = "import os; print(oct(os.stat('.').st_mode), oct(os.stat('..').st_mode))"
        assert (await two.run(shop, "python3", "-c", script, workspace="warm"))[1] == "0o40755 0o40700\n"


async def test_a_workspace_with_the_private_modes_of_an_older_version_keeps_its_output(tmp_path: Path, shop: Path):
    async with pair(tmp_path) as two:
        await two.run(shop, "sh", "-c", "echo built >out", workspace="warm")
        [tree] = await wait_for_kept_tree(two)
        for path in (tree, tree / "src", tree / "bin"):
            path.chmod(0o700)
        assert await modes_there(two, shop, workspace="warm") == modes_here(shop) | {"./out 0o100644"}


async def wait_for_kept_tree(two: Pair) -> list[Path]:
    while not (trees := list((two.mini.folder / "repos").glob("*/*.ws/tree"))):  # noqa: ASYNC110 - a rename wakes nobody
        await trio.sleep(0.01)
    return trees


async def test_further_files_get_the_usual_modes_unless_they_look_secret(tmp_path: Path, shop: Path):
    write(shop, {"data/deep/rows": "1", "data/id_rsa": "key"})
    async with pair(tmp_path) as two:
        further = await modes_there(two, shop, with_paths=("data",), umask=0o077) - await modes_there(two, shop)
    assert further == {"./data 0o40755", "./data/deep 0o40755", "./data/deep/rows 0o100644", "./data/id_rsa 0o100600"}


async def test_ignored_folders_and_those_of_tools_stay_at_home(tmp_path: Path, shop: Path):
    make_folders(shop, "data", "new/cache/deep", "node_modules")
    write(shop, {"logs/a.log": "", ".ruff_cache/.gitignore": "*\n", ".ruff_cache/0.1/file": ""})
    make(shop / "nested", {"deep/file": ""})
    async with pair(tmp_path) as two:
        folders = {line.split()[0] for line in await modes_there(two, shop) if "0o40" in line}
    assert folders == {".", "./src", "./bin", "./logs", "./new"}


async def test_empty_folders_that_do_not_arrive_are_named(tmp_path: Path, shop: Path):
    make_folders(shop, "short", *(letter * 250 for letter in "abcdefghijklmnopq"))
    async with pair(tmp_path) as two:
        [missing] = modes_here(shop) - await modes_there(two, shop)
        assert missing.startswith("./qqq")
        [note] = await notes_of(two, shop)
        assert f"missing there: {'q' * 250};" in note


def test_no_empty_folder_is_made_through_a_link(tmp_path: Path):
    make_folders(tmp_path, "tree", "outside")
    (tmp_path / "tree/link").symlink_to("../outside")
    spec = TaskSpec(1, (b"true",), "", None, None, 1, empty_folders=b"link/made\0plain\0")
    make_empty_folders(tmp_path / "tree", spec)
    assert os.listdir(tmp_path / "outside") == []
    assert (tmp_path / "tree/plain").is_dir()


async def test_the_links_that_work_only_at_home_are_named(tmp_path: Path, shop: Path):
    write(tmp_path, {"store/sample": "1"})
    write(shop, {"data/rows": "1"})
    make_folders(shop, "empty")
    working = {"to-file": "src/a", "src/up": "../bin", "chain": "src/up/../src/a", "to-empty": "empty/", "top": "."}
    neither_named = {"null": "/dev/null", "dangling": "nowhere", "loop": "loop"}
    for name, target in (working | neither_named | {"samples": "../store", "absolute": f"{shop}/src/a"}).items():
        (shop / name).symlink_to(target)
    git(shop, "add", "-A")
    (shop / "rows").symlink_to("data/rows")
    absolute = f"these links are absolute, so they may not lead to your files there: absolute -> {shop}/src/a"
    async with pair(tmp_path) as two:
        relative = "these links lead to files that are not sent: rows -> data/rows, samples -> ../store; "
        assert await notes_of(two, shop) == (relative + "--with PATH sends them", absolute)
        further = {"with_paths": ("../store", "data")}
        assert [note for note in await notes_of(two, shop, **further) if "links" in note] == [absolute]
        task, output = await two.run(shop, "ls", "-Ld", *working, "rows", "samples/sample", **further)
        assert task.exit_code == 0, output


async def test_a_private_file_is_not_written_again_and_is_no_change(tmp_path: Path, shop: Path):
    (shop / "src/a").chmod(0o600)
    script = "import os; print(os.stat('src/a').st_mtime_ns)"
    async with pair(tmp_path) as two:
        runs = [await two.run(shop, "python3", "-c", script, workspace="warm") for _ in range(2)]
    assert runs[0][1] == runs[1][1]
    assert not any(task.result and task.result.tip for task, _ in runs)


async def test_private_files_that_do_not_stay_so_are_named(tmp_path: Path, shop: Path):
    write(shop, {f"{number:0200}": "" for number in range(90)})
    async with pair(tmp_path) as two:
        assert "too many files are private" in "".join(await notes_of(two, shop))


def test_an_offer_changes_no_mode_outside_its_tree(tmp_path: Path):
    write(tmp_path, {"outside": "", "tree/own": ""})
    (tmp_path / "tree/link").symlink_to(tmp_path)
    tmp_path.chmod(0o755)
    paths = (b"link", b"link/outside", b"../outside", b"..", bytes(tmp_path), b"own")
    packed = b"".join(b"\xff" + path + b"\0" for path in paths)
    make_private(tmp_path / "tree", TaskSpec(1, (b"true",), "", None, None, 1, private_paths=packed))
    assert [(tmp_path / name).stat().st_mode & 0o777 for name in (".", "outside", "tree/own")] == [0o755, 0o644, 0o600]


async def test_under_a_strict_umask_only_a_key_stays_private(tmp_path: Path, shop: Path):
    write(shop, {"src/id_rsa": "key"})
    git(shop, "add", "src/id_rsa")
    for name in ("src/id_rsa", "src/a"):
        (shop / name).chmod(0o600)
    async with pair(tmp_path) as two:
        assert {"./src/id_rsa 0o100600", "./src/a 0o100644"} <= await modes_there(two, shop, umask=0o077)


async def test_a_private_file_is_private_there_until_that_changes_at_home(tmp_path: Path, shop: Path):
    async with pair(tmp_path) as two:
        for line in ("chmod 640 src/a; chmod 700 bin/run", "chmod -R go+rX *; chmod 750 src"):
            await trio.run_process(["sh", "-ec", line], cwd=shop)
            assert await modes_there(two, shop, workspace="warm") == modes_here(shop)
