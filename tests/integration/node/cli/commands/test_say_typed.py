"""A typed command is told from a script's, with real shells on a terminal."""

import os
import select
import shutil
import subprocess
import sys
from contextlib import contextmanager
from pathlib import Path

import pytest

ROOT = Path(__file__).parents[5]
PROBE = f"""\
import sys
sys.path.insert(0, {str(ROOT)!r})
from node.cli.commands.say.typed import is_typed
print("<%s>" % is_typed())
"""
LINES = {
    "./probe": True,
    "./probe | cat": True,
    "cat script | ./probe": True,
    "true; ./probe": True,
    "time ./probe": True,
    "env A=1 ./probe": True,
    "./uv run ./probe": True,
    "sh script": False,
    "sh script | cat": False,
    "./uv run sh script": False,
    "bash -c './probe; true'": False,
    "bash -c './uv run ./probe; true'": False,
    f"{sys.executable} -S script.py": False,
    f"{sys.executable} -S own_group.py": False,
}


@pytest.fixture
def folder(tmp_path):
    files = {
        "probe": f"#!/bin/sh\nexec {sys.executable} probe.py\n",
        "probe.py": PROBE,
        "script": "./probe\n",
        "run": '"$@"\n',
        "script.py": "import subprocess; subprocess.run('./probe')",
        "own_group.py": "import subprocess; subprocess.run('./probe', process_group=0)",
    }
    for name, text in files.items():
        (tmp_path / name).write_text(text)
    (tmp_path / "probe").chmod(0o755)
    (tmp_path / "uv").symlink_to("/bin/sh")  # With the file `run`, a parent of that name.
    return tmp_path


@contextmanager
def on_terminal(words, folder, *, controlling=True):
    ours, theirs = os.openpty()
    with subprocess.Popen(
        words,
        cwd=folder,
        env={"PATH": os.environ["PATH"], "HOME": str(folder), "TERM": "dumb"},
        preexec_fn=(lambda: os.login_tty(0)) if controlling else None,
        **dict.fromkeys(("stdin", "stdout", "stderr"), theirs),
    ) as process:
        try:
            yield ours
        finally:
            process.kill()
            os.close(ours)
            os.close(theirs)


def verdict(terminal):
    shown = b""
    while b"<True>" not in shown and b"<False>" not in shown:
        assert select.select([terminal], [], [], 60)[0], shown
        shown += os.read(terminal, 4096)
    return b"<True>" in shown


@pytest.mark.parametrize(("shell", "option"), [("bash", "--norc"), ("zsh", "-f"), ("fish", "--no-config")])
def test_lines_at_an_interactive_shell(folder, shell, option):
    if not shutil.which(shell):
        pytest.skip(f"{shell} is not installed")
    with on_terminal([shell, option], folder) as terminal:
        for line, typed in LINES.items():
            os.write(terminal, f"{line}\n".encode())
            assert verdict(terminal) == typed, line


@pytest.mark.parametrize("controlling", [True, False])
def test_the_terminals_own_command_is_typed_but_not_that_of_its_script(folder, controlling):
    with on_terminal(["./probe"], folder, controlling=controlling) as terminal:
        assert verdict(terminal)
    if controlling or sys.platform == "linux":
        with on_terminal(["sh", "script"], folder, controlling=controlling) as terminal:
            assert not verdict(terminal)


def test_nothing_is_typed_without_a_terminal(folder):
    assert subprocess.run("./probe", cwd=folder, input=b"", capture_output=True).stdout == b"<False>\n"
