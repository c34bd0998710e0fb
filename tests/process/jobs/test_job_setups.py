"""The number of complete installs in a job that adds a dependency."""

from __future__ import annotations

import json
import os
import pwd
import shutil

import pytest

from tests.process.jobs import REVIEWER, WRITER, done, open_job_fleet, verdict


def step(name: str, *more: str, needs: str = "") -> str:
    owns = json.dumps([f"{name}.sh", f"tests/{name}.sh", *more])
    how = f'{{ size = "S", test = "tdd", needs = {json.dumps(needs.split())} }}'
    return f'[[task]]\nid = "{name}"\nowns = {owns}\nbrief = "Do {name}."\nhow = {how}\n'


def work(name: str) -> str:
    test = f"tests/{name}.sh"
    return (
        f"WRITE {name}.sh grep -q second .venv/have\nWRITE {test} test -e {name}.sh && sh {name}.sh\n{done(test=test)}"
    )


def test_three_steps_with_a_retry_on_two_machines_install_at_most_five_times(tmp_path):
    with open_job_fleet(tmp_path, nodes=2) as fleet:
        setup = f"#!/bin/sh\n{fleet.first_time('install')}\nmkdir .venv && cp requirements.txt .venv/have\n"
        files = {".hivemesh/setup": setup, "requirements.txt": "first\n", "setup.py": "", "tests/old.sh": ""}
        top = fleet.repository("growing", files | {"check.sh": "set -e; for one in tests/*; do sh $one; done\n"})
        fleet.on(WRITER, "Do add.").play(f"WRITE requirements.txt first\\nsecond\nWRITE setup.py 2\n{work('add')}")
        fleet.on(WRITER, "Do use.").play(work("use"), f"DO echo true >> use.sh\n{done(test='tests/use.sh')}")
        fleet.on(WRITER, "Do show.").play(work("show"))
        fleet.on(REVIEWER, "Do use.").play(verdict("changes", "a bug"), verdict("approve"))
        head = 'goal = "g"\ndecided = []\nout_of_scope = []\n[profile]\ncheck = "sh check.sh"\ntest_one = "sh {test}"\n'
        steps = step("add", "requirements.txt", "setup.py") + step("use", needs="add") + step("show", needs="add")
        fleet.run("[[task]]\nname = 'agree'\nrun = 'true'\n", "--yes", cwd=top)
        job = fleet.run(head + steps, cwd=top)["job"]
        fleet.home.run("job", "approve", job)
        shown = fleet.wait(job, "ready")
        assert ({one["name"] for one in shown["steps"]}, shown["steps"][1]["attempt"]) == ({"laptop", "mini"}, 2)
        assert fleet.models.counts["install"] <= 5
        # The plan that the person approved has named this file.
        assert fleet.home.ask("job", "accept", job, cwd=top)["runs_later"] == ["setup.py"]


@pytest.mark.skipif(shutil.which("cargo") is None, reason="needs cargo")
def test_a_rust_check_has_its_dependencies_compiled_and_its_own_code_fresh(tmp_path):
    package = '[package]\nname = "{}"\nversion = "1.0.0"\nedition = "2021"\n'
    files = {
        ".gitignore": "target\nCargo.lock\n",
        ".cargo/config.toml": '[source.crates-io]\nreplace-with = "own"\n[source.own]\ndirectory = "vendor"\n',
        "Cargo.toml": package.format("shop") + '[dependencies]\ntax = "1"\n',
        "src/lib.rs": "#[test]\nfn before() {}\n",
        "vendor/tax/Cargo.toml": package.format("tax"),
        "vendor/tax/.cargo-checksum.json": '{"files": {}}',
        "vendor/tax/src/lib.rs": "",
    }
    user = pwd.getpwuid(os.getuid()).pw_dir
    with open_job_fleet(tmp_path) as fleet:
        fleet.home.end()
        fleet.home.environ |= {"RUSTUP_HOME": f"{user}/.rustup", "CARGO_HOME": f"{user}/.cargo"}
        (fleet.home.user / ".profile").write_text(f"export PATH={fleet.home.environ['PATH']}\n")
        fleet.home.up()
        top = fleet.repository("rust", files)
        fleet.home.run("job", "profile", "edit", "setup", "auto", "--anyway", "--yes", cwd=top)
        plan = "[[task]]\nname = 'a'\nrun = 'sed -i s/before/after/ src/lib.rs'\n"
        shown = fleet.run(f"{plan}verify = 'cargo test -v --lib 2>&1'\n", cwd=top)
        assert shown["state"] == "ready", shown["log"]
        log = fleet.home.run("logs", shown["steps"][0]["checks"][0]["task"])
        assert ("Fresh tax" in log.out, "after ... ok" in log.out, "no-run" in log.err) == (True, True, False), log
