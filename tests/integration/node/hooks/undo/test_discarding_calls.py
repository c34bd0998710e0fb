"""What a tool call discards (``node.hooks.undo.calls``, ``node.hooks.undo.git_calls``, ``node.hooks.undo.globs``),
and which calls load that reader.
"""

from __future__ import annotations

import os
import subprocess

import pytest

from node.hooks.gate.call import Call
from node.hooks.undo import globs
from node.hooks.undo.calls import Discards, discards_of
from node.undo.loss import EDITED, IGNORED, UNTRACKED
from node.undo.only_copies import find_only_copies
from tests.support.fakes.gate import Gate

LETTERS = {EDITED: "e", UNTRACKED: "u", IGNORED: "i"}
SHELL = {
    "git reset --hard": ". e staged",
    "cd src && sudo git reset -q --merge": ". e staged",
    "git reset --hard origin/main": ". e staged",
    "git add -A && git reset --hard": ". eu staged",
    "git reset --hard && git clean -fd": ". e staged | . u",
    "git reset": "staged",
    "git -C src checkout .": "src e",
    "git checkout src/a.py README": "README src/a.py e",
    "git checkout v1 -- src": "src e staged",
    "git checkout v1 src": "src e staged",
    "git checkout -f v1": ". e staged",
    "git checkout -- 'src/*.py'": "src e",
    'git checkout -- "$FILE"': ". e",
    "git switch --discard-changes v1": ". e staged",
    "cd src; git restore :/ ':!README'": ". e",
    "git restore --staged src": "src staged",
    "git restore -SW -s v1 src": "src e staged",
    "git --work-tree=../fix checkout .": "../fix e",
    "for d in ../f*; do git -C $d reset --hard; done": "../fix e staged",
    'git -C "$DIR" reset --hard': ". e staged",
    "bash -c 'cd src && git clean -fd'": "src u",
    "git clean -fdx": ". iu",
    "git clean -fX src": "src i",
    "git rebase --abort": ". e staged",
    "git diff | git apply -R": ". e staged",
    "git rm -rf src": "src e staged",
    "git mv -f README src/a.py": "src/a.py eiu",
    "git stash drop": "stash@{0}",
    "git stash drop 'stash@{2}'": "stash@{2}",
    "git stash drop -q 1": "stash@{1}",
    "git stash clear": "refs/stash",
    "git stash pop; git stash drop": "refs/stash",
    "git stash -u && git stash drop": ". eu staged | refs/stash",
    "git stash -a && git stash clear": ". eu staged | . i | refs/stash",
    "git branch -D one two": "refs/heads/one refs/heads/two",
    "git branch | xargs git branch -D": "refs/heads/*",
    "git worktree remove --force ../fix": "../fix eiu",
    "git worktree remove fix": "../fix eiu",
    "rm README absent src": "README eiu",
    "rm -rf src/ ~/notes": "src eiu | ../notes eiu",
    "rm src/{a,b}.py": "src/a.py eiu | src/b.py eiu",
    "rm -r *": "README app link src eiu",
    "rm 'app/[id]/page.tsx'": "app/[id]/page.tsx eiu",
    "rm link": "link eiu",
    "unlink .env": ".env eiu",
    'rm -rf "$OUT"': ". eu",
    'rm "$DIR/.env"': ".env eiu",
    "find . -name '*.py' -delete": "src/a.py src/b.py eiu",
    "find src -type f -exec rm {} +": "src/a.py src/b.py src/local.toml eiu",
    "find . -mindepth 1 -delete": ".env .git .gitignore README app link src eiu",
    "find . -type f -not -path './.git/*' -exec rm {} +": (
        ".env .gitignore README app/[id]/page.tsx src/a.py src/b.py src/local.toml eiu"
    ),
    "find . -delete": ". eiu",
    "find . -name .git -prune -o -path '*.toml' -print0 | xargs -0 rm": "src/local.toml eiu",
    "find src -type f ! \\( -name '*.py' -o -name '*.md' \\) -delete": "src/local.toml eiu",
    "find src -type l; rm src/*": "src/a.py src/b.py src/local.toml eiu",
    'find . -size "+$SIZE" -delete': ". eu | . i",
    "find . -regex '.*toml' -exec rm {} +": ". eu | . i",
    "find . -name '*.tsx' | xargs rm": "app/[id]/page.tsx eiu",
    "git ls-files -o | xargs rm": ". eu",
    "mv README gone && rm gone": "README eiu",
    "cp README .env": ".env eiu",
    "cp README link": "src/a.py eiu",
    "mv README link": "link eiu",
    "ln -sf README .env": ".env eiu",
    "cp ~/template/src/*.py src": "src/a.py eiu",
    "cp -r ~/template/. .": "src/a.py eiu",
    "rsync -a --delete ~/template/src/ src": "src eiu",
    "git show HEAD:README > README": "README eiu",
    "{ echo a; } >| link": "src/a.py eiu",
    'echo a > "$OUT"': "",
    "echo a | tee .env": ".env eiu",
    "truncate -s0 README": "README eiu",
    "dd if=/dev/zero of=README": "README eiu",
    "sed -i s/a/b/ .env README": ".env eiu",
    "apply_patch <<EOF\n*** Begin Patch\n*** Delete File: README\n*** End Patch\nEOF": "README eiu",
}
NOT_READ = (
    "ls",
    "git status",
    "git commit -am x",
    "git checkout -b new",
    "git switch main",
    "git stash",
    "git stash pop",
    "git branch -d one",
    "git checkout main",
    "git worktree add ../x",
    "git rebase main",
    "echo a > new",
    "echo a >> README",
    "make 2>/dev/null",
    "rm -rf absent",
    "cp README new",
    "mv README new",
    "touch README",
    "mkdir -p src",
    "chmod +x README",
    "sed -i s/a/b/ README",
)
HARMLESS = (
    "git checkout -q main",
    "git reset --soft HEAD~",
    "git clean -n",
    "git rm README",
    "find . -name '*.pyc' -delete",
    "cp -n README .env",
    "find . -type d -empty -delete",
    "echo a | tee -a README",
    'rm -rf "$(mktemp -d)"',
    "ls > /dev/tty",
    "cp README src",
    'cp README "/usr/$NEW"',
    "cd ~/notes && git reset --hard",
)


@pytest.fixture(scope="module")
def shop(tmp_path_factory):
    gate = Gate(tmp_path_factory.mktemp("calls").resolve())
    for name in ("README", "src/a.py", "app/[id]/page.tsx"):
        gate.write("one\n", name)
    gate.write(".env\n/src/local.tom[l]\n*.py[cod]\n.idea/*\n", ".gitignore")
    gate.commit()
    for name in (".env", "src/b.py", "src/local.toml", "../notes/a", "../template/src/a.py", "../template/src/c.py"):
        gate.write("two\n", name)
    for name in ("build", "web", "db/migrations", "db"):
        (gate.shop / name).rmdir()
    (gate.shop / "link").symlink_to("src/a.py")
    gate.git("worktree", "add", "-q", "../fix")
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("HOME", str(gate.home))
        yield gate.shop


def read(shop, given, tool="Bash") -> str:
    call = Call(str(shop), tool, {"command": given} if isinstance(given, str) else given)
    lines = []
    found = discards_of(call) if call.may_discard() else Discards()
    for one in found.losses:
        words = sorted({os.path.relpath(path, shop) for path in one.paths})
        words += (
            ["".join(sorted(LETTERS[kind] for kind in one.kinds))] * bool(words and one.kinds)
            + ["staged"] * one.staged
            + list(one.refs)
        )
        lines.append(" ".join(words))
    return " | ".join(lines)


def test_each_command_names_what_it_discards(shop):
    assert {line: read(shop, line) for line in SHELL} == SHELL


def test_other_commands_discard_nothing_and_most_do_not_load_the_reader(shop):
    assert [line for line in NOT_READ if Call(str(shop), "Bash", {"command": line}).may_discard()] == []
    assert [line for line in HARMLESS if read(shop, line)] == []


def test_the_file_tools_discard_only_by_deleting_or_by_overwriting_more_than_an_edit_does(shop):
    def patch(line: str) -> str:
        return read(shop, f"*** Begin Patch\n*** {line}\n*** End Patch", "apply_patch")

    assert [read(shop, {"file_path": name}, "Write") for name in (".env", "src/local.toml", "README", "new")] == [
        ".env eiu",
        "",
        "",
        "",
    ]
    assert not any(
        Call(str(shop), tool, {"file_path": name}).may_discard()
        for tool, name in (("Write", "src/a.py"), ("Write", "src/b.py"), ("Edit", ".env"))
    )
    assert [patch(f"{verb} File: src/a.py") for verb in ("Delete", "Add", "Update")] == ["src/a.py eiu"] * 2 + [""]
    assert (patch("Add File: .env"), patch("Update File: README\n*** Move to: src/b.py")) == (
        ".env eiu",
        "src/b.py eiu",
    )


def test_a_write_that_drops_much_of_a_file_discards_it(shop):
    lines = [f"entry {number}\n" for number in range(8)]
    (shop / "log.md").write_text("".join(lines))
    for kept, expected in ((0, "log.md eiu"), (5, "log.md eiu"), (6, ""), (8, "")):
        given = {"file_path": "log.md", "content": "".join(lines[:kept])}
        assert Call(str(shop), "Write", given).may_discard() == bool(expected)
        assert read(shop, given, "Write") == expected
        added = "".join(f"+{line}" for line in lines[:kept])
        assert read(shop, f"*** Begin Patch\n*** Add File: log.md\n{added}*** End Patch", "apply_patch") == expected


def test_the_forms_of_codex_are_read(shop):
    assert read(shop, {"cmd": "rm a.py", "workdir": "src"}, "exec_command") == "src/a.py eiu"
    assert read(shop, {"command": ["bash", "-lc", "git restore src"]}, "shell") == "src e"


def test_a_wildcard_among_too_many_files_means_its_folder(shop, monkeypatch):
    monkeypatch.setattr(globs, "ENTRIES_MAX", 1)
    assert read(shop, "rm src/*.py") == read(shop, "find src -name b.py -links 1 -delete") == "src eu | src i"
    assert read(shop, "find . -name local.toml -delete") == "src/local.toml eiu"
    assert read(shop, "find . -name '*.pyc' -delete") == ""
    assert read(shop, "find . -name '*.pyc' -links 1 -delete") == ". eu"


@pytest.mark.parametrize(
    "line",
    [
        "find . -type f -size +50k -delete",
        "find . -size +50k -exec ls -l {} \\; -exec rm -f {} +",
        "find . -size +50k -print0 | xargs -0 rm",
        "find . -size +50k | sort | xargs -I{} rm {}",
        "find . -size +50k -exec sh -c 'rm \"$1\"' _ {} \\;",
        "find . -size +50k -printf '%p\\n' | xargs rm",
        'find . -size +50k | while read f; do rm "$f"; done',
        "rm $(find . -size +50k)",
        "find . -name '*.md' -o -size +50k -type f -delete",
    ],
)
def test_a_find_from_the_top_has_its_ignored_files_saved(tmp_path, line):
    gate = Gate(tmp_path.resolve())
    gate.write("runs/\n", ".gitignore")
    gate.commit()
    gate.write("w" * 60_000, "runs/7/model.pt")
    losses = discards_of(Call(str(gate.shop), "Bash", {"command": line})).losses
    assert str(gate.shop / "runs/7/model.pt") in find_only_copies(losses).files
    subprocess.run(["bash", "-c", line], cwd=gate.shop, check=True, capture_output=True)
    assert not (gate.shop / "runs/7/model.pt").exists()


def test_the_dry_run_of_a_find_changes_nothing(shop):
    before = sorted(shop.rglob("*"))
    for action in ("-fprint made", "-fls made", "-exec touch made \\;", "-execdir touch made {} +", "-name -exec"):
        read(shop, f"find . {action} -delete")
    assert sorted(shop.rglob("*")) == before


def test_the_description_has_no_argument_that_may_be_a_secret(shop):
    line = "git -c http.extraHeader=hunter2 checkout .; echo hunter2 > .env; curl -u a:hunter2 -o README example.org"
    assert discards_of(Call(str(shop), "Bash", {"command": line})).what == "git checkout .; > .env; curl"
