"""Finds checks that version 0.3.0 or an older one copied from a CI file as text, so that they mean something else."""

from __future__ import annotations

from hive.shell.shell_syntax import parse_untrusted
from node.jobs.profile.detect.ci import can_fail, scripts_of
from node.jobs.profile.detect.ci_script import Shell, nodes_of, read_script, without_comment
from node.jobs.profile.detect.files import Files, is_ci_file


def lost_meaning(check: str, files: Files) -> str:
    """Say how a check differs from its lines in CI; empty if it does not."""
    if "&&" in check[len(without_comment(check)) :]:
        return "a comment hides a part of it"
    lines = read_script(check, Shell())
    lists = [node.operators for node in nodes_of(parse_untrusted(check)[0])]
    if any(";" in operators[:-1] or "&" in operators for operators in lists) or not all(map(can_fail, lines)):
        return "it goes on after a command fails"
    in_ci: dict[str, set[tuple[str, str]]] = {}
    for path in filter(is_ci_file, files.contents):
        for script in scripts_of(files.contents[path]):
            for one in (one for line in read_script(script.text, script.shell) for one in line):
                in_ci.setdefault(one.written, set()).add((one.folder, one.standalone))
    for one in (one for line in lines for one in line):
        meant = in_ci.get(one.written, {(one.folder, one.standalone)})
        if all(folder != one.folder for folder, _ in meant):
            return "a command runs in another folder than in CI"
        if (one.folder, one.written) not in meant:
            return "a pipe hides failures" if "|" in one.written else "it lacks the shell or the variables of CI"
    return ""
