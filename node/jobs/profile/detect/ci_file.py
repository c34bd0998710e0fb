"""Finds the scripts in a CI file of GitHub Actions or GitLab, each with the shell in which it begins, and names the
parts that it cannot follow.
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from dataclasses import dataclass, field
from itertools import islice
from typing import NamedTuple

from mesh.base.printable import one_line
from mesh.base.text import decode
from node.jobs.profile.detect.ci_script import VARIABLES_MAX, Shell, read_script
from node.jobs.profile.detect.ci_values import Reference, Unreadable, Value, first_text, list_of, mapping_of
from node.jobs.profile.detect.files import FILE_BYTES_MAX

SCRIPTS_MAX = 500
"""Steps or jobs that are read of one file; a profile names a file with more."""
SCRIPT_CHARS_MAX = 512 << 10
"""Characters of those scripts together, as they are after aliases and ``extends``; a profile names a file with more."""
VISITS_MAX = 200_000
"""Steps and values that are looked at, also through ``extends``; a profile names a file that needs more."""
_LEVELS_MAX = 32
_VALUE_CHARS_MAX = 300
_FOLDER_CHARS_MAX = 1_500
_NAME_CHARS_MAX = 100
_ABOUT_TESTS = re.compile(r"test|check|verify", re.IGNORECASE)
_NO_JOBS = ("default", "include", "stages", "variables", "workflow")


class Script(NamedTuple):
    """A step of GitHub Actions or a job of GitLab.

    Attributes:
        job: The name of its job.
        about: The names that tell what it is for.
        before: GitLab's ``before_script``, and ``after`` its ``after_script``. No check is taken from them.
    """

    job: str
    about: str
    text: str
    shell: Shell
    before: str = ""
    after: str = ""


@dataclass(slots=True)
class CiFile:
    """The scripts of a CI file, and the parts that were not understood.

    Attributes:
        unread: The reason for each part that was not understood; the empty name stands for the file, or its rest.
        is_plain: The file needs nothing but block style, and lists on one line.
        other_steps: The names of each job's steps that are scripts of another language.
    """

    scripts: list[Script] = field(default_factory=list)
    unread: dict[str, str] = field(default_factory=dict)
    is_plain: bool = True
    other_steps: dict[str, list[str]] = field(default_factory=dict)
    chars: int = 0
    visits: int = 0

    def visit(self, count: int) -> None:
        """Count values that are looked at; raises Unreadable at the limit."""
        self.visits += count
        if self.visits > VISITS_MAX:
            raise Unreadable("its jobs expand to too many values")

    def spend(self, chars: int) -> None:
        """Count text that the shell's parser will get; raises Unreadable at the limit."""
        self.chars += chars
        if self.chars > SCRIPT_CHARS_MAX:
            raise Unreadable(f"its scripts have more than {SCRIPT_CHARS_MAX >> 10} KiB together")

    def add(self, script: Script) -> None:
        """Add a script; raises Unreadable at a limit."""
        if len(self.scripts) == SCRIPTS_MAX:
            raise Unreadable(f"it has more than {SCRIPTS_MAX} scripts")
        self.scripts.append(script)

    def leave_out(self, part: str, why: str) -> None:
        """Name a part that is not understood."""
        self.unread[one_line(part[:_VALUE_CHARS_MAX], _NAME_CHARS_MAX)] = one_line(why, _VALUE_CHARS_MAX)


def read_ci_file(data: bytes) -> CiFile:
    """Read a file of either system."""
    from node.jobs.profile.detect.yaml_values import read_yaml  # An idle node does not load PyYAML.

    file = CiFile()
    try:
        if len(data) >= FILE_BYTES_MAX:
            raise Unreadable(f"it has {FILE_BYTES_MAX >> 10} KiB or more")
        document = read_yaml(decode(data))
        if document.value and not isinstance(document.value, dict):
            raise Unreadable("it is not a mapping of keys to values")
        file.is_plain = document.is_plain
        _read_github(mapping_of(document.value), file)
        _GitLab(mapping_of(document.value), file).read()
    except Unreadable as fault:
        file.leave_out("", f"{'read only in part' if file.scripts else 'not read'}, because {fault}")
    return file


def _shell(*tables: dict[str, Value], pipefail: bool) -> Shell:
    """Make a shell with the variables of some tables, of which the last counts most."""
    shell = Shell(pipefail=pipefail)
    for table in tables:
        for name, value in islice(table.items(), 8 * VARIABLES_MAX):
            text = value.get("value") if isinstance(value, dict) else value
            shell.export(name, text if isinstance(text, str) and len(text) <= _VALUE_CHARS_MAX else None)
    return shell


def _read_github(workflow: dict[str, Value], file: CiFile) -> None:
    for job_name, value in mapping_of(workflow.get("jobs")).items():
        job = mapping_of(value)
        called = first_text("uses", job)
        # A workflow of this repository is read as a file of its own.
        if called and not called.startswith("./") and _ABOUT_TESTS.search(f"{job_name} {called}"):
            file.leave_out(f"uses {called}", "a workflow of another repository is not read")
        for step in map(mapping_of, list_of(job.get("steps"))):
            file.visit(1)
            action = first_text("uses", step)
            if action.startswith("./") and _ABOUT_TESTS.search(f"{first_text('name', step)} {action}"):
                file.leave_out(f"uses {action}", "the steps of an action are not read")
            if first_text("run", step):
                _read_step(workflow, job_name, job, step, file)


def _read_step(
    workflow: dict[str, Value], job_name: str, job: dict[str, Value], step: dict[str, Value], file: CiFile
) -> None:
    defaults = [mapping_of(mapping_of(place.get("defaults")).get("run")) for place in (job, workflow)]
    program = first_text("shell", step, *defaults)[:_VALUE_CHARS_MAX]
    step_name = first_text("name", step)
    if re.match("python|node|perl|ruby|julia|Rscript", program):
        label = step_name or f"with shell {program}"
        file.other_steps.setdefault(job_name, []).append(f"step {label[:_NAME_CHARS_MAX]}")
        if _ABOUT_TESTS.search(step_name):
            file.leave_out(f"step {step_name}", "it is not a shell script")
        return
    # GitHub sets pipefail only where bash is named.
    pipefail = program == "bash" or "pipefail" in program
    shell = _shell(*(mapping_of(place.get("env")) for place in (workflow, job, step)), pipefail=pipefail)
    shell.enter(first_text("working-directory", step, *defaults)[: _FOLDER_CHARS_MAX + 1])
    about = " ".join(name[:_NAME_CHARS_MAX] for name in (job_name, first_text("runs-on", job), step_name))
    text = first_text("run", step)
    file.spend(len(text))
    file.add(Script(job_name, about, text, shell))


class _GitLab:
    """Reads the jobs of a file with what they inherit. Templates, whose names begin with a dot, are no jobs."""

    def __init__(self, top: dict[str, Value], file: CiFile) -> None:
        self._top = top
        self._file = file

    def read(self) -> None:
        for included in list_of(self._top.get("include")):
            self._file.leave_out(f"include {_first_value(included)}", "included files are not read")
        for name in self._top:
            if not name.startswith(".") and name not in _NO_JOBS:
                job = self._extended(name, 0)
                if "script" in job:
                    self._read_job(name, job)

    def _read_job(self, name: str, job: dict[str, Value]) -> None:
        inherit = mapping_of(job.get("inherit"))
        variables = _inherited(self._variables(self._top), inherit.get("variables"))
        shell = _shell(variables, self._variables(job), pipefail=True)
        default = _inherited(mapping_of(self._top.get("default")), inherit.get("default"))
        at_top = {key: self._top.get(key, "") for key in ("before_script", "after_script")}
        keys = _inherited(at_top, inherit.get("default")) | default | job
        before = self._text(name, keys.get("before_script", ""))
        read_script(before, shell)  # It runs in the same shell.
        about = f"{name[:_NAME_CHARS_MAX]} {first_text('stage', job)[:_NAME_CHARS_MAX]}"
        after = self._text(name, keys.get("after_script", ""))
        self._file.add(Script(name, about, self._text(name, job["script"]), shell, before, after))

    def _text(self, job_name: str, script: Value) -> str:
        return "\n".join(self._lines(job_name, script, 0))

    def _extended(self, name: str, level: int) -> dict[str, Value]:
        """Return a job or template with the keys of those that it extends."""
        own = mapping_of(self._top.get(name))
        if "extends" not in own:
            return own
        self._file.is_plain = False
        inherited: dict[str, Value] = {}
        for parent in list_of(own["extends"]):
            self._visit(1, level)
            if isinstance(parent, str) and parent in self._top:
                inherited = self._merged(inherited, self._extended(parent, level + 1), 0)
            else:
                self._file.leave_out(f"extends {_first_value(parent)}", "it is not defined in this file")
        return self._merged(inherited, own, 0)

    def _merged(self, base: dict[str, Value], over: dict[str, Value], level: int) -> dict[str, Value]:
        """Merge as ``extends`` does: mappings key by key, while a list replaces the other one."""
        self._visit(len(base) + len(over), level)
        merged = base | over
        for key, value in over.items():
            below = base.get(key)
            if isinstance(value, dict) and isinstance(below, dict):
                merged[key] = self._merged(below, value, level + 1)
        return merged

    def _resolved(self, value: Value, level: int = 0) -> Value:
        """Return what a ``!reference`` stands for, and any other value as it is; an unknown one gives an empty list."""
        if not isinstance(value, Reference):
            return value
        self._visit(len(value.keys), level)
        target: Value | None = None
        if value.keys and value.keys[0] in self._top:
            target = self._extended(value.keys[0], 0) or self._top[value.keys[0]]
        for key in value.keys[1:]:
            target = mapping_of(target).get(key)
        if target is None:
            self._file.leave_out(str(value), "it is not defined in this file")
            return []
        return self._resolved(target, level + 1)

    def _variables(self, place: dict[str, Value]) -> dict[str, Value]:
        table = mapping_of(self._resolved(place.get("variables", "")))
        return {name: self._resolved(value) for name, value in islice(table.items(), 8 * VARIABLES_MAX)}

    def _lines(self, job_name: str, script: Value, level: int) -> Iterator[str]:
        self._visit(1, level)
        script = self._resolved(script)
        if isinstance(script, list):
            for item in script:
                yield from self._lines(job_name, item, level + 1)
        elif isinstance(script, str):
            self._file.spend(len(script))
            yield script
        else:
            self._file.leave_out(f"job {job_name}", "a line of its script is a mapping; a line with ': ' needs quotes")

    def _visit(self, count: int, level: int) -> None:
        self._file.visit(count)
        if level > _LEVELS_MAX:
            raise Unreadable(f"extends, !reference or a script has a cycle, or more than {_LEVELS_MAX} levels")


def _inherited(table: dict[str, Value], allowed: Value | None) -> dict[str, Value]:
    """Return the keys that a job's ``inherit`` lets through: all, none, or those of a list."""
    if isinstance(allowed, list):
        return {key: table[key] for key in allowed[: 8 * VARIABLES_MAX] if isinstance(key, str) and key in table}
    return {} if isinstance(allowed, str) and allowed.lower() in ("false", "no", "off") else table


def _first_value(value: Value) -> str:
    """Name a value for a person: a text itself, a mapping by its first text."""
    if isinstance(value, dict):
        return next((item for item in value.values() if isinstance(item, str)), "...")
    return value if isinstance(value, str) else "..."
