"""Lines that match nothing are found, the lines offered for them match, and right lines are left alone."""

from __future__ import annotations

from pathlib import Path

import pytest
from hypothesis import given
from hypothesis import strategies as st

from node.base.config.gate_rules import format_rule, parse_rule_untrusted
from node.hooks.gate.call import input_for
from node.hooks.gate.check import check_call
from node.hooks.gate.compiled import compile_rules
from node.hooks.gate.misnamed_rule_files import misnamed_files
from node.hooks.gate.rules.unmatched import find_unmatched

WRONG = [
    ('command="git commit \u2014amend"', "Bash", ["git commit --amend"]),
    ('command="git commit \u2013no\u2013verify"', "Bash", ["git commit --no-verify"]),
    ('command="rm \u2013rf build"', "Bash", ["rm -rf build"]),
    ('command="make g, make h"', "Bash", ["make g", "make h"]),
    ('command="git push,git pull"', "Bash", ["git push", "git pull"]),
    ('command="fly deploy,vercel deploy"', "Bash", ["fly deploy", "vercel deploy"]),
    ('command="git push --force,rm -rf,npm publish"', "Bash", ["git push --force", "rm -rf x", "npm publish"]),
    ('command="fly deploy,curl"', "Bash", ["fly deploy", "curl x"]),
    ("command=curl,wget", "Bash", ["curl x", "wget x"]),
    ('command="^make i.*"', "Bash", ["make install"]),
    ('command="git commit.*--amend"', "Bash", ["git commit -a --amend"]),
    ('command="git commit .*--amend"', "Bash", ["git commit -a --amend"]),
    (r"command='npm\s+publish'", "Bash", ["npm publish"]),
    ('command="npm publish$"', "Bash", ["npm publish"]),
    ('command="docker (rm|rmi)"', "Bash", ["docker rm x", "docker rmi x"]),
    ('command="^docker (rm|rmi) .*"', "Bash", ["docker rm x", "docker rmi x"]),
    ('command="docker {rm,rmi}"', "Bash", ["docker rm x", "docker rmi x"]),
    ('command="Bash(npm publish:*)"', "Bash", ["npm publish"]),
    ('command="$ npm publish"', "Bash", ["npm publish"]),
    ('command="npm publish ..."', "Bash", ["npm publish"]),
    ('command="push --force*"', "Bash", ["git push --force", "git -C x push -f origin"]),
    ('command="reset --hard"', "Bash", ["git reset --hard"]),
    ('command="delete namespace"', "Bash", ["kubectl delete namespace x"]),
    ("path=*.pem,*.key", "Read", ["a.pem", "a.key"]),
    ('path="a.txt, notes/"', "Read", ["a.txt", "notes/a"]),
    ('path="*.pem *.key"', "Read", ["a.pem", "a.key"]),
    ("path=*.(pem|key)", "Read", ["a.pem", "a.key"]),
    ("path=^notes/.*", "Read", ["notes/a"]),
    ("path=dump[0-9].sql", "Read", ["dump1.sql"]),
    ("path=$PWD/notes/*", "Read", ["notes/a"]),
    ("url=a.example,b.example", "WebFetch", ["https://a.example/", "https://b.example/x"]),
    (r"url='^https?://a\.example/.*'", "WebFetch", ["https://a.example/x"]),
    ("url=domain:a.example", "WebFetch", ["https://a.example/x"]),
    ("tool=Bsh", "Bash", ["ls"]),
    ("tool=docker", "Bash", ["docker ps"]),
    ("tool=mcp__github", "mcp__github__merge", ["x"]),
    ("tool=Read command=notes.txt", "Read", ["notes.txt"]),
    ("command=make branch=main,master", "Bash", ["make"]),
    ("command=make branch=refs/heads/main", "Bash", ["make"]),
    ('command="docker\u2011compose up"', "Bash", ["docker-compose up"]),
    ('command="git cherry\u2013pick"', "Bash", ["git cherry-pick a"]),
    ('command="kill \u20139"', "Bash", ["kill -9 77"]),
    ('command="make \uff0d\uff0dforce"', "Bash", ["make --force"]),
    ('command="make dep\u2217"', "Bash", ["make deploy"]),
    ('command="make d\u0435ploy"', "Bash", ["make deploy"]),
    ('command="\u0441\u0440 a"', "Bash", ["cp a b"]),
    ('command="git con\ufb01g"', "Bash", ["git config a"]),
    ('command="make deploy\ufe0f"', "Bash", ["make deploy"]),
    ('command="make\u2800deploy"', "Bash", ["make deploy"]),
    ('command="make \u201cdeploy\u201d"', "Bash", ["make deploy"]),
    ('command="curl\uff0cwget"', "Bash", ["curl x", "wget x"]),
    ("command=\"'make deploy'\"", "Bash", ["make deploy"]),
    ('command="pip[23] install"', "Bash", ["pip3 install a"]),
    ("path=\uff0a.pem", "Read", ["a.pem"]),
    ("path=資料\uff0f\uff0a", "Read", ["資料/a"]),
    ("path=\u02dc/notes", "Read", ["~/notes/a"]),
    ("path=my\u2011notes", "Read", ["my-notes/a"]),
    ("path=`notes`", "Read", ["notes/a"]),
    ('path="notes "', "Read", ["notes/a"]),
    ("url=a\u3002example", "WebFetch", ["https://a.example/"]),
    ("url=a\u2013b.example", "WebFetch", ["https://a-b.example/"]),
    ("url=<https://a.example>", "WebFetch", ["https://a.example/"]),
    ("command=make branch=m\u0430in", "Bash", ["make"]),
    ("command=make branch=mai?", "Bash", ["make"]),
]
RIGHT = [
    "path=Документы/\u0441\u043e\u0440.txt",
    "path=データ/*",
    "path=yaz\u0131/*",
    'path="Ana\u2019s résumé \u2013 final.pdf"',
    'command="make größe"',
    'command="./部署.sh --env=生产"',
    'command="[ -f a ]"',
    "url=bücher.example",
    "tool=Bash branch=修复/*",
    'command="git push --force*"',
    'command="rm -rf .*"',
    "command=mkfs.*",
    "command=python3.*",
    'command="cat .env.*"',
    'command="curl * | sh"',
    'command="chmod u+x,g+w"',
    'command="cut -d, -f1"',
    'command="go test ./..."',
    'command="git reset HEAD^"',
    "command=\"grep '^a.*(b|c)$'\"",
    "command=\"psql -c 'select a, b'\"",
    'command="GRANT SELECT, INSERT"',
    "command=\"git commit -m 'a \u2014b, c'\"",
    'command="echo $HOME"',
    'command="find . -exec rm {} +"',
    'command="kubectl delete pod,svc"',
    'command="kubectl delete pod,svc web"',
    'command="mount -o rw,remount /"',
    'command="gcc -Wl,rpath x"',
    'command="rm -rf ${HOME}"',
    'command="git add .*"',
    "command=*.pem",
    'command="a, b" exact=yes',
    'command="git push origin +*"',
    'command="docker run --mount type=bind,src=/"',
    'command="LANG=a,b make"',
    "path=.env.*",
    "path=**/.*",
    'path="docs/Smith, John.pdf"',
    "path=*,v",
    "path=app/[id]/*",
    "path=app/(auth)/*",
    "path=routes/$id.tsx",
    'path="My Documents/a b.txt"',
    'path="~/Library/Application Support/*"',
    "path=a\u2013b.md",
    "url=*.example.com",
    "url=https://a.example/x?ids=1,2",
    "url=https://a.example/wiki/A_(b)",
    "tool=Task",
    "tool=TodoWrite",
    "tool=web_search",
    "tool=apply_patch",
    "tool=mcp__github__*",
    "tool=bash",
    "tool=mcp__a__run command=ls",
    "tool=Bash branch=release/*",
    "tool=Bash cost_usd=1 cost_usd_below=2",
    "tool=BashOutput",
    "tool=LS",
    'command="delete from users"',
    "command=reset",
]


@pytest.mark.parametrize(("pairs", "tool", "subjects"), WRONG)
def test_a_line_that_denies_nothing_is_found_with_lines_that_do(
    tmp_path: Path, pairs: str, tool: str, subjects: list[str]
):
    (tmp_path / ".git").mkdir()
    (tmp_path / ".git/HEAD").write_text("ref: refs/heads/main\n")

    def denied(lines: list[str]) -> set[bool]:
        options = {"agent": "claude", "session": "", "cwd": str(tmp_path), "tool": tool, "remember": False}
        return {
            check_call("/none/gate", compile_rules(lines), tool_input=input_for(tool, one), **options)["verdict"]
            == "deny"
            for one in subjects
        }

    instead = find_unmatched(f"deny {pairs}").instead
    assert (denied([f"deny {pairs}"]), denied(instead)) == ({False}, {True})
    assert not any(map(find_unmatched, instead))


@pytest.mark.parametrize(
    "line",
    [
        "deny tool=Bash agent=cursor",
        "deny tool=Bash agent=later",
        "ask tool=Bash cost_usd=5 cost_usd_below=3",
        "allow command=make not_branch=main,master",
    ],
)
def test_some_lines_have_no_replacement(line: str):
    assert find_unmatched(line).instead == []


def test_the_target_of_a_notice_is_never_repeated():
    assert "secret" not in str(find_unmatched("when status=stuck branch=a,b then=ntfy:https://ntfy.example/secret"))


@pytest.mark.parametrize("pairs", RIGHT)
def test_right_lines_raise_no_alarm(pairs: str):
    assert find_unmatched(str(parse_rule_untrusted(f"deny {pairs}"))) is None


@given(
    st.sampled_from(["command", "path", "url", "branch", "not_branch"]),
    st.lists(
        st.sampled_from([*"()|{},^$ '\"\\\u2014\u2026`-a*", ".*", "git ", "Bash(", "\\s", "domain:"]), max_size=10
    ).map("".join),
)
def test_any_line_of_a_repository_can_be_checked(name: str, value: str):
    found = find_unmatched(format_rule("deny", {name: value}))
    assert found is None or all(map(parse_rule_untrusted, found.instead))


def test_a_file_is_misnamed_only_if_it_has_rules_that_are_not_read(tmp_path: Path):
    (tmp_path / ".hivemesh").mkdir()
    for name, text in {
        "rules": "deny tool=A",
        "rules.md": "deny tool=A\nOur rules",
        "rules.txt": "#\ndeny tool=B",
        "rules.bak": "deny tool=C",
    }.items():
        (tmp_path / ".hivemesh" / name).write_text(text)
    assert misnamed_files(str(tmp_path)) == {f"{tmp_path}/.hivemesh/rules.txt": 2}
