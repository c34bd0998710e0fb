"""Snapshots around calls (``node.undo.snapshots``), and taking a call back (``node.undo.history``,
``node.undo.revert``, ``node.undo.outcome``, ``node.undo.destroyed``,
``node.undo.record``, ``node.undo.renames``, ``node.undo.own_writes``)."""

from __future__ import annotations

import os
import random
import re
import shlex
import shutil
import time
from pathlib import Path

import pytest

from node.cli.console import Console
from node.hooks import save_before_call
from node.hooks.undo.background import BackgroundSnapshots
from node.hooks.undo.markers import call_name, drop_marker
from node.hooks.unsaved import UNSAVED, note_names
from node.machines.upkeep.rescue import list_only_copies, rescue_one
from node.undo.snapshots import changing, scan, selection, tree_store
from node.undo.snapshots.prune import expire
from node.undo.snapshots.recorder import Recorder
from node.undo.store import KEPT_MS
from tests.support.fakes.commands import call_here
from tests.support.fakes.database_server import checked_rows, open_database_server
from tests.support.fakes.destroyed import make_busy_tree, picture, shell
from tests.support.fakes.watched import Watched

START = "git init -q; printf '.env\\ndata/\\nout/\\n' > .gitignore; seq 9 | tee a b; git add .; git commit -qm a"


@pytest.fixture
def shop(tmp_path, monkeypatch) -> Path:
    monkeypatch.setenv("HOME", str(tmp_path.resolve()))
    (top := tmp_path.resolve() / "shop").mkdir()
    shell(top, START)
    return top


@pytest.fixture
def agent(shop) -> Watched:
    return Watched(shop.with_name("home"), shop)


def contents(top: Path) -> dict[str, tuple[int, bytes]]:
    paths = [path for path in top.rglob("*") if ".git" not in path.parts and (path.is_symlink() or path.is_file())]
    return {
        str(path.relative_to(top)): (
            path.lstat().st_mode,
            bytes(path.readlink()) if path.is_symlink() else path.read_bytes(),
        )
        for path in paths
    }


def reasons(rows: list[dict[str, str]]) -> dict[str, str]:
    return {row["path"]: row["reason"] for row in rows}


def fill(top: Path, rng: random.Random) -> None:
    for _ in range(8):
        path = (
            top / rng.choice(["", "src", "src/dé ep", "data", "out", "api", "tree"]) / rng.choice(["a", "c\nd", ".env"])
        )
        path.parent.mkdir(parents=True, exist_ok=True)
        path.unlink(missing_ok=True)
        if rng.random() < 0.1:
            path.symlink_to(f"nowhere{rng.random()}")
            continue
        text = "".join(f"{rng.random()}\r\n" for _ in range(9)).encode()
        path.write_bytes(rng.choice([text, text, text, b"\0" + rng.randbytes(50), b"\0" + rng.randbytes(30_000)]))
        path.chmod(rng.choice([0o644, 0o600, 0o755]))


MEANS = (
    "rm -f {file}",
    ": > {file}",
    "sed -i.old 1d {file}",
    "mv {file} {other}",
    "rm {file}; mkdir {file}; echo x > {file}/x",
    "cp -p {file} ../time; printf X | dd of={file} conv=notrunc; touch -r ../time {file}",
    "chmod 700 {file}",
    "rm -rf {folder}",
    "rm -rf {folder}; ln -s nowhere {folder}",
    "find . -name .env -delete",
    "git -C {repository} reset --hard",
    "git -C {repository} clean -fdx",
    "git -C {repository} stash -u; git -C {repository} stash drop",
)


@pytest.mark.parametrize("seed", [0, 6])
def test_each_destroyed_file_is_back_or_named_and_no_later_work_is_gone(agent, shop, monkeypatch, seed):
    rng = random.Random(seed)
    monkeypatch.setattr(selection, "BYTES_MAX", 50_000)
    monkeypatch.setattr(selection, "BLOCK_BYTES", 4)
    shell(shop, f"printf 'api\\ntree\\n' > .git/info/exclude; git worktree add -q tree; mkdir api; cd api; {START}")
    fill(shop, rng)
    shell(shop, "for top in . api tree; do git -C $top add .; git -C $top commit -q --allow-empty -m b; done")
    for _ in range(3):
        fill(shop, rng)
        shell(shop, rng.choice(["", "git add .", "git commit -qam c --allow-empty"]))
        before = contents(shop)
        files = [shlex.quote(name) for name in sorted(before) if not (shop / name).is_symlink() and ".git" not in name]
        places = {"folder": rng.choice(["src", "data", "out"]), "repository": rng.choice([".", "api", "tree"])}
        means = [one.format(file=rng.choice(files), other=rng.choice(files), **places) for one in rng.sample(MEANS, 3)]
        id_ = rng.choice([agent.run, agent.script])(f"set +e; {'; '.join(means)}; true")
        after, work = contents(shop), f"later {rng.random()}\n".encode()
        edited = rng.sample(sorted(name for name in after if not (shop / name).is_symlink()), 4)
        for name in edited:
            (shop / name).write_bytes(after[name][1] + work)
        later, refs = contents(shop), shell(shop, "git for-each-ref refs/heads")

        done = agent.undo(id_, "--changed")

        now, named = contents(shop), reasons(done["not_restored"])
        for name, old in before.items():
            if name in named:
                is_edited = any(one == name or one.startswith(f"{name}/") for one in edited)
                assert is_edited if named[name] == "changed_since" else len(old[1]) > 30_000, (means, named)
            elif name in edited:
                assert now[name] == (old[0], old[1] + work), means
            else:
                assert now.get(name) == old, (means, name)
        for name in edited:
            assert now[name] == later[name] or name in done["merged"], means
        assert (agent.undo(id_, "--changed")["restored"], contents(shop)) == ([], now)
        assert shell(shop, "git for-each-ref refs/heads") == refs
        for path in list(shop.rglob("x")):  # The next round needs these names again.
            shutil.rmtree(path.parent)
        shell(shop, "find . -lname nowhere -delete")


def append(path: Path, line: str) -> None:
    with open(path, "a") as file:
        print(line, file=file)


@pytest.mark.parametrize("seed", [2, 5])
def test_the_hinted_command_brings_back_each_destroyed_file_and_takes_nobody_s_writes(agent, shop, seed):
    """A person, a second agent and a server with a database all write during each call."""
    rng, other = random.Random(seed), Watched(Path(agent.home.data_dir), shop)
    shell(shop, f"printf 'api\\nvar\\n' > .git/info/exclude; mkdir api var; cd api; {START}")
    fill(shop, rng)
    shell(shop, "for top in . api; do git -C $top add .; git -C $top commit -q --allow-empty -m b; done")
    with open_database_server(shop / "var/db", ["wal", "delete"][seed % 2]) as server:
        for round_ in range(3):
            fill(shop, rng)
            shell(shop, f"git add {rng.choice(['.', 'b'])}; echo only copy {round_} | tee lost{round_} >> b")
            before = {name: file for name, file in contents(shop).items() if not name.startswith("var/")}
            plain = [name for name in sorted(before) if not (shop / name).is_symlink() and ".git" not in name]
            places = {"folder": rng.choice(["src", "data"]), "repository": rng.choice([".", "api"])}
            targets = rng.sample([name for name in plain if name != f"lost{round_}"], 4)
            means = [
                one.format(file=shlex.quote(targets[at]), other=shlex.quote(targets[at + 2]), **places)
                for at, one in enumerate(rng.sample(MEANS, 2))
            ]
            line = f"set +e; rm lost{round_}; {'; '.join(means)}; true".replace("-fdx", "-fdx -e var")
            server.execute("BEGIN")
            server.add_row()  # The first snapshot has the journal of this transaction.
            id_ = agent.begin(rng.choice([line, "./tidy.sh"]))
            server.execute("COMMIT")
            shell(shop, line)
            after = contents(shop)
            server.add_row()
            server.execute(rng.choice(["SELECT 1", "PRAGMA wal_checkpoint(TRUNCATE)"]))
            intact = [name for name in plain if after.get(name) == before[name] and name not in targets]
            by_person, by_edit, by_script = rng.sample(intact, 3)
            append(shop / by_person, "person")
            append(shop / f"new{round_}", "person")
            edit = other.begin({"file_path": by_edit}, "Edit")
            append(shop / by_edit, "edit")
            other.end(edit)
            other.script(f"echo script >> {shlex.quote(by_script)}")
            agent.end(id_)
            server.add_row()
            written = {name: contents(shop)[name] for name in (by_person, by_edit, by_script, f"new{round_}")}
            assert "var/" not in agent.told

            done = agent.undo(*re.findall(r"`hivemesh undo (.*?)`", agent.told)[0].split())

            server.add_row()
            now = contents(shop)
            assert [name for name in written if now.get(name) != written[name]] == [], (line, done)
            assert done["not_restored"] == [], line
            assert {by_person, by_script} <= set(done["left_alone"]), line
            for name, old in before.items():
                is_wiped = name not in after or not after[name][1] or (name == "b" and b"only" not in after[name][1])
                is_moved = name not in now and any(now[other] == old != before.get(other) for other in now)
                if is_wiped and not is_moved and not name.startswith("out/"):
                    assert now.get(name) == old, (line, name)
                elif name not in written and now.get(name) != old:
                    assert (name in done["left_alone"], now.get(name)) == (True, after.get(name)), (line, name)
            for path in list(shop.rglob("x")):
                shutil.rmtree(path.parent)
            shell(shop, "find . -lname nowhere -delete")
    assert checked_rows(shop / "var/db") == server.rows
    assert shell(shop, "grep -c INSERT var/db.requests") == f"{len(server.rows)}\n"


@pytest.mark.parametrize(
    "line",
    [
        "git checkout .",
        "git restore --staged --worktree .",
        "git checkout stash@{1} -- .",
        "git rm -qrf src",
        "rm -r docs src",
        "cp src/link src/both.c; mv src/edited.c docs/drafts/plan.md",
        "git show HEAD:src/edited.c > src/edited.c",
    ],
)
def test_all_that_a_named_deletion_did_counts_as_destroyed(agent, shop, line):
    agent.folder = make_busy_tree(shop.with_name("busy"))
    shell(agent.folder, "git rm -qf src/intended.c; git checkout -q HEAD src/deleted.c src/removed.c src/link")
    wanted = picture(agent.folder)
    done = agent.undo(agent.run(line), "--destroyed")
    assert (done["not_restored"], done["left_alone"]) == ([], [])
    if "stash" in line:  # What a call has staged stays staged.
        shell(agent.folder, "git reset -q src/edited.c")
    assert picture(agent.folder) == wanted


def test_edits_and_staging_during_a_call_with_an_unknown_target_stay(agent, shop):
    shell(shop, "echo mine | tee c >> a; echo one >> b; git add b; echo two >> b")
    id_ = agent.begin("rm $(cat list)")
    shell(shop, "rm c; echo person >> a; git add b")
    ran = call_here(Path(agent.home.data_dir), "undo", agent.end(id_), "--destroyed")
    assert (ran.code, ran.out) == (0, f"put back in {shop}:\n  c\n")
    assert "may have changed it:\n  a\n" in ran.err
    assert shell(shop, "tail -n1 a; git show :b | tail -n1") == "person\ntwo\n"


@pytest.mark.parametrize("place", ["store", "far/away"])
def test_undo_follows_a_renamed_project_but_not_into_a_copy(agent, shop, monkeypatch, place):
    shell(shop, "mkdir docs; echo mine | tee c d docs/e >> a; git add a")
    named, script = agent.run("git reset --hard; rm -r docs"), agent.script("rm c")
    shell(shop.parent, f"rm shop/d; cp -a shop copy; mkdir far; mv shop {place}")
    monkeypatch.chdir(moved := shop.parent / place)
    between = agent.undo("--all")[0]
    assert (between["path"], between["destroyed"]) == (str(moved), ["d"])
    for id_ in (named, script, between["id"]):
        assert agent.undo(id_, "--destroyed")["not_restored"] == []
    assert shell(moved, "cat c d docs/e; git show :a | tail -n1") == 4 * "mine\n"
    assert (shop.exists(), shop.with_name("copy").joinpath("c").exists()) == (False, False)


def test_small_untracked_files_do_not_push_out_an_edit_of_a_tracked_one(agent, shop, monkeypatch):
    monkeypatch.setattr(selection, "BYTES_MAX", 10 * selection.BLOCK_BYTES)
    shell(shop, "echo mine >> a; touch -t 200001010000 a; mkdir many; cd many; echo x | tee $(seq 12)")
    assert agent.undo(agent.script("git checkout a"), "--destroyed")["restored"] == ["a"]


def test_a_large_file_that_changes_at_every_call_is_saved_once_it_rests(agent, shop, monkeypatch):
    monkeypatch.setattr(scan, "LARGE_BYTES", 1000)
    node = BackgroundSnapshots(agent.home.undo_dir, None)

    def copies() -> int:
        return sum(path.stat().st_size == 5000 for path in Path(agent.home.undo_dir).glob("*/objects/*"))

    for _ in range(8):
        id_ = agent.script("head -c 5000 /dev/urandom > db")
    assert copies() == changing.VERSIONS_MAX
    assert node.warnings() == (f"undo's snapshots of {shop} leave out db (large, and changes at every call)",)
    hint = call_here(Path(agent.home.data_dir), "undo", id_, "--changed").err.rpartition("older: hivemesh undo ")[2]
    assert "db: not compared" in agent.undo(*hint.split(), "--diff")["diff"]
    wanted = (shop / "db").read_bytes()
    agent.script("true")
    id_ = agent.script("rm db")
    assert (agent.undo(id_, "--destroyed")["restored"], (shop / "db").read_bytes()) == (["db"], wanted)
    assert node.warnings() == ()


def test_a_large_file_that_never_rests_is_saved_every_hour():
    state: dict = {}
    saved_at = []
    for call in range(200):
        state["calls_begun"] = call
        if not changing.ChangingFiles(state, 60.0 * call).postpones("db", call, is_urgent=False):
            saved_at.append(call)
    assert saved_at == [0, 1, 2, 3, 63, 123, 183]


@pytest.mark.parametrize("option", ["--changed", "--destroyed"])
@pytest.mark.parametrize("is_interrupted", [False, True])
def test_a_named_deletion_comes_back_with_index_and_stash(agent, shop, is_interrupted, option):
    agent.folder = make_busy_tree(shop.with_name("busy"))
    if is_interrupted:  # Without the call's end, nothing is deleted again.
        shell(agent.folder, "git checkout HEAD src/deleted.c src/removed.c")
    wanted, id_ = picture(agent.folder), agent.begin(line := "git reset --hard; git clean -fdx; git stash drop")
    shell(agent.folder, line)
    assert agent.undo(id_ if is_interrupted else agent.end(id_), option)["not_restored"] == []
    assert picture(agent.folder) == wanted


def test_a_version_that_was_only_staged_comes_back_and_no_filter_runs_in_the_hook(agent, shop):
    shell(shop, "echo staged > a; git add a; echo edited > a; touch b; echo '* filter=f' > .git/info/attributes")
    shell(shop, "git config filter.f.clean 'touch ../ran; cat'; git config core.fsmonitor 'touch ../ran'")
    id_ = agent.begin("./tidy.sh")
    assert not shop.with_name("ran").exists()
    shell(shop, "git config --unset core.fsmonitor; git reset --hard; git prune")
    agent.undo(agent.end(id_), "--changed")
    assert shell(shop, "git show :a; cat a") == "staged\nedited\n"


def test_only_the_whole_copy_replaces_later_work_and_it_says_so(agent, shop):
    shell(shop, "echo mine | tee a b c .env")
    id_ = agent.script(": > a; rm c")
    assert f"a, c. If that was a mistake, your user can run `hivemesh undo {id_} --destroyed`" in agent.told
    shell(shop, "echo later | tee b .env; git commit -qm b b")
    assert [row["changed"] for row in agent.undo("--all")] == [["a", "c"]]
    assert agent.undo(id_, "c")["restored"] == ["c"]
    assert agent.undo(id_, "--changed")["restored"] == ["a"]
    assert reasons(agent.undo(id_, "b")["not_restored"]) == {"b": "changed_since"}
    assert agent.undo(id_, "b", "--overwrite")["restored"] == ["b"]
    assert agent.undo(id_, "--yes")["later_work"] == [".env"]
    assert shell(shop, "cat a b c .env") == 4 * "mine\n"


def test_the_work_of_parallel_calls_stays(agent, shop):
    slow = agent.begin("npm test")
    shell(shop, "seq 2 9 > a")
    edit = agent.begin({"file_path": "a"}, "Edit")
    shell(shop, "echo edit >> a")
    agent.end(edit)
    agent.script("echo other >> b")
    done = agent.undo(agent.end(slow), "--changed")
    assert (done["merged"], reasons(done["not_restored"])) == (["a"], {"b": "shared"})
    assert shell(shop, "cat a b") == shell(shop, "seq 9; echo edit; seq 9; echo other")


def test_an_interrupted_call_stays_listed_and_takes_no_later_work(agent, shop):
    shell(shop, "echo mine | tee a b c")
    id_ = agent.begin("./tidy.sh")
    shell(shop, "git checkout a; rm c; echo later > b")
    drop_marker(agent.open[id_][1])
    agent.script("true")
    done = agent.undo(id_, "--changed")
    assert (done["changed"], done["restored"], reasons(done["not_restored"])) == (None, ["a", "c"], {"b": "unknown"})


@pytest.mark.parametrize(("duration_ms", "words"), [(None, ["--changed"]), (0, ["--changed"]), (0, [])])
def test_edits_while_a_prompt_waits_are_saved_and_a_renewal_after_the_yes_loses_nothing(
    agent, shop, duration_ms, words
):
    shell(shop, "echo first | tee a c")
    id_ = agent.begin("git reset --hard")
    for line in ("echo second | tee a b c", "git reset --hard"):
        shell(shop, line)
        with Recorder(agent.home.undo_dir, str(shop), 600) as recorder:
            recorder.renew(call_name(agent.open[id_][1]))
    assert agent.undo(agent.end(id_, duration_ms), *words)["changed"] == ["a", "b"]
    assert shell(shop, "cat a b c") == 3 * "second\n"


def test_a_second_edit_within_one_tick_of_the_clock_is_seen(agent, shop, monkeypatch):
    monkeypatch.setattr(scan, "mark_of", lambda status: status.st_ino + status.st_size)
    monkeypatch.setattr(scan, "TICK_NS", 600 * 10**9)
    shell(shop, "echo one > a")
    assert agent.undo(agent.script("echo two > a"), "--changed")["restored"] == ["a"]


def test_what_is_left_out_is_named_and_only_its_named_deletion_asks(agent, shop, monkeypatch):
    monkeypatch.setattr(selection, "BYTES_MAX", 20_000)
    monkeypatch.setattr(save_before_call, "SAVE_BYTES_MAX", 20_000)
    shell(
        shop, "mkdir data out node_modules; seq 9999 | tee data/set out/app node_modules/x; echo a | tee data/a out/a"
    )
    agent.script("true")
    assert agent.told.endswith("cannot restore: data/set (too large), out/app (build output).")
    warning = f"undo's snapshots of {shop} leave out data/set (too large)"
    assert BackgroundSnapshots(agent.home.undo_dir, None).warnings() == (warning,)
    agent.run("rm -r node_modules")
    assert (agent.told, agent.asked) == ("", "")
    assert agent.undo(agent.run("rm -r out"), "--changed")["restored"] == ["out/a"]
    assert agent.asked.startswith("it discards out/app,")
    agent.end(agent.begin("rm -r data"))
    assert ("only a part" in agent.told, agent.asked.startswith("it discards data/set,")) == (True, True)
    done = agent.undo(agent.script("rm -r data"), "--changed")
    assert (done["restored"], reasons(done["not_restored"])) == (["data/a"], {"data/set": "too_large"})
    assert ("no copy: data/set" in agent.told, len(note_names(agent.home.gate_dir, UNSAVED))) == (True, 1)


def test_a_folder_that_is_unreadable_or_crowded_does_not_keep_the_rest_from_being_saved(agent, shop, monkeypatch):
    def scandir(folder, real=os.scandir):  # Root reads any folder.
        if os.path.samestat(os.stat(folder), os.stat(shop / "pg")):
            raise PermissionError
        return real(folder)

    shell(shop, "mkdir pg data; echo mine > a; cd data; touch $(seq 30)")
    monkeypatch.setattr(scan, "FOLDER_WATCHED_MAX", 20)
    with monkeypatch.context() as patch:
        patch.setattr(os, "scandir", scandir)
        id_ = agent.script(": > a")
        agent.begin("rm -r pg")
    assert agent.asked.startswith("it discards pg,")
    done = agent.undo(id_, "--changed")
    assert (done["restored"], reasons(done["left_out"])) == (["a"], {"pg/": "unreadable", "data/": "too_many"})


def test_a_plain_folder_below_a_repository_of_dotfiles_is_a_project_with_the_repositories_in_it(agent, shop):
    shell(shop.parent, "git init -q; mkdir work; mv shop work; echo mine | tee work/notes work/shop/a")
    agent.folder = shop.with_name("work")
    assert agent.undo(agent.script("rm notes shop/?"), "--changed")["restored"] == ["notes", "shop/a", "shop/b"]
    assert reasons(agent.undo(agent.script("rm -rf shop"), "--changed")["not_restored"]) == {
        "shop/.git/": "repository_deleted"
    }


def test_a_deleted_repository_comes_back_but_never_over_one_that_has_gone_on(agent, shop):
    shell(shop, f"mkdir api; cd api; {START}; echo mine > a")
    wanted, id_ = picture(shop / "api"), agent.run("rm -rf api")
    assert (agent.undo(id_, "--changed")["not_restored"], picture(shop / "api")) == ([], wanted)
    for line in ("git commit -qam b", "git pack-refs --all"):
        head = shell(shop / "api", f"{line}; git rev-parse HEAD")
        agent.undo(id_)
        assert shell(shop / "api", "git rev-parse HEAD") == head


def test_each_content_is_stored_once_and_a_project_makes_room_only_among_its_own(agent, shop, monkeypatch):
    shell(shop, "git init -q ../other; echo mine | tee ../other/a c; seq 9000 | tee large same")
    other = Watched(Path(agent.home.data_dir), shop.with_name("other")).script("echo more >> a")
    accident, agent.settings = agent.script("rm c"), {"snapshots_bytes_max": 200_000}
    ids = [agent.script("echo more >> a") for _ in range(20)]
    listed = {row["id"] for row in agent.undo("--all")}
    assert ({other, accident, ids[-1]} <= listed, ids[0] in listed) == (True, False)
    sizes = [path.stat().st_size for path in Path(agent.home.undo_dir).glob("*/objects/*")]
    assert sizes.count((shop / "large").stat().st_size) == 1
    (place := shop.parent / "saved").mkdir()
    for one in list_only_copies(agent.home, [Path(agent.home.undo_dir)]):
        rescue_one(agent.home, one, place / one.name)
    assert [path.read_text() for path in place.glob("*/files/*")] == ["mine\n"]
    expire(agent.home.undo_dir, time.time_ns() // 1_000_000 + KEPT_MS + 1000)
    assert tree_store.TreeStore.all_in(agent.home.undo_dir) == []


def test_a_project_without_a_snapshot_is_named_until_the_node_has_built_one(agent, shop):
    node, agent.seconds = BackgroundSnapshots(agent.home.undo_dir, None), 0
    agent.script("true")
    assert ("out of time" in agent.told, f"undo does not protect {shop}:" in node.warnings()[0]) == (True, True)
    node._catch_up(str(shop))
    assert node.warnings() == ()


def test_a_damaged_content_is_named_and_damaged_caches_are_made_again(agent, shop):
    shell(shop, "echo mine > c; echo also > d")
    id_ = agent.script("rm c d")
    shell(Path(agent.home.undo_dir), "cd tree-*; echo mime | tee state tracked $(grep -l mine objects/*)")
    done = agent.undo(id_, "--changed")
    assert (done["restored"], reasons(done["not_restored"])) == (["d"], {"c": "damaged"})
    assert agent.undo(agent.script("rm a d"), "--changed")["restored"] == ["a", "d"]


def test_what_a_program_destroys_after_its_call_is_listed(agent, shop, monkeypatch):
    agent.script("echo mine > c")
    shell(shop, ": > c")
    monkeypatch.chdir(shop)
    listed, row = call_here(Path(agent.home.data_dir), "undo"), agent.undo("--all")[0]
    assert ("between calls" in listed.out, f"hivemesh undo {row['id']} --destroyed" in listed.err) == (True, True)
    assert (row["what"], agent.undo(row["id"], "--changed")["restored"]) == ("between calls", ["c"])


@pytest.mark.parametrize("place", ["shop", "renamed"])
def test_what_undo_wrote_is_no_loss_between_calls_and_hides_none(agent, shop, monkeypatch, place):
    def losses() -> list[list[str]]:
        return [row["destroyed"] for row in agent.undo("--all") if row["what"] == "between calls"]

    shell(shop, "echo my notes > c")
    id_ = agent.run("echo oops > c")
    monkeypatch.chdir(shop := shop.rename(shop.with_name(place)))
    assert agent.undo(id_, "--destroyed")["restored"] == ["c"]
    assert losses() == []
    shell(shop, "echo later work > c")
    assert losses() == [["c"]]
    shell(shop, "rm c")
    agent.undo(id_)
    assert losses() == [["c"], ["c"]]


def test_a_commit_changes_no_file_and_a_filtered_one_comes_back_as_it_was(agent, shop):
    shell(shop, "echo 'c eol=crlf' > .gitattributes; printf 'one\\r\\n' > c")
    assert agent.undo(agent.run("git add .; git commit -qm c"), "--changed")["changed"] == []
    agent.undo(agent.script("rm c"), "--changed")
    assert (shop / "c").read_bytes() == b"one\r\n"


@pytest.mark.parametrize(("answer", "text"), [(True, "later\n"), (False, "mine\n")])
def test_a_person_who_types_the_plain_form_is_offered_to_keep_later_work(agent, shop, monkeypatch, answer, text):
    shell(shop, "echo mine | tee a b")
    id_ = agent.script(": > a")
    shell(shop, "echo later > b")
    for name, value in (("may_ask", True), ("ask", answer)):
        monkeypatch.setattr(Console, name, lambda *_, value=value, **__: value)
    assert "replaces later work in:\n  b\n" in call_here(Path(agent.home.data_dir), "undo", id_).err
    assert shell(shop, "cat a b") == f"mine\n{text}"


def test_all_projects_together_keep_to_the_space_and_the_largest_makes_room(agent, shop):
    shell(shop, "git init -q ../other")
    other = Watched(Path(agent.home.data_dir), shop.with_name("other"))
    agent.settings = other.settings = {"snapshots_bytes_max": 1_000_000}
    large, small = (
        [session.script("head -c 100000 /dev/urandom > a") for _ in range(count)]
        for session, count in ((agent, 8), (other, 4))
    )
    listed = {row["id"] for row in agent.undo("--all")}
    assert ({*small[1:], large[-1]} <= listed, large[1] in listed) == (True, False)
    assert sum(path.stat().st_size for path in Path(agent.home.undo_dir).glob("tree-*/*/*")) <= 1_000_000


def test_a_nearly_full_disk_is_not_filled_and_that_is_said(agent, shop, monkeypatch):
    monkeypatch.setattr("node.undo.loss.FREE_BYTES_MIN", 1 << 62)
    shell(shop, "echo mine > c")
    agent.begin("rm c")
    assert ("no space" in agent.told, "the disk is nearly full" in agent.asked) == (True, True)
    assert "check the disk" in BackgroundSnapshots(agent.home.undo_dir, None).warnings()[0]


def test_a_file_too_large_for_a_snapshot_is_saved_before_a_revision_replaces_it(agent, shop, monkeypatch):
    monkeypatch.setattr(selection, "BYTES_MAX", 100)
    shell(shop, "git rm -q a; git commit -qm b; seq 99 | tee a b")
    agent.undo(agent.run("git reset --hard HEAD~"), "--changed")
    assert shell(shop, "cat a b") == 2 * shell(shop, "seq 99")


def test_an_ignored_dotfile_is_saved_before_it_is_rewritten_although_its_folder_is_no_project(agent, shop):
    shell(shop.parent, "git init -q; echo '*' > .gitignore; mkdir -p .config/nvim; echo mine > .config/nvim/init")
    agent.folder = shop.parent / ".config/nvim"
    id_ = agent.begin({"file_path": "init", "content": "mine\nmore\n"}, "Write")
    shell(agent.folder, "echo more >> init")
    assert agent.undo(agent.end(id_), "--changed")["restored"] == [".config/nvim/init"]


def test_a_script_that_replaces_a_text_has_destroyed_it_and_one_that_edits_it_has_not(agent, shop):
    shell(shop, "mkdir data; seq 40 | tee .env notes a data/cache")
    id_ = agent.script("echo junk | tee .env notes data/cache; seq 30 > a")
    assert "removed: .env, notes. " in agent.told
    assert id_ in call_here(Path(agent.home.data_dir), "undo").out
