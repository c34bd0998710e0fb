"""The environment of a job's tasks: a Python project whose dependencies come from a package index on loopback."""

from __future__ import annotations

import base64
import hashlib
import json
import os
import shutil
import subprocess
import threading
import zipfile
from functools import partial
from http.server import SimpleHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

import pytest

from tests.process.jobs import Fleet, open_job_fleet
from tests.process.jobs.test_profile import profile, repository, values
from tests.process.nodes import git
from tests.support.fakes.local_packages import python_files

UV = shutil.which("uv")
pytestmark = pytest.mark.skipif(UV is None, reason="needs uv")
PROJECT = '[project]\nname = "shop"\nversion = "1"\ndependencies = ["first"]\n[tool.uv]\npackage = false\n'
TEST = "import unittest, {0}\nclass T(unittest.TestCase):\n    def test_it(self): assert {0}.NAME == '{0}'\n"


class _Quiet(SimpleHTTPRequestHandler):
    def log_message(self, *_: object) -> None:
        return


def _publish(index: Path, name: str) -> None:
    files = {
        f"{name}.py": f"NAME = '{name}'\n",
        f"{name}-1.dist-info/METADATA": f"Metadata-Version: 2.1\nName: {name}\nVersion: 1\n",
        f"{name}-1.dist-info/WHEEL": "Wheel-Version: 1.0\nRoot-Is-Purelib: true\nTag: py3-none-any\n",
    }
    hashes = {path: base64.urlsafe_b64encode(hashlib.sha256(text.encode()).digest()) for path, text in files.items()}
    record = "".join(f"{path},sha256={one.decode().rstrip('=')},{len(files[path])}\n" for path, one in hashes.items())
    (index / name).mkdir()
    with zipfile.ZipFile(index / name / f"{name}-1-py3-none-any.whl", "w") as wheel:
        for path, text in (files | {f"{name}-1.dist-info/RECORD": record}).items():
            wheel.writestr(path, text)


@pytest.fixture(scope="module")
def shared(tmp_path_factory):
    """One machine, which has uv only in its user's home folder and the index only in that user's settings."""
    index = tmp_path_factory.mktemp("index")
    for name in ("first", "second"):
        _publish(index, name)
    with ThreadingHTTPServer(("127.0.0.1", 0), partial(_Quiet, directory=index)) as server:
        (thread := threading.Thread(target=server.serve_forever, args=(0.02,))).start()
        try:
            with open_job_fleet(tmp_path_factory.mktemp("environment")) as fleet:
                home, url = fleet.home, f"http://127.0.0.1:{server.server_port}"
                (home.user / ".local/bin").mkdir(parents=True)
                shutil.copy(os.path.realpath(UV or ""), home.user / ".local/bin/uv")
                (home.user / ".config/uv").mkdir(parents=True)
                (home.user / ".config/uv/uv.toml").write_text(f'index-url = "{url}"\n')
                home.end()
                home.environ = {key: one for key, one in home.environ.items() if not key.startswith(("UV_", "PIP_"))}
                home.environ["PATH"] = f"{home.user}/.local/bin:{home.user}/bin:/usr/bin:/bin"
                (home.user / ".profile").write_text(f"export PATH={home.environ['PATH']}\n")
                home.up()
                yield fleet
                assert not fleet.network.tracebacks()
        finally:
            server.shutdown()
            thread.join()


@pytest.fixture
def fleet(shared):
    shared.forget()
    return shared


def locked_project(fleet: Fleet, name: str) -> Path:
    top = repository(
        fleet, name, {"pyproject.toml": PROJECT, "tests/__init__.py": "", "tests/test_a.py": TEST.format("first")}
    )
    environ = {"HOME": str(fleet.home.user), "PATH": fleet.home.environ["PATH"]}
    subprocess.run(["uv", "lock", "--quiet"], cwd=top, env=environ, check=True)
    git(fleet.home, top, "add", "-A")
    git(fleet.home, top, "commit", "-q", "-m", "lock")
    return top


def test_a_first_check_that_a_person_names_gets_the_installs_only_if_it_passes_with_them(fleet):
    found = profile(fleet, "edit", locked_project(fleet, "named"), key="check", value="python -m unittest")
    assert values(found) == {"check": "python -m unittest", "setup": "auto"}
    top = repository(fleet, "unneeded", {"pyproject.toml": PROJECT.replace("first", "absent"), "uv.lock": ""})
    assert values(profile(fleet, "edit", top, key="check", value="true")) == {"check": "true"}


def test_a_check_gets_the_local_package_as_the_step_left_it(fleet):
    top = repository(fleet, "local", python_files("uv"))
    environ = {"HOME": str(fleet.home.user), "PATH": fleet.home.environ["PATH"]}
    subprocess.run(["uv", "lock", "--quiet"], cwd=top, env=environ, check=True)
    check = "python -c 'import tax.rate'"
    profile(fleet, "edit", top, key="check", value="true")
    assert profile(fleet, "edit", top, key="setup", value="auto")["stored"]
    plan = f'[[task]]\nname = "a"\nrun = "{check} && echo 1/0 >libs/tax/tax/rate.py"\nverify = "{check}"\n'
    shown = fleet.run(plan, "--yes", cwd=top)
    assert shown["steps"][0]["state"] == "needs_human", shown
    assert "ZeroDivisionError" in json.dumps(shown)


def test_a_step_cannot_plant_something_in_the_cache(fleet):
    """The setup runs a file that the cache's key does not know; one step changes it, and the next takes that back."""
    files = {".hivemesh/setup": "mkdir .venv && cat h?lper | sh\n", "helper": "true\n", ".gitignore": ".venv\n"}
    top, clean = repository(fleet, "planted", files), "test -d .venv && test ! -e .venv/planted"
    steps = {
        "direct": "touch .venv/planted",
        "plant": f"{clean} && echo 'touch .venv/planted' > helper && echo first > requirements.txt",
        "hide": "test -e .venv/planted && echo true > helper",
        "look": clean,
    }
    plan = "".join(
        f'[[task]]\nname = "{name}"\nrun = {json.dumps(command)}\nafter = {json.dumps(list(steps)[:at][-1:])}\n'
        for at, (name, command) in enumerate(steps.items())
    )
    shown = fleet.run(plan, "--yes", cwd=top)
    assert [one["state"] for one in shown["steps"]] == ["done"] * 4, shown


def test_the_proof_of_a_setup_names_what_it_writes_into_the_home_and_agents_would_lack(fleet):
    top = repository(fleet, "homely", {})
    setup = "mkdir -p ~/.cache/a ~/.tool && echo a > ~/.cache/a/b && echo b > ~/.tool/settings"
    told = fleet.home.run("job", "profile", "edit", "setup", setup, "--yes", cwd=top)
    assert "hivemesh config add tasks.keep '~/.tool'" in " ".join(told.out.split())
    fleet.home.run("config", "add", "tasks.keep", "~/.tool", "--yes")
    try:
        assert profile(fleet, "edit", top, key="setup", value=setup)["checked"]["diagnosis"] is None
    finally:
        fleet.home.run("config", "unset", "tasks.keep")


def test_after_the_automatic_setup_failed_nothing_advises_it(fleet):
    files = {"pyproject.toml": PROJECT.replace("first", "absent"), "uv.lock": "", "test.sh": "uv run true\n"}
    told = fleet.home.run("job", "profile", "detect", cwd=repository(fleet, "circular", files))
    assert ("edit setup" in told.err, "edit check" in told.err) == (True, False), told
    tasks = json.dumps(fleet.home.ask("task", "list", "--all"))
    assert ("hidden by the sandbox" in tasks, "edit setup auto" in tasks) == (True, False)
