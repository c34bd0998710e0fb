"""Finds checks that an older version took from a CI file, and that mean something else than that file.

Up to 0.3.0, commands were copied as text. Up to 0.4.0, aliases, merge keys and flow style were not understood.
"""

from __future__ import annotations

import re

from hive.shell.shell_syntax import parse_untrusted
from node.jobs.profile.detect.ci import can_fail, commands_by_job
from node.jobs.profile.detect.ci_file import read_ci_file
from node.jobs.profile.detect.ci_script import Shell, nodes_of, read_script, without_comment
from node.jobs.profile.detect.files import Files, is_ci_file

_VARIABLES = re.compile(r"""^(?>\w+=(?>'[^']*'|"'"|[^\s'])*+ )++""")


def lost_meaning(check: str, files: Files) -> str:
    """Say how a check differs from its lines in CI; empty if it does not."""
    if "&&" in check[len(without_comment(check)) :]:
        return "a comment hides a part of it"
    lines = read_script(check, Shell())
    lists = [node.operators for node in nodes_of(parse_untrusted(check)[0])]
    if any(";" in operators[:-1] or "&" in operators for operators in lists) or not all(map(can_fail, lines)):
        return "it goes on after a command fails"
    return _differs_in_shell(check, files) or lost_without_yaml(check, files)


def lost_without_yaml(check: str, files: Files) -> str:
    """Say how a check of version 0.4.0 differs from CI; empty if it does not, or if that version could read the files.

    In a file that it could read, a missing test had failed its proof, and the person has accepted that.
    """
    paths = [path for path in filter(is_ci_file, files.contents) if not read_ci_file(files.contents[path]).is_plain]
    if not paths:
        return ""
    return _differs_in_shell(check, files) or _lacks_test(check, files, paths)


def _lacks_test(check: str, files: Files, paths: list[str]) -> str:
    """Name a test of the job from which a check was taken, unless the check has all tests of some job."""
    in_check = _parts_of(check)
    lacking = ""
    for path in paths:
        for commands in commands_by_job(path, files.contents[path]).values():
            tests = [command for rank, command in commands if rank == 0]
            missing = [command for command in tests if not _parts_of(command) <= in_check]
            if tests and not missing:
                return ""
            if len(missing) < len(tests):
                lacking = lacking or f"it lacks CI's command `{missing[0]}`"
    return lacking


def _parts_of(command: str) -> set[tuple[str, str]]:
    return {(part.folder, part.written) for line in read_script(command, Shell()) for part in line}


def _without_variables(command: str) -> str:
    return _VARIABLES.sub("", command)


def _differs_in_shell(check: str, files: Files) -> str:
    lines = read_script(check, Shell())
    in_ci: dict[str, set[tuple[str, str]]] = {}
    for path in filter(is_ci_file, files.contents):
        for script in read_ci_file(files.contents[path]).scripts:
            for one in (one for line in read_script(script.text, script.shell) for one in line):
                for form in (one.written, one.standalone):
                    in_ci.setdefault(_without_variables(form), set()).add((one.folder, one.standalone))
    for one in (one for line in lines for one in line):
        meant = in_ci.get(_without_variables(one.written), {(one.folder, one.standalone)})
        if all(folder != one.folder for folder, _ in meant):
            return "a command runs in another folder than in CI"
        if (one.folder, one.written) not in meant:
            return "a pipe hides failures" if "|" in one.written else "it lacks the shell or the variables of CI"
    return ""
