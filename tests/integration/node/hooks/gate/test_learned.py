"""Proposed lines, judged by the real gate."""

from __future__ import annotations

import shlex
import subprocess
from dataclasses import replace

import pytest
from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st

from hive.shell.pattern import pattern_of
from hive.shell.plain_programs import READERS, WORKERS
from hive.unit import PERMISSION, Topic
from node.base.config.gate_rules import InvalidRule, parse_rule_untrusted
from node.base.storage.checksummed import read_object, write_object
from node.hooks.gate.call import Call
from node.hooks.gate.compiled import write_session_facts
from node.hooks.gate.danger import command_tables
from node.hooks.gate.learned import denial_line, lesson_lines, proposed_lines
from node.hooks.gate.plain_wildcards import plain_pattern
from tests.support.fakes.decisions import decided, no, yes
from tests.support.fakes.gate import corpus

HEADS = [head for head, row in (READERS | WORKERS).items() if row]
EVERY_LINE = [f'allow command="{head} *" plain=yes' for head in HEADS]
CODE = [
    "python",
    "python -",
    "python -i x.py",
    "python -c 'print(1)'",
    "python -m pdb x.py",
    "python /tmp/x.py",
    "node -e 1",
    "bash",
    "uv run python",
    'bash -c "$X"',
    "echo x | python",
    "cat x | sh",
    "python < x.py",
    "find . -exec ./x {} +",
    "git -c core.pager=x log",
    "git config a.b c",
    "ls | xargs ./x",
    "sudo make",
    "ssh host ls",
    "eval ls",
    "PATH=src ls",
    "LD_PRELOAD=x.so ls",
    "env -S ls",
    "export PATH=src",
    "source x.sh",
    "echo x > a.py",
    "ls >> ~/.bashrc",
    "cp a .git/hooks/pre-commit",
    "cp a .git/config",
    "tee .claude/settings.json",
    "touch conftest.py",
    "sed -i s/a/b/ Makefile",
    "uv run --with x pytest",
    "psql shop",
    "docker run -it x",
    "cd /tmp && make",
    "../x/run",
    "rg x *",
    "cat .env",
    "python manage.py shell",
    "for f in a; do ls; done",
    "ls $(./x)",
    "make -f /tmp/x",
    "make -C../x",
    "timeout 5 bash",
]


def texts(*answers) -> list[str]:
    return [line.text for line in proposed_lines(decided(*answers))]


def allowed(gate, subjects, tool="Bash") -> list[str]:
    return [subject for subject in subjects if gate.verdict(subject, tool, remember=False) == "allow"]


def test_ten_yeses_propose_a_line_for_that_command_and_project(gate):
    assert texts(yes("make lint", 9)) == []
    (line,) = proposed_lines(decided(yes("make lint", 10)))
    assert (line.text, line.why) == (
        'allow command="make lint" plain=yes project=shop',
        "You allowed this 10 times in a row in shop.",
    )
    assert line.lessons == {Topic("project:shop", PERMISSION, "Bash", "make lint").key}
    assert proposed_lines(decided(yes("make lint", 10)), line.lessons.__contains__) == []
    gate.set(line.text)
    assert not gate.other_than(
        "allow", ["make lint", "make  'lint' 2>&1", "timeout 60 make lint", "bash -lc 'make lint'"]
    )
    assert not allowed(
        gate,
        [
            "make lint deploy",
            "make",
            "make lint; ls",
            "X=1 make lint",
            "make lint > x",
            "./make lint",
            "cd web && make lint",
        ],
    )
    assert gate.verdict("make lint", cwd=gate.home / "other") == "none"


def test_a_yes_teaches_each_part_and_an_option_that_changes_danger_stays(gate):
    gate.set(*texts(*(yes(f"cd ~/shop/web && CI=1 uv run ruff check src/m{n}.py 2>&1 | tail -{n}") for n in range(10))))
    assert not gate.other_than(
        "allow", ["CI=1 uv run ruff check -q .", f"cd {gate.shop}/web; tail -n 5 log.txt", "cd web"]
    )
    assert not allowed(
        gate,
        [
            "CI=1 uv run ruff check --fix .",
            "CI=1 uv run x",
            "ruff check .",
            "cd ..",
            "cd src",
            "tail -f x",
            "tail /etc/passwd",
        ],
    )


def test_lines_for_paths_and_urls_cover_no_settings_hooks_or_other_hosts(gate):
    edits = [yes(f"/home/ana/shop/src/p{n}/a.py", tool="Edit", folder="/home/ana/shop/web") for n in range(10)]
    others = [yes("https://docs.rs/a", 10, tool="WebFetch"), yes("/home/ana/notes/a.md", 10, tool="Read")]
    never = [
        yes(path, 10, tool="Edit")
        for path in (".git/hooks/a.py", ".claude/settings.json", "CLAUDE.md", "Makefile", "/home/ana/x/a.py")
    ]
    lines = texts(
        *edits,
        *others,
        *never,
        yes("http://localhost:3000/", 10, tool="WebFetch"),
        yes("/home/ana/.ssh/a.txt", 10, tool="Read"),
    )
    assert lines == [
        'allow tool=Edit path="src/**/*.py" plain=yes project=shop',
        'allow tool=Read path="~/notes/*.md" plain=yes project=shop',
        'allow tool=WebFetch url="https://docs.rs/*" project=shop',
    ]
    gate.set(*lines)
    (gate.shop / "src/link.py").symlink_to(gate.home / ".bashrc")
    paths = [
        "src/b.py",
        "src/conftest.py",
        "src/.husky/a.py",
        "src/a.py/run",
        "src/../a.py",
        "src/link.py",
        "src/secrets.py",
    ]
    assert allowed(gate, paths, "Edit") == paths[:1]
    assert allowed(gate, ["~/notes/b.md", "~/notes/passwords.md", "~/b.md"], "Read") == ["~/notes/b.md"]
    assert allowed(
        gate, ["https://docs.rs/b", "https://docs.rs.example.org/", "https://docs.rs@example.org/"], "WebFetch"
    ) == ["https://docs.rs/b"]


def test_repeated_noes_propose_a_line_that_spares_what_was_approved(gate):
    assert texts(no("make deploy", 2)) == []
    assert texts(no("cd web && make deploy | tail -1", 3)) == ['deny command="make deploy" project=shop']
    assert texts(yes("make deploy"), no("make deploy", 3)) == ['ask command="make deploy" project=shop']
    assert texts(*(no(f"git push -f origin {name}") for name in "abc")) == [
        'deny command="git push --force *" project=shop'
    ]
    assert texts(yes("git push origin x"), no("git push", 3)) == ['deny command="git push" exact=yes project=shop']
    assert texts(no("echo x > a", 3)) == ['deny command="echo x > a" exact=yes project=shop']
    assert texts(*(no(f"cat {name}") for name in "abc")) == []


def test_text_that_cannot_be_encoded_and_a_broken_folder_do_not_end_the_learner(gate):
    decisions = [replace(one, subject="x $'\\ud800'", folder="~\0") for one in decided(no("x", 3))]
    assert [line.action for line in proposed_lines(decisions)] == ["deny"]


def test_no_number_of_yeses_allows_a_way_to_run_any_code(gate):
    gate.set(*EVERY_LINE, *texts(*(yes(line, 10) for line in CODE)))
    assert not allowed(gate, CODE)


def test_no_line_is_proposed_for_a_row_of_the_danger_table(gate):
    rows = [row for table in command_tables() for patterns in table.values() for row in patterns]
    lines = [" ".join(word.split("|")[0].replace("*", "x") for word in row.split()) for row in rows] + [
        "rm -rf .",
        "chmod 777 a",
        "rm -rf ~",
    ]
    assert texts(*(yes(line, 10) for line in lines)) == []


def test_no_spelling_of_a_force_push_is_allowed_by_lines_learned_from_it(gate):
    gate.set(*texts(*(yes(line, 10) for line in corpus("force_pushes"))))
    assert not allowed(gate, corpus("force_pushes"))


def test_a_plain_wildcard_takes_no_program_and_leaves_no_work_tree(gate):
    gate.set(*EVERY_LINE)
    (gate.shop / "out").symlink_to(gate.home)
    good = [
        "grep -rn 'a.*b' src --include=*.py",
        "pytest -xq test.py::a -k 'a or b'",
        "find . -name '*.py'",
        "git log -5 main..HEAD",
        "go test ./...",
    ]
    assert not gate.other_than(
        "allow",
        [*good, "git commit -am 'Fix it; now'", "sed -n 1,5p a", "sed -i s/a/b/g a", f"cat {gate.shop}/a | head -n3"],
    )
    assert not allowed(
        gate,
        [
            "pytest -p x",
            "pytest -qpx",
            "pytest @a",
            "pytest -k -px",
            "pytest out/a.py",
            "ls out",
            "cat out/a",
            "rg --pre x a",
            "rg -- -g /etc/a",
            "rg -g .env a",
            "grep -f a /etc/a",
            "grep a -e b",
            "sort -o a b",
            "uniq a b",
            "sed -n 1e a",
            "sed -n 1p -i a",
            "find . -delete",
            "git diff --output=a",
            "git show HEAD:.env",
            "git commit -n",
            "git commit --amend",
            "go test -exec x",
            "go test example.org/x",
            "cargo test --config a",
            "npm test --script-shell=x",
            "cat {a,/etc/a}",
            "cat .en?",
            "timeout 1 cat .e*",
            "'git log'",
            "x/cat a",
            "sed -i s/a/b/e a",
            "sed -i 's/a/b/w x' a",
            "sed -i 's/a/b/;e x' a",
            "sed -i s/a/b/ a b",
            "sed -i s/a/b/ out/a",
            "npm test -t /tmp/x.js",
            "tree -I -o a",
            "git checkout -b a -f",
            "touch .git/a",
            "grep -r a ~",
            "git -C .. log",
            "(ls) > a",
            "bash -c ls > a",
            "X=1 bash -c ls",
        ],
    )
    assert (
        gate.verdict("cat a", cwd=gate.home)
        == gate.verdict({"cmd": "cat passwd", "workdir": "/etc"}, "exec_command")
        == "none"
    )


@settings(max_examples=150, deadline=None, derandomize=True, suppress_health_check=list(HealthCheck))
@given(st.data())
def test_no_mix_of_listed_options_hides_another_option_or_command(gate, data):
    head = data.draw(st.sampled_from([head for head in HEADS if head != "echo"]))
    listed = [word.strip("!:=") for word in (READERS | WORKERS)[head].split() if "-" in word]
    words = data.draw(st.lists(st.sampled_from([*listed, "src", "1p", "'a b'"]), max_size=4))
    extra = data.draw(
        st.sampled_from(
            ["--exec=x", "-exec x", "--output x", "$X", "`x`", "> x", "*", "; x", "| sh", "../x ../x ../x", "<(x)"]
        )
    )
    words.insert(data.draw(st.integers(0, len(words))), extra)
    gate.set(f'allow command="{head} *" plain=yes')
    assert not allowed(gate, [" ".join([head, *words])])


def test_the_gate_matches_each_line_with_the_everyday_command_that_it_was_learned_from(gate):
    for command in corpus("everyday_commands"):
        call = Call(str(gate.shop), "Bash", {"command": command})
        patterns = [plain_pattern(call, one) for one in call.commands]
        for line in proposed_lines(decided(yes(command, 10))):
            assert shlex.split(line.pattern) in patterns, command


@pytest.mark.parametrize(
    ("pair", "fact", "inside", "outside"),
    [
        ("cost_usd_below=5", "cost_usd", 4.99, 5),
        ("recent_errors_below=3", "recent_errors", 0, 3),
        ("recent_errors=3", "recent_errors", 3, 2),
        ("hours=9-18", "hour", 9, 18),
        ("hours=22-06", "hour", 0, 6),
    ],
)
def test_a_condition_holds_only_for_a_known_fact(gate, pair, fact, inside, outside):
    gate.set(f"allow command=make {pair}")
    assert [gate.verdict("make", facts={fact: value}) for value in (inside, outside, None)] == ["allow", "none", "none"]


def test_an_unknown_branch_and_the_figures_of_an_ended_node_allow_nothing(gate):
    gate.set("allow command=make not_branch=main", "allow command=ls cost_usd_below=5")
    for head, verdict in (("ref: refs/heads/main", "none"), ("ref: refs/heads/fix", "allow")):
        gate.write(head, ".git/HEAD")
        assert gate.verdict("make") == verdict
    gate.commit()
    gate.git("checkout", "-q", "--detach")
    assert gate.verdict("make") == gate.verdict("ls") == "none"
    write_session_facts(gate.dir, {("claude", "s1"): {"cost_usd": 1}})
    assert gate.verdict("ls") == "allow"
    with subprocess.Popen(["true"]) as ended:
        path = f"{gate.dir}/facts.json"
        write_object(path, {"claude s1": read_object(path)["claude s1"], "writer": ended.pid})
    assert gate.verdict("ls") == "none"


@pytest.mark.parametrize(
    "pairs",
    [
        "hours=9",
        "hours=09-9",
        "hours=9-25",
        "recent_errors=11",
        "cost_usd_below=-1",
        "tool=Bash plain=yes",
        'command="python *" plain=yes',
        "command=ls plain=yes danger=yes",
    ],
)
def test_invalid_conditions_are_refused(pairs):
    with pytest.raises(InvalidRule):
        parse_rule_untrusted(f"allow {pairs}")


def test_an_accepted_lesson_becomes_a_line_unless_that_would_cover_more(gate):
    def line(pattern, tool="Bash", scope="global"):
        return "".join(lesson_lines(Topic(scope, PERMISSION, tool, pattern)))

    assert line("make lint", scope="project:shop") == 'allow command="make lint" plain=yes project=shop'
    assert line("cargo test -... *") == 'allow command="cargo test *" plain=yes'
    assert line("cargo test") == 'allow command="cargo test" exact=yes'
    assert line("src/*.py", tool="Edit") == 'allow tool=Edit path="src/*.py" plain=yes'
    assert not any(
        map(
            line,
            ["rm -rf *", "npm run *", "pytest tests/*", "git push --force", "python", "cat \\*", "pytest * | tail *"],
        )
    )
    assert not line("make", scope="language:c")


@pytest.mark.parametrize(
    ("tool", "subject", "also_denied", "other"),
    [
        ("Bash", "make ship", "cd web && /usr/bin/make ship", "make test"),
        ("Bash", "git push -f origin main", "git push --force", "git push"),
        ("Bash", "rm -rf build", "rm -fr src", "rm build"),
        ("Bash", "cargo test a", "cargo test --release a", "cargo test b"),
        ("Bash", "cd web && pytest tests/a.py", "cd web && pytest b.py", "ls"),
        ("Bash", "sudo make install", "true; sudo make install", "make"),
        ("Bash", "X=1 ./run.sh", "X=1 ./run.sh now", "./run.sh"),
        ("Bash", "./send 'a \"b' # c", "./send 'a \"b' # c", "./send"),
        ("Bash", "cat a | ./send", "cat a|./send", "cat a"),
        ("Bash", "echo a > b", "echo a > b", "echo a"),
        ("Bash", "./send $(cat a)", "./send $(cat a)", "cat a"),
        ("Bash", "./send *", "./send *", "./send a"),
        ("Read", "notes.txt", "./notes.txt", "web/notes.txt"),
        ("Edit", "src/a.py", "src/b.py", "web/a.py"),
        ("Write", "a?{b,c}", "a?{b,c}", "ab"),
        ("WebFetch", "https://example.org/a", "https://example.org/b", "https://example.com/a"),
        ("mcp__db__query", "select 1", "select 1", "select 2"),
    ],
)
def test_the_rule_of_a_denied_call_meets_that_call_and_not_others(gate, tool, subject, also_denied, other):
    pattern = pattern_of(tool, subject, denied=True)
    gate.set(denial_line(Topic("project:shop", PERMISSION, tool, pattern)))
    assert [gate.verdict(call, tool) for call in (subject, also_denied, other)] == ["deny", "deny", "none"]
    assert gate.verdict(subject, "mcp__other__tool") != "deny" or tool == "Bash"


def test_the_rule_of_a_lesson_keeps_its_project_or_language(gate):
    for scope, verdict in (("global", "deny"), ("project:blog", "none"), ("language:rust", "none")):
        gate.set(denial_line(Topic(scope, PERMISSION, "Bash", "make ship")))
        assert gate.verdict("make ship") == verdict
    gate.write("", "Cargo.toml")
    assert gate.verdict("make ship", cwd=gate.shop / "src") == "deny"


def test_the_sentence_of_a_proposal_counts_what_happened(gate):
    def why(*answers):
        return proposed_lines(decided(*answers))[0].why

    assert why(yes("make lint", 10, outcome="failed")) == "You allowed this 10 times in a row in shop."
    assert (
        why(yes("make a", 10), no("make a"), yes("make a", 3))
        == "You allowed this 13 of 14 times, the last 3 in a row, in shop."
    )
    assert (
        why(yes("ls", 5), no("ls; ./x"), yes("ls", 5))
        == "You allowed such calls 10 times in shop. You denied 1 more beside another command."
    )
    assert why(no("echo a > b", 2), no("echo a > c", 3)) == "You denied this 3 times in a row in shop."
