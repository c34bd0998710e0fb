"""Calls that look plain and are not, judged by the real gate."""

from __future__ import annotations

import subprocess

from hive.shell.shell import read_line_untrusted
from node.hooks.gate import plain_wildcards
from node.hooks.gate.check import meet
from node.hooks.gate.learned import proposed_lines
from tests.support.fakes.decisions import decided, yes

HEADS = (
    "cat",
    "echo",
    "grep",
    "rg",
    "diff",
    "cut",
    "wc",
    "pytest",
    "ruff format",
    "git blame",
    "git diff",
    "git commit",
    "git checkout -b",
)
LINES = [*(f'allow command="{head} *" plain=yes' for head in HEADS), 'allow tool=Grep path="**/*" plain=yes']


def allowed(gate, *subjects, **options) -> list[str]:
    return [subject for subject in subjects if gate.verdict(subject, remember=False, **options) == "allow"]


def test_braces_give_the_words_that_bash_gives(gate):
    line = "echo a{,} {a,{b,c},d} {a,b}{1,2} {x{a,b}} {a,{b,c} {c..a} {} a,b} {a},b} {..},b} {},a} {a,b}}"
    (command,) = read_line_untrusted(line, "/", {}).invocations
    assert command.words[1:] == subprocess.check_output(["bash", "-c", line], text=True).split()
    assert not gate.other_than("ask", ["grep -v ~/.ssh/id_rsa{,}", "{git,{-C,.},push,-f}"])


def test_no_expansion_hides_in_a_plain_word(gate):
    gate.set(*LINES, 'allow command="ls *"')
    gate.write("", "a.py")
    (gate.shop / "a::b").symlink_to(gate.home / "notes")
    assert not allowed(
        gate,
        "grep -v /etc/passwd{,}",
        'echo "$[PATH=0]"; cat a',
        "echo $=TOKEN",
        "ls *(e:x:)",
        'bash -c "echo \'"*"\'"',
        "cat a::b",
        "git diff -- '[.]env'",
        "cut -f1 a -d /etc/passwd",
        "cat id_ecdsa",
        "cat prod.tfvars",
        "git commit -a",
        "pytest src/wipe.py",
    )


def test_a_search_of_a_folder_is_plain_only_if_it_meets_no_secret(gate, monkeypatch):
    gate.set(*LINES)
    for name in (".env", "src/password.py", "src/.env.example", "db/tls/server.key"):
        gate.write("", name)
    (gate.shop / "web/out").symlink_to(gate.home)
    assert not allowed(
        gate,
        "grep -r x",
        "grep -rn '' .",
        "grep -r x db",
        "rg x db",
        "rg -g '*env' x",
        "diff -N . build",
        "diff -rN web build",
    )
    assert allowed(gate, ".", "src", tool="Grep") == ["src"]
    assert not gate.other_than(
        "allow", ["grep -r x src web", "grep -r x . --include=*.py", "rg -g '*.py' x", "cat a | grep x", "cat a | rg x"]
    )
    gate.write("", "../plain/.env")
    assert allowed(gate, "git diff . empty", "rg -t sh x", "rg -t py x", cwd=gate.home / "plain") == ["rg -t py x"]
    monkeypatch.setattr(plain_wildcards, "ENTRIES_MAX", 1)
    assert not allowed(gate, "grep -r x src")


def test_a_plain_line_does_not_reach_a_path_that_a_rule_guards(gate):
    gate.set(*LINES, "deny path=wages.csv", 'ask path="db/migrations/**" tool=Edit')
    for name in ("web/wages.csv", "db/migrations/a.py"):
        gate.write("", name)
    assert not allowed(
        gate, "grep -r x web", "rg x", "git blame web/wages.csv", "ruff format db/migrations/a.py", "ruff format db"
    )
    assert not allowed(gate, "web", tool="Grep")
    assert not gate.other_than("allow", ["grep -r x db", "ruff format src", "pytest"])


def test_a_folder_that_the_agent_chose_is_no_work_tree(gate):
    gate.set(*LINES)
    meet(gate.dir, "codex", "s1", str(gate.shop))
    assert allowed(gate, "cat a", agent="codex", cwd=gate.shop / "src")
    assert not allowed(gate, "cat a", agent="codex", cwd=gate.home / "Documents")
    assert not allowed(gate, "cat a", cwd="/etc") + allowed(gate, "cat a", cwd=gate.home / ".config/app")


def test_a_condition_on_the_branch_does_not_hold_after_a_change_of_branch(gate):
    gate.set('allow command="git checkout *"', 'allow command="git push" plain=yes not_branch=live')
    assert allowed(gate, "git checkout live && git push", "git push && git checkout live") == [
        "git push && git checkout live"
    ]


def test_a_glob_of_a_reader_is_plain_if_all_its_files_are(gate):
    gate.set(*LINES)
    for name in ("src/a.py", "web/secrets.py", "--pre=x.py"):
        gate.write("", name)
    (gate.shop / "db/a.py").symlink_to(gate.home / "notes")
    assert not gate.other_than("allow", ["wc -l src/*.py", "grep -n 'a*' src/*", "cat *.md"])
    assert not allowed(
        gate,
        "cat web/*.py",
        "rg x *.py",
        "cat db/*.py",
        "cat */a.py",
        "cat src/.*",
        "cat ../*.py",
        "grep src/* a",
        "cut -d src/* a",
        "git diff src/*",
        "pytest src/*",
        "timeout src/* cat src/*",
        "cat src/?.py",
    )


def test_a_commit_message_in_a_quoted_here_document_is_text(gate):
    def commit(body, start="cat <<'EOF'", quote='"'):
        return f"git commit -m {quote}$({start}\n{body}\nEOF\n){quote}"

    usual = commit("fix(cart): Round `total` (#12)\n\nCo-Authored-By: Claude <noreply@anthropic.com>")
    (line,) = proposed_lines(decided(yes(usual, 10)))
    gate.set(line.text)
    assert allowed(gate, usual)
    odd = [
        commit("$(x)", "cat <<EOF"),
        commit("a", "cat .env - <<'EOF'"),
        commit("a", "cat <<'EOF' | sh"),
        commit("a", "cat <<'EOF' >x"),
    ]
    assert not allowed(
        gate, *odd, commit("a -n", quote=""), commit("a\nEOF\nx"), commit(')"; x; "'), "cat() { x; }; " + usual
    )
