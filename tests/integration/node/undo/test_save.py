"""What counts as an only copy, and the bounds and the safety of saving."""

from __future__ import annotations

import os
import shutil
from pathlib import Path

import pytest

from node.undo import store
from node.undo.deleted import list_deleted
from node.undo.folders import Parents
from node.undo.loss import EDITED, IGNORED_BYTES_MAX, Deadline, Limits, Loss, NotSaved
from node.undo.only_copies import find_only_copies
from node.undo.save import set_aside
from tests.support.fakes.destroyed import make_busy_tree, shell

HOOK = Limits(200_000_000, 60)
DAY_MS = 86_400_000


@pytest.fixture
def clean(tmp_path: Path) -> Path:
    top = tmp_path.resolve() / "shop"
    top.mkdir()
    shell(
        top,
        "git init -q -b main; printf '.env\\nbuild/\\n*.o\\nprogram\\ndata/\\n' > .gitignore; mkdir src; "
        "echo a > src/a.c; git add .; git commit -qm a",
    )
    return top


def names(top: Path, *paths: str, limits: Limits | None = HOOK) -> list[str]:
    return find_only_copies(Loss([f"{top}/{path}" for path in paths]), limits).names()


def test_only_a_tool_s_folder_or_a_marker_proves_that_files_can_be_made_again(clean: Path, tmp_path: Path) -> None:
    shell(clean, "mkdir -p node_modules/x env; touch src/a.c node_modules/x/y env/pyvenv.cfg")
    shell(clean, "echo node_modules >> .git/info/exclude")
    loss = Loss([f"{clean}/{name}" for name in ("src", "node_modules", "node_modules/x", "env", "missing")])

    assert set_aside(f"{tmp_path}/undo", loss, what="rm", by="pytest") is None
    assert not (tmp_path / "undo").exists()

    shell(clean, "mkdir build; touch build/x src/a.o; cp /bin/sh program")
    assert names(clean, "src", "build/x", "program") == ["build/x", "program", "src/a.o"]


def test_a_source_folder_in_which_cmake_has_built_is_no_build_output(clean: Path) -> None:
    shell(
        clean,
        "mkdir -p tool/debug; touch tool/CMakeLists.txt tool/main.c tool/CMakeCache.txt tool/debug/CMakeCache.txt",
    )
    assert find_only_copies(Loss([f"{clean}/tool"])).names() == [
        "tool/CMakeCache.txt",
        "tool/CMakeLists.txt",
        "tool/main.c",
    ]


def test_a_project_that_is_its_own_python_environment_is_no_build_output(clean: Path) -> None:
    shell(clean, "mkdir -p tool/env; touch tool/pyvenv.cfg tool/main.py tool/requirements.txt tool/env/pyvenv.cfg")
    assert find_only_copies(Loss([f"{clean}/tool"])).names() == [
        "tool/main.py",
        "tool/pyvenv.cfg",
        "tool/requirements.txt",
    ]


def test_a_large_ignored_folder_is_work(clean: Path) -> None:
    (clean / "data").mkdir()
    (clean / "data/set").write_bytes(bytes(IGNORED_BYTES_MAX + 1))
    shell(clean, "mkdir build; touch .env build/.env data/.env")

    assert names(clean, "data", ".env", "build/.env") == [".env", "build/.env", "data/.env", "data/set"]
    assert names(clean, "data", limits=None) == ["data/.env", "data/set"]


@pytest.mark.parametrize(
    "hidden", ["true", "git update-index --assume-unchanged src/a.c", "git update-index --skip-worktree src/a.c"]
)
def test_an_edit_of_the_same_size_and_time_is_seen(clean: Path, hidden: str) -> None:
    shell(clean, f"{hidden}; touch -r src/a.c ../time; echo b > src/a.c; touch -r ../time src/a.c")

    assert names(clean, "src") == ["src/a.c"]


def test_a_clone_counts_only_with_something_that_was_not_pushed(clean: Path) -> None:
    shell(clean, "git clone -q . data/clone; git branch merged")
    assert names(clean, "data") == []
    assert names(clean, "data/clone/.git") == [".git/"], "the files that stay need it"
    assert not find_only_copies(Loss(work_tree=str(clean), refs=["refs/heads/merged", "stash@{0}"]))

    shell(clean, "git -C data/clone commit -q --allow-empty -m mine")
    assert "data/clone/.git/" in names(clean, "data")


def test_a_repository_that_git_cannot_read_is_saved_whole(clean: Path) -> None:
    (clean / ".git/index").write_bytes(b"damaged")

    assert names(clean, "") == [".git/", ".gitignore", "src/a.c"]
    assert find_only_copies(Loss([str(clean)], [EDITED])).names() == [".gitignore", "src/a.c"]


def test_files_outside_a_repository_are_saved_unless_the_hook_finds_them_in_a_temporary_folder(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("TMPDIR", str(tmp_path))
    shell(tmp_path, "mkdir notes .git; touch notes/a; mkfifo notes/pipe")

    assert (names(tmp_path, "notes", limits=None), names(tmp_path, "notes")) == (["a"], [])


def test_no_program_of_the_repository_runs_and_git_gets_nothing(tmp_path: Path) -> None:
    tree, mark = make_busy_tree(tmp_path.resolve() / "shop"), tmp_path / "ran"
    (tmp_path / "spy").write_text(f"#!/bin/sh\ntouch {mark}; cat\n")
    (tmp_path / "spy").chmod(0o755)
    settings = (
        "filter.f.clean",
        "filter.f.smudge",
        "core.fsmonitor",
        "diff.external",
        "diff.f.textconv",
        "core.pager",
        "gpg.program",
        "core.alternateRefsCommand",
    )
    shell(
        tree,
        "".join(f"git config {name} {tmp_path}/spy; " for name in settings)
        + "git config log.showSignature true; echo '* filter=f diff=f' > .git/info/attributes",
    )
    shell(
        tree,
        f"touch src/*.c; for hook in post-index-change reference-transaction; do cp {tmp_path}/spy .git/hooks/$hook; "
        "done",
    )
    before = shell(tree, "find .git -type f -exec cksum {} + | sort")

    assert set_aside(
        f"{tmp_path}/undo",
        Loss([f"{tree}/src", f"{tree}/.env"], work_tree=str(tree), staged=True, refs=["refs/stash"]),
        what="all",
        by="pytest",
    )
    assert not mark.exists()
    assert shell(tree, "find .git -type f -exec cksum {} + | sort") == before


def test_copies_are_private_and_no_link_is_followed(clean: Path, tmp_path: Path) -> None:
    shell(tmp_path, "mkdir outside; echo secret > outside/a.c")
    shell(clean, "rm -r src; ln -s ../outside src; mkdir -p new/deep; echo x > new/deep/x; chmod -R 777 new")
    copy = set_aside(
        f"{tmp_path}/undo",
        [Loss([str(clean)], [EDITED]), Loss([f"{clean}/src", f"{clean}/new"])],
        what="rm",
        by="pytest",
    )

    assert copy is not None
    assert copy.files == ("new/deep/x", "src")
    assert shell(tmp_path, "find undo ! -type l \\( -perm -040 -o -perm -004 \\); grep -rl secret undo || true") == ""
    with pytest.raises(OSError, match=r"Not a directory|Too many levels"):
        (parents := Parents()).of(f"{clean}/src/a.c")
    parents.close()


@pytest.mark.parametrize(
    ("limits", "why"),
    [(Limits(1_000_000, 60), "it is more than 1 MB"), (Limits(10**9, 0), "saving takes more than 0 s")],
)
def test_past_a_limit_nothing_is_kept_and_the_loss_is_named(
    clean: Path, tmp_path: Path, limits: Limits, why: str
) -> None:
    (clean / "film").write_bytes(bytes(1_000_001))

    with pytest.raises(NotSaved, match=why) as raised:
        set_aside(f"{tmp_path}/undo", Loss([f"{clean}/film"]), what="rm", by="pytest", limits=limits)
    assert [os.path.basename(name) for name in raised.value.names] == ["film"]
    assert store.list_copies(f"{tmp_path}/undo") == []
    assert Deadline(0).has_passed


def test_a_large_file_does_not_keep_the_small_ones_from_being_saved(clean: Path, tmp_path: Path) -> None:
    (clean / "film").write_bytes(bytes(1_000_001))
    shell(
        clean, "echo b > src/a.c; echo KEY=1 > .env; git init -q inner; cp film inner/.git/pack; echo c > inner/notes"
    )

    with pytest.raises(NotSaved, match="it is more than 1 MB") as raised:
        set_aside(
            f"{tmp_path}/undo",
            Loss([f"{clean}/{name}" for name in ("film", "src", ".env", "inner")]),
            what="rm",
            by="pytest",
            limits=Limits(1_000_000, 60),
        )
    assert raised.value.names == [f"{clean}/film", f"{clean}/inner/.git/"]
    assert [copy.files for copy in store.list_copies(f"{tmp_path}/undo")] == [(".env", "inner/notes", "src/a.c")]


def test_a_database_that_a_call_names_and_settings_in_build_output_are_saved(clean: Path) -> None:
    shell(clean, "echo dev.db >> .git/info/exclude; mkdir node_modules; touch node_modules/.env node_modules/a")
    (clean / "dev.db").write_bytes(bytes(IGNORED_BYTES_MAX + 1))

    assert names(clean, "dev.db", "node_modules") == ["dev.db", "node_modules/.env"]


def test_a_repeated_call_makes_one_copy(clean: Path, tmp_path: Path) -> None:
    def save() -> store.Copy | None:
        return set_aside(f"{tmp_path}/undo", Loss([f"{clean}/.env"]), what="rm .env", by="pytest")

    (clean / ".env").write_text("1")
    first, again = save(), save()
    (clean / ".env").write_text("22")

    assert first == again
    assert [save(), first] == store.list_copies(f"{tmp_path}/undo")


def test_old_copies_expire_or_make_room_but_those_of_the_last_day_stay(tmp_path: Path) -> None:
    now_ms, third = 1_800_000_000_000, store.STORE_BYTES_MAX // 3
    for days, size, id_ in (
        (14, 1, "uexpired"),
        (9, third, "uolderxx"),
        (5, third, "uoldxxxx"),
        (0, third, "uyoungxx"),
    ):
        (tmp_path / f"{now_ms - days * DAY_MS}-{size}-{id_}").mkdir()
    (tmp_path / f"{now_ms - 2 * DAY_MS}-ukilledx.part").mkdir()

    def left() -> list[str]:
        return sorted(name[-8:] for name in os.listdir(tmp_path) if name != "deleted")

    assert not store.make_room(str(tmp_path), now_ms, 3 * third)
    assert left() == ["uolderxx", "uoldxxxx", "uyoungxx"]
    assert store.make_room(str(tmp_path), now_ms, third)
    assert left() == ["uoldxxxx", "uyoungxx"]
    assert [(one.id, one.reason) for one in list_deleted(str(tmp_path))] == [
        ("uexpired", "expired"),
        ("uolderxx", "limit"),
    ]
    shutil.rmtree(tmp_path)
    assert store.make_room(str(tmp_path), now_ms)


def test_the_trees_of_tasks_count_only_against_the_budget(tmp_path: Path) -> None:
    now_ms = 1_800_000_000_000
    for days, size, ending in (
        (2, 1, "uofagent"),
        (2, 2 * store.STORE_BYTES_MAX, "uoldtree-moved"),
        (0, store.STORE_BYTES_MAX, "unewtree-moved"),
    ):
        (tmp_path / f"{now_ms - days * DAY_MS}-{size}-{ending}").mkdir()

    assert store.make_room(str(tmp_path), now_ms, 1)
    assert len(store.list_copies(str(tmp_path))) == 3
    assert store.make_room(str(tmp_path), now_ms, 2 * store.STORE_BYTES_MAX, kind=store.MOVED)
    assert [copy.id for copy in store.list_copies(str(tmp_path))] == ["unewtree", "uoldtree", "uofagent"]


def test_a_branch_does_not_rest_on_its_own_remote_one_and_a_tag_is_not_pushed(clean: Path) -> None:
    shell(clean, "git clone -q . data/clone; cd data/clone; git tag kept $(git commit-tree -m only HEAD^{tree})")
    shell(clean, "git branch idea $(git commit-tree -m idea HEAD^{tree}); git update-ref refs/remotes/origin/idea idea")

    assert find_only_copies(Loss(work_tree=str(clean), refs=["refs/heads/idea"])).names() == ["refs/heads/idea"]
    assert "data/clone/.git/" in names(clean, "data")


def test_builds_make_room_first_and_of_those_the_repeated_ones(clean: Path, tmp_path: Path) -> None:
    def save(name: str, text: str) -> store.Copy | None:
        (clean / name).write_text(60 * text)
        loss = Loss([f"{clean}/{name}"])
        return set_aside(f"{tmp_path}/undo", loss, what=f"rm {name}", by="claude", limits=Limits(999, 60, 250))

    shell(clean, "mkdir build vendor")
    notes, model = save("vendor/not-ignored", "a"), save("build/model", "b")
    *_, older, newest = [save("build/app", text) for text in "cdefg"]
    assert store.list_copies(f"{tmp_path}/undo") == [newest, older, model, notes]

    drafts = [save("draft", text) for text in "hij"]
    assert store.list_copies(f"{tmp_path}/undo") == [*reversed(drafts), notes]


def test_the_project_that_has_the_most_makes_room(clean: Path, tmp_path: Path, monkeypatch) -> None:
    def save(top: Path, text: str) -> store.Copy | None:
        (top / "draft").write_text(60 * text)
        return set_aside(
            f"{tmp_path}/undo", Loss([f"{top}/draft"]), what=text, by="claude", limits=Limits(999, 60, 150)
        )

    monkeypatch.setattr("node.base.storage.disk_budget.YOUNG_MS", 0)
    shell(clean, "git init -q ../other")
    other, _, newest = save(clean.with_name("other"), "a"), save(clean, "b"), save(clean, "c")
    assert store.list_copies(f"{tmp_path}/undo") == [newest, other]

    monkeypatch.setattr("node.base.storage.disk_budget.YOUNG_MS", DAY_MS)
    shell(clean, "git init -q ../third")
    assert all([save(clean, "d"), save(clean.with_name("other"), "e"), save(clean.with_name("third"), "f")])
    with pytest.raises(NotSaved, match="of the last day fill"):
        save(clean.with_name("third"), "g")
