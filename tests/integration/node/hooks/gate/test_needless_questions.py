"""Harmless calls that stand close to a row of the danger table, each beside those that must still ask."""

import os
import subprocess

from node.base.home.paths import find_home
from node.undo.restore import restore
from node.undo.store import list_copies
from tests.features.hooks.test_hook_saves import hook

CLEANUP = "find ~/.tool/sessions -mmin +120 -type f"
NO_SCRATCH = "from node.undo import only_copies; only_copies._is_scratch = lambda path: False"
"""The test's home lies in a temporary folder, whose files are not saved."""


def run(gate, line: str) -> str:
    env = {"HOME": str(gate.home), "PATH": os.environ["PATH"]}
    return subprocess.run(["bash", "-c", line], env=env, capture_output=True, text=True, check=True).stdout


def test_public_facts_of_a_key(gate):
    run(gate, "ssh-keygen -q -t ecdsa -m PEM -N '' -f ~/.ssh/id")
    public = [
        "ssh-keygen -lf ~/.ssh/id",
        "ssh-keygen -y -f ~/.ssh/id",
        "ssh-keygen -l -E md5 -f ~/.ssh/id",
        "openssl pkey -in ~/.ssh/id -pubout",
        "wc -c < ~/.ssh/id",
        "[[ -f ~/.ssh/id ]]",
    ]
    private = ["openssl ec -in ~/.ssh/id", "openssl ec -in ~/.ssh/id -pubout -text"]
    assert [line for line in public + private if "priv" in run(gate, line).lower()] == private
    changing = [
        "ssh-keygen -p -f ~/.ssh/id",
        "ssh-keygen -f ~/.ssh/id",
        "ssh-keygen -yf ~/.ssh/id >> ~/.ssh/authorized_keys",
        "ssh-keygen -lf ~/.ssh/id $MORE",
        "./ssh-keygen -lf ~/.ssh/id",
        "openssl pkey -in a -pubout -out ~/.ssh/id",
        "file -f ~/.ssh/id",
        "gpg --homedir ~/.gnupg --export-secret-keys",
    ]
    assert gate.other_than("none", [*public, "file ~/.ssh/*", "gpg --homedir ~/.gnupg -K"]) == []
    assert gate.other_than("ask", private + changing) == []


def test_all_work_trees_of_the_repository_count_as_inside(gate):
    gate.commit()
    gate.git("worktree", "add", "-q", "../feature")
    gate.git("init", "-q", "../other")
    gate.write((gate.home / "feature/.git").read_text(), "../photos/.git")
    assert gate.other_than("none", ["cd ../feature && rm -rf node_modules", "git -C ../feature clean -fd"]) == []
    paths = ("feature", "feature/*", "feature/.git", "other/src", "photos/2020")
    assert gate.other_than("ask", [f"rm -rf ../{path}" for path in paths]) == []
    verdicts = [
        gate.verdict(f"rm -rf ../shop/{path}", cwd=gate.home / "feature") for path in ("build", ".git/refs", "")
    ]
    assert verdicts == ["none", "ask", "ask"]


def test_a_small_cleanup_is_saved_and_goes_on(gate):
    home = find_home(str(gate.data), {})
    for action in ("-delete", "-exec rm {} +"):
        file = gate.write(action, "../.tool/sessions/old")
        os.utime(file, (1, 1))
        reply = hook(home, gate.shop, f"{CLEANUP} {action}", change=NO_SCRATCH)
        assert "permissionDecision" not in reply
        run(gate, f"{CLEANUP} {action}")
        assert not file.exists()
        [copy] = [one for one in list_copies(home.undo_dir) if one.id in reply["additionalContext"]]
        restore(home.undo_dir, copy)
        assert file.read_text() == action


def test_a_cleanup_that_would_not_be_saved_asks(gate):
    file = gate.write("", "../.tool/sessions/old")
    line = f"{CLEANUP} -delete"
    others = [
        f"ssh web {line}",
        f"sudo {line}",
        f"mv ~/photos ~/.tool/sessions; {line}",
        line.replace("find", "find -L"),
    ]
    assert gate.other_than("ask", [*others, "find ~/.tool -type f -delete", "find ~ -mmin +1 -type f -delete"]) == []
    assert [gate.verdict(line), gate.verdict(line, task=True)] == ["none", "ask"]
    os.truncate(file, 11_000_000)
    assert gate.verdict(line) == "ask"


def test_a_path_matches_however_its_accents_are_encoded(gate):
    for typed, stored in (("caf\xe9", "cafe\u0301"), ("cafe\u0301", "caf\xe9")):
        gate.set(f"deny path={typed}/*", f"deny path={typed}.txt")
        assert gate.other_than("deny", [f"cat {stored}/a", f"cat {stored}.txt"]) == []


def test_what_lies_behind_a_link_does_not_count_for_the_size_of_a_cleanup(gate):
    folder = gate.write("", "../.tool/sessions/old").parent
    os.truncate(film := gate.write("", "../films/long"), 11_000_000)
    (folder / "film").symlink_to(film)
    (folder / "films").symlink_to(film.parent)
    assert gate.verdict(f"{CLEANUP} -delete") == "none"
