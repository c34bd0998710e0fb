"""The commands of jobs that need no node: ``job check``, ``job init``, ``--dry-run``, and the folders of a file's
steps.
"""

import json

import pytest

from tests.support.fakes.commands import call_here
from tests.support.fakes.plans import CLAUDECTL_JSON, CLAUDECTL_TOML


@pytest.fixture
def call(tmp_path, monkeypatch):
    for folder in ("shop/.git", "shop/services", "shop/backend/api", "shop/docs", "work/services/.git", "plain"):
        (tmp_path / folder).mkdir(parents=True)
    monkeypatch.chdir(tmp_path / "shop")
    return lambda *words, stdin="": call_here(tmp_path / "home", *words, stdin=stdin, environ={"HOME": str(tmp_path)})


def steps_in(*folders):
    return json.dumps([{"name": f"s{at}", "prompt": "x", "cwd": folder} for at, folder in enumerate(folders)], indent=1)


def test_a_dry_run_shows_every_command_and_needs_no_node(call, tmp_path):
    (tmp_path / "shop/tasks.toml").write_text(CLAUDECTL_TOML)
    ran = call("claudectl", "supervisor", "run", "tasks.toml", "--dry-run")
    assert ran.code == 0
    assert ran.out.splitlines()[1].split() == ["auth-middleware", "-", "services", "$3.00", "agent", "sonnet"]
    assert "verify by command: cargo test --all-targets" in ran.out
    assert call("claudectl", "--run", "-", "--dry-run", stdin=CLAUDECTL_JSON).code == 0
    assert not (tmp_path / "home").exists()


def test_init_writes_a_valid_file_and_overwrites_none(call, tmp_path):
    assert call("claudectl", "supervisor", "init").code == 0
    assert call("claudectl", "supervisor", "validate", "tasks.toml").out == "tasks.toml: ok, 2 steps\n"
    (tmp_path / "shop/tasks.toml").write_text("mine")
    assert call("job", "file", "init").code == 5
    assert (tmp_path / "shop/tasks.toml").read_text() == "mine"


@pytest.mark.parametrize("command", [("file", "check"), ("start", "--file")])
def test_problems_are_printed_with_file_line_and_word(call, tmp_path, command):
    (tmp_path / "shop/t.toml").write_text('[[task]]\nname = "a"\nprompt = "x"\nafter = ["a", "nobody"]\ncolour = 1\n')
    ran = call("job", *command, "t.toml")
    assert (ran.code, ran.out) == (2, "")
    assert ran.err.splitlines() == [
        "t.toml:4: 'a' comes after 'nobody', but no task has that name",
        "t.toml:4: tasks wait for each other in a cycle: 'a' after 'a'",
        "t.toml:5: unknown key 'colour'",
    ]
    assert json.loads(call("job", *command, "t.toml", "--json").out)["error"]["problems"] == ran.err.splitlines()


def test_a_cwd_counts_from_the_current_folder_and_may_choose_the_repository(call, tmp_path, monkeypatch):
    def folders(*written):
        return [
            step.get("cwd", "")
            for step in json.loads(call("job", "file", "check", "-", "--json", stdin=steps_in(*written)).out)["steps"]
        ]

    assert folders("./backend/", "~/shop/docs", "new", None) == ["backend", "docs", "new", ""]
    assert folders("~/work/services") == [""]
    assert (
        f"the job's repository is {tmp_path}/work/services"
        in call("job", "file", "check", "-", stdin=steps_in("../work/services")).err
    )
    monkeypatch.chdir("backend")
    assert folders(None, "api", "..", "docs") == ["backend", "backend/api", "", "docs"]


@pytest.mark.parametrize(
    ("folders", "sentence"),
    [
        (("docs", "~/work/services"), "stdin:10: the 'cwd' '~/work/services' is in another repository"),
        (("~/plain",), "stdin:5: the 'cwd' '~/plain' is in no git repository"),
        (("~/gone",), "stdin:5: the 'cwd' '~/gone' does not exist"),
        (("link",), "stdin:5: the 'cwd' 'link' is in no git repository"),
    ],
)
def test_a_cwd_outside_of_the_repository_gets_a_sentence(call, tmp_path, folders, sentence):
    (tmp_path / "shop/link").symlink_to(tmp_path / "plain")
    ran = call("job", "start", "--file", "-", stdin=steps_in(*folders))
    assert ran.code == 2
    assert ran.err.startswith(sentence)


@pytest.mark.parametrize(
    ("line", "cause"),
    [
        ("job start --file missing.toml", "hivemesh job file init"),
        ("job start", "either a goal or --plan"),
        ("job start -", "the text is empty"),
        ("job start x --dry-run", "--plan-only"),
        ("job start x --parallel 0", "from 1 to 32"),
        ("job start x --budget-usd nan", "above 0"),
        ("job start x --lead opus", "claude:opus"),
        ("job start --single", "one prompt"),
        ("job start --single x --max-retries -1", "'max_retries' is a whole number"),
        ("job revise plan abc", "needs your note"),
        ("job cancel abc/", "one step"),
    ],
)
def test_a_wrong_command_line_is_told_before_a_node_is_asked(call, line, cause):
    ran = call(*line.split())
    assert (ran.code, ran.out) == (2, "")
    assert cause in ran.err
