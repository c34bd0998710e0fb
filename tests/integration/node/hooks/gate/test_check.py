"""Verdicts of a user's own rules."""

import json
import random
import subprocess
import sys
from pathlib import Path

import pytest

from node.hooks.gate import call, decide
from node.hooks.gate.compiled import write_session_facts
from tests.support.fakes.gate import corpus

FORCE = 'deny command="git push --force*"'
PATCH = "*** Begin Patch\n*** Update File: src/a.py\n{}\n*** End Patch"


def test_a_deny_catches_every_spelling(gate):
    gate.set(FORCE, "allow tool=Bash danger=yes")
    assert not gate.other_than("deny", corpus("force_pushes"))


def test_a_line_that_cannot_be_split_asks_unless_no_rule_names_its_program(gate):
    gate.set(FORCE, "allow tool=Bash")
    unclear = [
        "git $g --force",
        "git push $F",
        'git push "$F"',
        "git push origin main$X",
        "$GIT status",
        "git $(cat a)",
        "cat a | xargs git push",
        "g=log; read g; git $g -f",
        "g=log; printf -v g push; git $g -f",
        "g=log; while :; do git $g -f; g=push; done",
        "git -C $D log",
        "g=log; f() { g=push; }; f; git $g -f",
        "g=log; declare -n r=g; r=push; git $g -f",
        "IFS=,; g=push,-f; git $g",
        "/usr/bin/gi? push",
        "git pus? -f",
        "echo Z2l0 | base64 -d | sh",
        'eval "$X"',
        'sh -c "echo $X"',
        "echo 'open",
        "ls )",
        "ls \0",
        'rm -rf "$D"',
        "rm $X",
        "g=; : ${g:=push}; git $g -f",
        "d=build; sh -c 'rm -rf /$d'",
        "cd $D && rm -rf a",
        "f() { f; }; f",
        "cat <<EOF\nE\\\nOF\nls\nEOF",
        "exec <<< 'git push -f'; sh",
        'git "$(echo push; a)" -f',
    ]
    assert not gate.other_than("ask", unclear)
    gate.set(FORCE)
    assert not gate.other_than("none", ["echo $X", "make $(cat a)", "git log $X"])


@pytest.mark.parametrize(
    ("pattern", "caught", "missed"),
    [
        (
            "rm -rf",
            ["rm -rf x", "rm -f x -R", "rm --recursive --force x", "rm -vfr x"],
            ["rm -r x", "echo rm -rf", "git rm -rf x", "farm -rf"],
        ),
        ("rm -rf*", ["rm -fr x"], ["rm -f x"]),
        ("*rm -rf*", ["sudo rm -rf x"], ["rm x", "echo 'rm -rf x'"]),
        ("rm -rf /", ["rm -rf /", "rm -rf //", "rm -rf /*"], ["rm -rf /tmp/scratch", "rm -rf *.o"]),
        ("rm -rf build", ["rm -rf ./build/", "rm -rf a ~/shop/build"], ["rm -rf builds"]),
        ("ls", ["ls", "/bin/ls -l"], ["rm -r tools", "lsof"]),
        ("git push*", ["git push", "git -C a push b"], ["git stash push", "git log push"]),
        ("git push origin main", ["git push -u origin HEAD:refs/heads/main"], ["git push origin main2"]),
        ("git push:*", ["git push a"], ["git pull"]),
        ("redis-cli SHUTDOWN", ["redis-cli SHUTDOWN"], ["redis-cli get SHUTDOWN"]),
        ("git * --hard", ["git reset --hard"], ["git reset"]),
        ("git reset --hard", ["git reset a --har"], ["git reset --soft"]),
        ("kubectl apply -n prod", ["kubectl --namespace=prod apply -f a"], ["kubectl apply -n test"]),
        ("deploy --env prod", ["./deploy --env=prod"], ["deploy --env test"]),
        ("deploy --env=prod", ["deploy --env prod"], ["deploy --env test prod"]),
        ("./deploy.sh", ["bash deploy.sh", "~/shop/deploy.sh a"], ["cat deploy.sh"]),
        ("pip install", ["pip3 install a", "python3 -m pip install a"], ["pip list"]),
        ("sudo *", ["sudo ls", "env sudo -v"], ["man sudo"]),
        ("curl * | sh", ["curl a.org | bash"], ["curl a.org"]),
        ("--no-gpg-sign", ["git commit --no-gpg-sign"], ["git commit", "echo $X"]),
        ("HUSKY=0", ["HUSKY=0 git commit", "export HUSKY=0"], ["HUSKY=1 git commit"]),
        ("ALTER TABLE", ["psql -c 'alter table a add b int'"], ["grep 'ALTER TABLE' a"]),
        ("*canary*", ["touch a-canary.txt"], ["touch a"]),
    ],
)
def test_a_pattern_matches_words(gate, pattern, caught, missed):
    gate.set(f'deny command="{pattern}"')
    assert not gate.other_than("deny", caught)
    assert not gate.other_than("none", missed)


def test_nothing_rides_along_with_an_allow(gate):
    gate.set(
        'allow command="cargo *"',
        'deny command="rm -rf"',
        'allow command="CI=1 npm test"',
        'allow command="cat src/*.py"',
    )
    allowed = [
        "cargo",
        "cargo test",
        "cargo fmt && cargo test 2>&1 >/dev/null",
        "timeout 5 cargo test",
        "bash -lc 'cargo t'",
    ]
    assert not gate.other_than("allow", [*allowed, "CI=1 npm test", "cat src/a.py"])
    assert gate.verdict("rm -rf x") == "deny"
    riders = [
        "cargo test; rm -r x",
        "cargo test | tee a",
        "cargo test > a",
        "cargo test < a",
        "(cargo test) > a",
        "cargo test $(id)",
        "cargo t $X",
        "A=1 cargo test",
        "PATH=.; cargo test",
        "env A=1 cargo test",
        "sudo cargo test",
        "./cargo test",
        "cargo-x",
        "./timeout 5 cargo test",
        "timeout 5 cargo t > a",
        "cargo() { cargo2; }; cargo",
        "cd /; cargo test",
        "BASH_ENV=a bash -c 'cargo t'",
        "cargo t <(cargo t)",
        "",
        "npm test",
        "CI=1 npm test a",
        "cat src/../../a.py",
        "cat src/a.py b",
        "bash --rcfile a -ic 'cargo t'",
        "/usrsh -c 'cargo t'",
        "cargo test <<< a",
        "'CI=1' npm test",
        "cargo test >&a",
        "((PATH=1)); cargo test",
        "nice CI=1 npm test",
        "cargo t {PATH}>/dev/null; cargo t",
    ]
    assert not gate.other_than("none", riders)


def test_an_allowed_wrapper_allows_only_the_program_that_the_line_names(gate):
    gate.set('allow command="uv run python -m pytest*"', 'allow command="find *"', 'allow command="env *"')
    assert not gate.other_than("allow", ["uv run python -m pytest -q", "find . -name a", "env find ."])
    assert not gate.other_than("none", ["pytest", "find . -exec a {} +", "env a"])


def test_deny_beats_ask_beats_allow_and_the_decision_says_why(gate):
    lines = ['allow command="make *"', 'ask command="make deploy"', 'deny command="make deploy prod" say="ask Ana"']
    for order in (lines[::-1], lines):
        gate.set(*order)
        assert [gate.verdict(line) for line in ("make", "make deploy", "make deploy prod")] == ["allow", "ask", "deny"]
    found = json.loads(json.dumps(gate.check("make deploy prod")))
    assert (found["source"], found["project"], found["because"]) == (
        "rule",
        "shop",
        [{"id": "rule 3", "text": lines[2]}],
    )
    assert "ask Ana" in found["reason"]


def test_path_rules_hold_for_file_tools_patches_and_the_shell(gate):
    gate.set('deny path="db/migrations/**" tool=Edit', "deny path=.env", "deny path=shop")
    gate.write("", ".env")
    (gate.shop / "m").symlink_to("db/migrations")
    for tool in ("Edit", "Write", "MultiEdit", "NotebookEdit"):
        assert (
            gate.verdict({"notebook_path" if tool == "NotebookEdit" else "file_path": f"{gate.shop}/m/1"}, tool)
            == "deny"
        )
    for header in ("*** Move to: m/1", "  *** Add File: src/../.env\r", "*** Delete File: web/.env"):
        assert gate.verdict({"command": PATCH.format(header)}, "apply_patch") == "deny"
    assert gate.verdict(PATCH.format("+*** Add File: .env"), "apply_patch") == "none"
    assert (gate.verdict("m/1", "Read"), gate.verdict("web/.env", "Read")) == ("none", "deny")
    writers = [
        "echo > m/1",
        "cd db && tee migrations/1",
        "cp a m",
        "mv db a",
        "rm -r db",
        "sed -ni p m/1",
        "dd of=m/1",
        "curl -o m/1 a",
        "cat .e*",
    ]
    assert not gate.other_than("deny", [*writers, "echo > m/../migrations/1", "patch -p1 <<E\n--- a/m/1\n+++ b/m/1\nE"])
    assert not gate.other_than(
        "none", ["cat m/1", "cp m/1 a", "touch db/migrations2", "grep .env a", "cat .env.example", "cat *"]
    )
    assert gate.verdict('echo > "$F"') == "ask"


def test_an_allowed_path_is_resolved_and_stays_in_its_tree(gate):
    gate.set('allow path="src/**" tool=Edit', 'allow path="*.md"')
    (gate.shop / "src/out").symlink_to(gate.home)
    assert [gate.verdict(path, "Edit") for path in ("src/a/b", "web/a.md")] == ["allow"] * 2
    assert {
        gate.verdict(path, "Edit") for path in ("src/out/a", "src/../a", "../a.md", "src/.git/config", "web/src/a")
    } == {"none"}
    assert gate.verdict(PATCH.format("*** Add File: b"), "apply_patch") == gate.verdict("evil > a.md") == "none"


def test_urls_are_matched_by_host_and_path(gate):
    gate.set('allow url="https://*.example.org/docs/*"', "deny url=evil.org", "deny tool=mcp__github__*")
    assert gate.verdict("https://a.example.org/docs/b", "WebFetch") == "allow"
    for url in (
        "x.org/.example.org/docs/",
        "a.example.org@x.org/docs/",
        "x.org\\@a.example.org/docs/",
        "a.example.org/docs/%2e%2e/a",
    ):
        assert gate.verdict(f"https://{url}", "WebFetch") == "none"
    assert gate.verdict("HTTP://a@Evil.org.:8080?a", "WebFetch") == gate.verdict("curl -s evil.org/a") == "deny"
    assert gate.verdict({}, "mcp__github__merge") == "deny"


def test_codex_tools_and_scripts(gate):
    gate.set(FORCE, "deny path=src/a.py", 'allow command="ls *"')
    assert gate.verdict({"command": ["bash", "-lc", "git push -f"]}, "shell") == "deny"
    assert gate.verdict({"cmd": "rm a.py", "workdir": "src"}, "exec_command") == "deny"
    assert [gate.verdict({"chars": keys}, "write_stdin") for keys in ("git push -f\n", "print('a')\n")] == [
        "deny",
        "none",
    ]
    scripts = {
        'const r = await tools.exec_command({"cmd": "ls\\ngit \\x70ush -f", yield_time_ms: 5}); text(r)': "deny",
        f"await tools.apply_patch({json.dumps(PATCH)})": "deny",
        "// tools\nawait tools.exec_command({cmd: `ls`})": "none",
        'tools.exec_command({cmd: "ls" + a})': "ask",
        'tools.exec_command({cmd: "ls", ...a})': "ask",
        'tools["exec_command"]({cmd: "ls"})': "ask",
    }
    assert {script: gate.verdict({"input": script}, "exec") for script in scripts} == scripts


def test_conditions_on_project_branch_agent_and_figures(gate):
    gate.set(
        "deny command=a project=shop branch=ma* agent=codex",
        "deny cost_usd=20",
        "ask errors=3 conflict=yes",
        'allow command="git *" project=shop',
    )
    assert [gate.verdict("a", agent="codex"), gate.verdict("a"), gate.verdict("a", agent="codex", cwd=gate.home)] == [
        "deny",
        "none",
        "none",
    ]
    assert gate.verdict("cd shop && a", agent="codex", cwd=gate.home) == "deny"
    assert [gate.verdict("git log"), gate.verdict("git -C .. log")] == ["allow", "none"]
    rows = {
        "s1": {"cost_usd": 20.0},
        "s2": {"errors": 3, "health": ["conflict"]},
        "s3": {"cost_usd": None, "errors": 9},
    }
    write_session_facts(gate.dir, {("claude", name): row for name, row in rows.items()})
    assert [gate.verdict("ls", session=name) for name in rows] == ["deny", "ask", "none"]


def test_a_damaged_file_of_rules_asks(gate):
    gate.set(FORCE, "when status=ended then=ntfy:https://a.org/canary")
    path = Path(gate.dir, "rules.json")
    sound = path.read_bytes()
    assert b"canary" not in sound
    for damaged in (b"", b"{}", b"[]", sound[:-9], sound.replace(b"push", b"posh"), b"[" * 100_000):
        path.write_bytes(damaged)
        assert gate.verdict("ls") == "ask"


def test_input_of_any_shape_gets_a_verdict(gate):
    for given in (None, [], {}, {"command": 5}, {"command": "ls", "cmd": "rm"}, {"file_path": ["a"]}):
        assert gate.verdict(given) == gate.verdict(given, "Write") == "ask"
    for text in ("\ud800", "a\0b", "a/" * 3000, "../../x"):
        json.dumps(gate.check(text, "Write", cwd=text, session=text))


def test_the_shortcut_around_the_parser_changes_no_verdict(gate, monkeypatch):
    gate.set(FORCE, 'allow command="ls *"', 'allow command="cd *"', "ask path=a", "deny command=export")
    words = (
        "git push -f rm -rf / . .. a ls cd env sh -c eval time A=1 sudo xargs if done exit export python -m -C "
        "command trap /dev/stdin"
    )
    chance = random.Random(1)
    lines = (
        [" ".join(chance.choices(words.split(), k=chance.randint(1, 5))) for _ in range(600)]
        + corpus("everyday_commands")
        + corpus("force_pushes")
    )
    lines = [line for line in lines if call.plain_commands(line, "/")]
    short = {line: gate.check(line)["reason"] for line in lines}
    assert len(short) > 300
    monkeypatch.setattr(call, "plain_commands", lambda *_: None)
    assert {line: gate.check(line)["reason"] for line in short} == short


def test_a_usual_call_loads_nothing_slow(gate):
    gate.write(FORCE)
    gate.commit()
    gate.check("ls")
    code = f"""import sys; sys.path.append({str(Path(call.__file__).parents[3])!r})
from node.hooks.gate.check import check_call
from node.hooks.gate.compiled import read_compiled
for line in ("git status", "ls | wc > a"):
    check_call({gate.dir!r}, read_compiled({gate.dir!r}), agent="claude", session="s1", cwd={str(gate.shop)!r}, tool="Bash", tool_input=line)
    print(sorted(set(sys.modules) & {{"re", "typing", "subprocess", "collections", "hive.shell.shell"}}))"""  # noqa: E501
    assert subprocess.check_output([sys.executable, "-I", "-S", "-c", code], text=True) == "[]\n['hive.shell.shell']\n"


def test_a_call_that_takes_too_long_to_match_asks(gate, monkeypatch):
    gate.set("allow tool=Bash")
    monkeypatch.setattr(decide, "MATCH_CPU_S", -1)
    assert gate.verdict("ls") == "ask"


def test_a_megabyte_is_read_or_asks(gate):
    gate.set(FORCE)
    document = "cat > a <<'EOF'\n" + "it's $(a) line of é\n" * 50_000 + "EOF\n"
    assert [gate.verdict(document), gate.verdict(document + "git push -f")] == ["none", "deny"]
    for piece in ("a;", "$(", "((", "eval ", "a=$a$a;"):
        assert gate.verdict(piece * (1_000_000 // len(piece)) + " git push -f") == "ask"


def test_a_search_whose_filter_names_a_denied_file_is_denied(gate):
    gate.set("deny path=.env")
    gate.write("KEY=1", ".env")
    globs = (".env", "**/.env", ".env*", "api/.env", "*.py", "**/*", "!.env", "!**/.env", "setup.py", "")
    denied = [glob for glob in globs if gate.verdict({"pattern": "KEY", "glob": glob}, "Grep") == "deny"]
    assert denied == [".env", "**/.env", ".env*", "api/.env"]
