"""Names the commands that a CI job runs and a check that was taken from it does not."""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Iterable, Iterator

from hive.redaction.redact import redact
from mesh.base.printable import one_line
from node.jobs.profile.detect.ci import COMMAND_CHARS_MAX, CiCommand, commands_by_job, in_folder
from node.jobs.profile.detect.ci_file import CiFile, read_ci_file
from node.jobs.profile.detect.ci_script import Shell, read_script, simple_commands, syntax_error
from node.jobs.profile.detect.files import Files, is_ci_file

OMITTED_MAX = 40
"""Commands of a check's CI jobs that a profile names as left out; the others are counted."""
_JOB_CHARS_MAX = 100
_INERT = re.compile(
    r"(echo|printf|cd|pushd|popd|export|unset|set|shopt|ulimit|ls|cat|pwd|printenv|which|sleep|exit|true|:)( |$)"
    r"|(env|\w+=\S*|\S+ --version|go version)$"
)
_HARMLESS_REDIRECT = re.compile(r""">&\d|>>? *["']?(/dev/null|\$\{?GITHUB_(STEP_SUMMARY|OUTPUT))""")
_QUOTED = re.compile(r"""'[^']*'|"[^"]*\"""")
_INSTALL = re.compile(
    r"(\w+=\S* )*(sudo )?(\S*/)?("
    r"(python[\d.]* -m |uv )?(pip[\d.]*|pipx) (-\S+ )*install"
    r"|python[\d.]* -m venv|virtualenv|uv (sync|venv|(python|tool) install)|(poetry|pdm|pipenv) (install|sync)"
    r"|(npm|pnpm|yarn|bun) (ci|i|install|add)|yarn( --[\w-]+)*$|corepack|(bundle|gem|composer|conda|mamba) install"
    r"|cargo (fetch|install)|rustup|go (mod download|install)"
    r"|(apt|apt-get|apk|dnf|yum|brew) (-\S+ )*(update|install|add)"
    r"|(source|\.) \S*/activate"
    r")( |$)"
)
_OWN_ADDITIONS = re.compile(r"uv tool run -q --from \S+ | --(extend-)?exclude[= ]\S+")
"""The parts of a linter's command that a detection may change."""

_Part = tuple[str, str]
"""A folder, and a pipeline with the variables and the shell that it needs."""


def omitted_commands(check: str, files: Files, explained: Iterable[str] = ()) -> dict[str, str]:
    """Give a reason for each command that a check lacks of its CI jobs, but for installs and those without effect.

    Args:
        check: The check.
        files: The files with those of CI.
        explained: Commands that have a reason already.
    """
    in_check = _parts(check)
    accounted = in_check.union(*map(_parts, explained))
    omitted: dict[str, str] = {}
    for path, jobs in _source_jobs(in_check, files).items():
        file = read_ci_file(files.contents[path])
        for job in jobs:
            why = f"in job {one_line(job, _JOB_CHARS_MAX)} of {path}, but not in the check"
            for command in _omitted_of_job(file, job, accounted):
                shown = redact(command.replace("$UNKNOWN", "${{ ... }}"))
                omitted.setdefault(one_line(shown, COMMAND_CHARS_MAX), why)
    named = dict(list(omitted.items())[:OMITTED_MAX])
    if len(omitted) > OMITTED_MAX:
        named[f"{len(omitted) - OMITTED_MAX} more commands"] = "in those jobs of CI, but not in the check"
    return named


def _part(folder: str, command: str) -> _Part:
    return folder, _OWN_ADDITIONS.sub("", command)


def _parts(check: str) -> set[_Part]:
    return {_part(command.folder, command.written) for line in read_script(check, Shell()) for command in line}


def _source_jobs(in_check: set[_Part], files: Files) -> dict[str, list[str]]:
    """Find the jobs that a check was taken from, by file. A release job that repeats a test job's command is none."""
    matches: list[tuple[str, str, CiCommand]] = []
    best_rank: dict[str, int] = {}
    for path in filter(is_ci_file, files.contents):
        for job, candidates in commands_by_job(path, files.contents[path]).items():
            for candidate in candidates:
                if not in_check.isdisjoint(_parts(candidate.command)):
                    matches.append((path, job, candidate))
                    best_rank[candidate.command] = min(candidate.rank, best_rank.get(candidate.command, candidate.rank))
    jobs: dict[str, list[str]] = {}
    for path, job, candidate in matches:
        if candidate.rank == best_rank[candidate.command] and job not in jobs.setdefault(path, []):
            jobs[path].append(job)
    return jobs


def _omitted_of_job(file: CiFile, job: str, accounted: set[_Part]) -> Iterator[str]:
    for script in file.scripts:
        if script.job != job:
            continue
        yield from filter(_matters, simple_commands(script.before))
        rest = Counter(simple_commands(script.text))
        for line in read_script(script.text, script.shell):
            for command in line:
                pieces = simple_commands(command.written)
                rest.subtract(pieces)
                if _part(command.folder, command.standalone) not in accounted and any(map(_matters, pieces)):
                    yield in_folder(command.folder, command.written)
        # These are in a condition, a loop, the background or an unknown folder.
        yield from filter(_matters, +rest)
        yield from filter(_matters, simple_commands(script.after))
        if any(map(syntax_error, (script.before, script.text, script.after))):
            yield f"a part of job {job} that is not understood"
    yield from file.other_steps.get(job, ())


def _matters(command: str) -> bool:
    """Check that a simple command is neither an install nor plainly without effect on the tests."""
    if _INSTALL.match(command):
        return False
    runs_another = "$(" in command or "`" in command
    writes_file = ">" in _QUOTED.sub("", _HARMLESS_REDIRECT.sub("", command))
    return runs_another or writes_file or not _INERT.match(command)
