"""``rules`` and ``gate ask`` while no node runs (``node.inbox.notices.rule_handlers``, ``node.cli.commands.rule.test``,
``node.cli.shared.node.offline_change``).
"""

import json
import shlex
import subprocess

import pytest

from node.hooks.gate.check import check_call, meet
from node.hooks.gate.compiled import read_compiled
from tests.support.fakes.commands import PROGRAM, call_here, environ_of
from tests.support.fakes.old_lines import README_RULES
from tests.support.fakes.screens import Terminal

URL = "http://127.0.0.1:9/SECRET"


class User:
    def __init__(self, folder):
        self.folder, self.home, self.shop = folder, folder / "home", folder / "shop"
        self.gate = str(self.home / "gate")
        self.home.mkdir(mode=0o700)
        self.shop.mkdir()
        self.git("init")

    def git(self, *words):
        subprocess.run(
            ["git", "-c", "user.name=A", "-c", "user.email=a@example.invalid", *words],
            cwd=self.shop,
            check=True,
            capture_output=True,
        )

    def run(self, line, code=0, stdin=""):
        ran = call_here(self.home, *shlex.split(line), stdin=stdin)
        assert ran.code == code, ran
        assert "SECRET" not in ran.out + ran.err
        return ran.out + ran.err

    def ask(self, line, code=0):
        return json.loads(self.run(f"--json {line}", code).splitlines()[0])

    def hook(self, command):
        call = {
            "agent": "claude",
            "session": "s",
            "cwd": str(self.shop),
            "tool": "Bash",
            "tool_input": {"command": command},
        }
        return check_call(self.gate, read_compiled(self.gate), **call)["verdict"]


@pytest.fixture
def user(tmp_path, monkeypatch):
    monkeypatch.setenv("HOME", str(tmp_path))
    found = User(tmp_path)
    monkeypatch.chdir(found.shop)
    return found


def test_each_change_reaches_the_hook_s_file(user):
    for line, command, verdict in (
        ("rule add deny command='make a'", "make a", "deny"),
        ("rule remove 1", "make a", "none"),
        ("config add rules 'ask command=a,b'", "a,b", "ask"),
        ("config remove rules 'ask command=a,b'", "a,b", "none"),
        ("config set rules 'allow command=make'", "make", "allow"),
        ("config set danger deny", "git push --force", "deny"),
    ):
        user.run(line)
        assert user.hook(command) == verdict, line
    assert user.ask("""rule add 'ALLOW  command="make"'""")["added"] is False
    assert "no rule 0" in user.run("rule remove 0", 2)


def test_a_decision_has_its_why(user):
    assert user.ask("rule test Bash ls")["verdict"] == "none"
    assert not list(user.home.iterdir())
    user.run("rule add 'deny path=secrets/**'")
    for line in (
        "rule test Edit secrets/a",
        "rule test Edit secrets/a",
        "claudectl --brain-query --tool Edit --tool-input secrets/a",
    ):
        found = user.ask(line)
        assert set(found) >= {
            "decision",
            "at",
            "session",
            "tool",
            "subject",
            "confidence",
            "took_ms",
            "person",
            "outcome",
        }
        assert (found["verdict"], found["source"], found["project"], found["at"][-1]) == ("deny", "rule", "shop", "Z")
        assert "secrets/**" in found["because"][0]["text"]
    assert "warning" not in user.run("rule test Bash ls")
    (user.home / "config.toml").write_text('rules = ["deny command=ls"]')
    assert "does not have your last edit" in user.run("rule test Bash ls")
    (user.home / "gate/rules.json").write_text("{")
    assert user.ask("rule test Bash make")["verdict"] == user.hook("make") == "ask"


def test_an_invalid_line_is_named_stops_the_node_and_can_be_removed(user):
    (user.home / "config.toml").write_text(
        f'rules = ["dennny command=x",\n"deny command=y", # kept\n"when status=ended then=webhok:{URL}"]'
    )
    assert "dennny command=x" in user.run("up --listen 127.0.0.1:0 --no-discovery", 2)
    assert [row["number"] for row in user.ask("rule check", 1)["problems"]] == [1, 3]
    assert "rule remove 1" in user.run("rule")
    assert "not in force" in user.run("rule remove 1")
    assert "rule check" in user.run("config list")
    user.run("rule remove 2")
    assert (user.hook("y"), "# kept" in (user.home / "config.toml").read_text()) == ("deny", True)


def test_a_repository_s_lines_hold_until_a_user_ends_them(user):
    user.run("""rule add 'allow command="git *" danger=yes'""")
    user.git("checkout", "-b", "main")
    assert [user.ask("claudectl --policy init")["created"] for _ in range(2)] == [True, False]
    pushes = ("--force", "-f", "origin main --force-with-lease", "origin +main", "origin main")
    assert user.hook("git push --force-with-lease origin fix") == "allow"
    assert [user.hook(f"git push {how}") for how in pushes] == ["deny"] * 4 + ["allow"]
    user.git("add", ".")
    user.git("commit", "-m", "rule")
    meet(user.gate, "claude", "s", str(user.shop))
    (user.shop / ".hivemesh/rules").write_text(
        f"allow tool=Bash\nwhen status=ended then=webhook:{URL}\ndeny comand=x\n"
    )
    rows = user.ask("claudectl --policy")
    assert rows[1]["origin"] == "HEAD"
    assert [(row["line"], row["state"]) for row in rows[-3:]] == [(3, "invalid"), (1, "ignored"), (2, "ignored")]
    assert "comand" in user.run("rule check", 1)
    assert "commit" in user.run("rule remove 2", 2)
    user.git("rm", "-f", ".hivemesh/rules")
    user.git("commit", "-m", "no rules")
    assert user.hook("git push --force") == "deny"
    for row in reversed(user.ask("rule")[1:]):
        assert row["origin"] == "remembered"
        user.run(f"rule remove {row['number']}")
    assert user.hook("git push --force") == "allow"


def test_init_follows_no_link_of_a_clone(user):
    (user.shop / ".hivemesh").symlink_to(user.folder)
    user.run("rule init", 1)
    assert not (user.folder / "rule").exists()


@pytest.mark.parametrize(
    "then", [f"webhook:{URL}", f'ntfy:"{URL}"', f'"run:curl {URL}"', 'run:"curl -d x ntfy.invalid/SECRET"']
)
def test_no_answer_or_error_shows_a_url(user, then):
    line = f"when status=ended then={then}"
    user.run("rule add -", stdin=f"\ufeff{line}\r\n")
    for good in (
        "rule",
        "config list",
        "config get rules",
        f"rule add '{line}'",
        f"config add rules '{line} for=1s'",
        "rule remove 2",
    ):
        user.run(f"{good} --json")
    for bad in (
        f"rule '{line}'",
        f"rule remove '{line}'",
        f"config add rules {line}",
        f"rule add '{line} x'",
        f"config remove rules '{line} x'",
    ):
        user.run(bad, 2)
    (user.home / "config.toml").write_text(f"rules = ['{line}', 1]")
    user.run("config list")


@pytest.mark.parametrize(
    "line", ["when health=loop then=halt", "when cost_usd=5 then=stop:now", "when status=ended then=ntfy:SECRET"]
)
def test_a_then_that_does_not_exist_is_refused(user, line):
    assert "not valid" in user.run(f"rule add '{line}'", 2)
    assert not list(user.home.iterdir())


def test_rules_cannot_outgrow_the_settings_file(user, monkeypatch):
    monkeypatch.setattr("node.base.config.file.FILE_BYTES_MAX", 100)
    assert "would be larger" in user.run(f"rule add 'deny command={'x' * 100}'", 2)


def test_import_reads_only_own_files_and_yes_accepts_nothing(user):
    (user.shop / ".claudectl.toml").write_text('[hooks.on_idle]\nrun = "SECRET"\n[deny]\ntools = ["SECRET"]')
    assert "there is no file" in user.run("rule import", 2)
    own = user.folder / ".config/claudectl/config.toml"
    own.parent.mkdir(parents=True)
    own.write_text(f'{README_RULES}\n[[rules]]\naction = "dney"')
    assert ("nothing was imported" in user.run("rule import", 2), user.ask("rule")) == (True, [])
    own.write_text(f'{README_RULES}\n[webhook]\nurl = "{URL}"\nevents = ["Finished"]\n[health]\nloop_max_calls = 5')
    parts = user.ask("rule import --yes")["parts"]
    assert [part["state"] for part in parts] == ["off", "added", "added", "off", "skipped"]
    assert (user.hook("cargo test"), parts[3]["command"]) == ("none", "hivemesh rule add -")
    user.run(parts[0]["command"].removeprefix("hivemesh"))
    assert [user.hook(command) for command in ("cargo test", "rm -rf x", "cargo test; rm -r x")] == [
        "allow",
        "deny",
        "none",
    ]
    assert "0 added, 3 present, 1 off, 1 skipped" in user.run("rule import")


def test_each_line_has_its_own_question_which_hides_no_code(user):
    (user.shop / "old.toml").write_text(
        f'{README_RULES}\n[hooks.on_idle]\nrun = "curl {URL};second ntfy.invalid/SECRET"'
    )
    with Terminal([*PROGRAM, "rule", "import", "old.toml", "--yes"], environ_of(user.home)) as screen:
        screen.until("[y/N]")
        screen.say("y\n")
        screen.until("curl http://127.0.0.1:9/***;second")
        screen.say("\n")
        assert (screen.end(), "SECRET" in screen.text) == (0, False)
    assert [row["rule"].split()[0] for row in user.ask("rule")] == ["allow", "deny", "when"]


@pytest.mark.parametrize(
    ("rule", "call"),
    [
        ('match_command = ["--force"]', "Bash 'npm install --force'"),
        ('match_command = ["DROP TABLE"]', """Bash 'psql -c "DROP TABLE users"'"""),
        ('match_command = [".env"]', "Bash 'cat app/.env'"),
        ('match_command = [".env"]', "Read app/.env.local"),
        ('match_command = ["secrets/"]\nmatch_tool = ["Write"]', "Write app/secrets/deep/key"),
        ('match_command = ["pastebin"]\nmatch_tool = ["WebFetch"]', "WebFetch https://pastebin.invalid/a/b"),
    ],
)
def test_an_imported_denial_still_denies(user, rule, call):
    (user.shop / "old.toml").write_text(f'[[rules]]\naction = "deny"\n{rule}')
    user.run("rule import old.toml")
    assert [user.ask(f"rule test {one}")["verdict"] for one in (call, "Bash ls", "Write a.py")] == [
        "deny",
        "none",
        "none",
    ]


def test_the_line_that_a_question_names_ends_it(user):
    assert "rule add 'waive danger=publish project=shop'" in user.run("rule test Bash 'npm publish'")
    user.run("rule add 'waive danger=publish project=shop'")
    assert user.ask("rule test Bash 'npm publish'")["verdict"] == "none"


def test_an_agent_s_line_does_not_apply_other_edits(user):
    def add(line):
        words = [*PROGRAM, "--home", str(user.home), "rule", "add", line]
        return subprocess.run(
            words, env=environ_of(user.home) | {"CLAUDECODE": "1"}, capture_output=True, check=False
        ).returncode

    user.run("rule add 'ask command=y'")
    assert (add("deny command=make"), add("waive danger=publish project=shop")) == (0, 5)
    (user.home / "config.toml").write_text('rules = ["allow tool=Bash"]')
    assert (add("deny command=x"), user.hook("make")) == (5, "deny")


def test_a_target_is_hidden_in_a_mistyped_line_and_in_an_agent_s_command(user):
    said = user.run("rule add 'when status=ended then=ntfy tulips'", 2)
    for text in ("then=webhook:https://a.org/tulips", "then=ntfy:http://a.org:81/tulips", "ntfy.sh/tulips"):
        said += (subject := user.ask(f"rule test Bash 'echo {text};make'")["subject"])
        assert subject.endswith(";make")
    assert "tulips" not in said


TABLES = """\
[hive]
share_categories = ["best_practice", "technique"]
exclude_tools = ["Write"]
max_units = 500
max_prompt_units = 20

[brain]
enabled = true
endpoint = "http://127.0.0.1:9/api/generate"
model = "small"
auto = true
timeout_ms = 5000
"""


def test_hive_and_brain_become_settings_and_what_sends_answers_or_replaces_needs_a_yes(user):
    (user.shop / "old.toml").write_text(TABLES)
    user.run("config set hive.max_units 7")
    parts = user.ask("rule import old.toml --yes")["parts"]
    assert [part["state"] for part in parts] == [
        "added",
        "added",
        "off",
        "added",
        "skipped",
        "off",
        "added",
        "off",
        "skipped",
    ]
    assert (user.run("config get gate.mode"), user.run("config get hive.exclude_tools")) == ("advise\n", "Write\n")
    for part in parts:
        if part["command"]:
            user.run(part["command"].removeprefix("hivemesh "))
    assert user.run("config get brain.url") == "http://127.0.0.1:9/v1\n"
    assert "0 added, 7 present, 0 off, 2 skipped" in user.run("rule import old.toml")


@pytest.mark.parametrize(
    ("old", "new", "code", "said"),
    [
        ("technique", "tecnique", 2, "nothing was imported"),
        ("= 20", '= "20"', 2, "wrong type"),
        ("127.0.0.1:9", "me:SECRET@127.0.0.1:9", 0, "without a password"),
        ("api/generate", "v1/chat/completions", 0, "brain.url = http://127.0.0.1:9/v1\n"),
        ("enabled = true", "enabled = false", 0, "brain.auto: brain.enabled is false"),
    ],
)
def test_other_values_of_hive_and_brain(user, old, new, code, said):
    (user.shop / "old.toml").write_text(TABLES.replace(old, new))
    assert said in user.run("rule import old.toml", code)
    assert (user.home / "config.toml").exists() == (code == 0)
