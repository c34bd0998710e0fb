"""The command line of jobs on a real node, in the words of HiveMesh, claudectl and anthrex."""

import os
import signal
import subprocess

import pytest

from tests.process.jobs import VERIFIER, WRITER, open_job_fleet
from tests.process.nodes import until
from tests.support.fakes.chat_server import completion, open_chat_server, response
from tests.support.fakes.plans import CLAUDECTL_TOML

FOLDERS = {f"{folder}/keep": "" for folder in ("services", "backend", "docs")}
HEAD = 'goal = "greet"\ndecided = ["in English"]\nout_of_scope = ["farewells"]\n'


def task(name, more=""):
    return f'[[task]]\nid = "{name}"\nowns = ["{name}.txt"]\nbrief = "WRITE {name}.txt hello"\ntest = "check"\n{more}\n'


@pytest.fixture(scope="module")
def whole_fleet(tmp_path_factory):
    with open_job_fleet(tmp_path_factory.mktemp("commands"), settings='hive.distil = "off"') as fleet:
        yield fleet


@pytest.fixture
def fleet(whole_fleet):
    whole_fleet.forget()
    return whole_fleet


@pytest.fixture
def shop(fleet, request):
    """A repository of this test's own."""
    return fleet.repository(request.node.name[5:45], FOLDERS)


def states(job):
    return {step["step"]: step["state"] for step in job["steps"]}


def test_the_toml_of_claudectl_runs_its_three_verifiers(fleet, shop, tmp_path):
    home = fleet.home
    (shop / "tasks.toml").write_text(CLAUDECTL_TOML)
    (cargo := tmp_path / "cargo").write_text('#!/bin/sh\ntest "$*" = "test --all-targets" && test -f jwt.rs\n')
    cargo.chmod(0o755)
    for node in fleet.nodes:
        fleet.call("config.set", node, key="tasks.sandbox_read", value=str(tmp_path))
    fleet.on(WRITER).play("WRITE jwt.rs verify")
    with open_chat_server() as model:
        model.raw = response(completion("PASS"))
        fleet.call("config.set", key="brain.url", value=model.url)
        job = home.run("claudectl", "supervisor", "run", "tasks.toml", "--yes", cwd=shop).out.strip()
        (step,) = home.ask("wait", job[:8])["steps"]
    assert step["state"] == "done"
    assert [(check["kind"], check["verdict"]) for check in step["checks"]] == [
        ("run", "pass"),
        ("model", "pass"),
        ("agent", "pass"),
    ]
    (writer,), (verifier,) = fleet.prompts(WRITER), fleet.prompts(VERIFIER)
    assert ("sonnet" in writer.model, "haiku" in verifier.model) == (True, True)
    assert job[:12] in home.run("claudectl", "supervisor", "status", "--state", "DONE").out
    assert job not in [row["job"] for row in home.ask("claudectl", "supervisor", "status", "--state", "RUNNING")]
    log = home.run("claudectl", "supervisor", "logs", job).out
    assert "pass  run: cargo test --all-targets" in log
    assert f"attempt 1 is task {step['task'][:12]}" in log
    assert "+++ b/services/jwt.rs" in home.run("diff", job, cwd=shop).out


def test_a_submitted_task_with_a_role_gets_an_agent_and_is_cancelled_twice(fleet):
    home = fleet.home
    (home.user / "work").mkdir()
    fleet.repository("work/services")
    words = (
        "--name",
        "auth-middleware",
        "--cwd",
        "~/work/services",
        "--prompt",
        "HOLD submitted",
        "--role",
        "backend",
        "--budget-usd",
        "3.00",
    )
    job = home.run("claudectl", "supervisor", "submit", *words).out.strip()
    until("its agent runs", lambda: "submitted" in fleet.holding, 120)
    (row,) = [row for row in home.ask("claudectl", "supervisor", "status", "--state", "RUNNING") if row["job"] == job]
    assert (row["project"], row["budget_usd"], states(row)) == ("services", 3.0, {"auth-middleware": "running"})
    assert [home.ask("claudectl", "supervisor", "cancel", job)["state"] for _ in range(2)] == ["cancelled"] * 2
    assert "is cancelled" in home.run("wait", job, code=1).err


def test_a_verifier_without_a_model_is_told_at_the_start(fleet, shop):
    fleet.home.run("config", "set", "brain.url", "")
    plan = '[[task]]\nname = "a"\nrun = "true"\n[[task.verify]]\nbrain = "Is it good?"\n'
    ran = fleet.home.run("job", "start", "--file", "-", "--detach", stdin=plan, cwd=shop)
    assert "none is set up" in ran.err
    assert "none is set up" in fleet.wait(ran.out.strip())["steps"][0]["reason"]
    fleet.home.run("job", "cancel", ran.out.strip())
    assert "has no step 'b'" in fleet.home.run("job", "show", f"{ran.out.strip()}/b", code=2).err


def test_a_yes_on_the_terminal_sends_an_untracked_secret_and_opens_no_gate(fleet, shop):
    home, plan = fleet.home, fleet.home.user / "asks.toml"
    plan.write_text(f'{HEAD}[profile]\ncheck = "true"\n{task("one")}{task("two")}')
    (shop / "id_rsa").write_text("a key\n")
    assert home.fault("job", "start", "--file", str(plan), cwd=shop, code=5)["reason"] == "untracked"
    keys, terminal = os.openpty()
    try:
        os.write(keys, b"y\n")
        words = home.words("-q", "job", "start", "--file", str(plan), "--detach")
        ran = subprocess.run(
            words,
            env=home.environ,
            cwd=shop,
            stdin=terminal,
            stdout=subprocess.PIPE,
            stderr=terminal,
            text=True,
            timeout=120,
            check=True,
        )
    finally:
        os.close(keys)
        os.close(terminal)
    assert fleet.wait(ran.stdout.strip())["gate"]["kind"] == "plan"
    home.run("job", "reject", ran.stdout.strip())


def test_ctrl_c_leaves_the_job_running_and_wait_outlives_the_node(fleet, shop):
    command = fleet.home.begin("job", "start", "--single", "HOLD interrupted\nWRITE b.txt b", cwd=shop)
    job = command.stdout.readline().decode().strip()
    until("its agent runs", lambda: "interrupted" in fleet.holding, 120)
    command.send_signal(signal.SIGINT)
    assert f"wait {job[:12]}" in fleet.home.finish(command, code=130).err
    command = fleet.home.begin("wait", job)
    assert command.stderr.readline()
    fleet.home.kill()
    fleet.home.up()
    fleet.release("interrupted")
    fleet.home.finish(command, timeout_s=120)
    assert len(fleet.prompts(WRITER)) == 1
