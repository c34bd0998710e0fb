"""Builds the job of a terminal: the user's own shell or agent, or one in the tree and sandbox of a task."""

from __future__ import annotations

import math
import os
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import partial
from pathlib import Path

from mesh.base.errors import Refused, Usage
from mesh.base.printable import one_line
from node.base.agents.catalog import terminal_part
from node.base.agents.registry import get_agent, title_of
from node.base.config.sandbox_paths import is_below
from node.base.home.paths import Home
from node.base.messages.terminals import SHELL, TerminalSpec
from node.base.system.login_shell import login_shell
from node.hooks.command import hooks_config
from node.hooks.gate.carried import store_carried
from node.hooks.plugins.receipts import installed_agents, read_receipts
from node.tasks.agent.config import config_of
from node.tasks.agent.denials import compile_carried, store_inheritance
from node.tasks.agent.denied_hosts import denied_hosts
from node.tasks.agent.hidden_paths import load_closed
from node.tasks.agent.logins import login_folder, login_variables
from node.tasks.agent.setup import AgentSetup, find_executable, lack_of, program_name
from node.tasks.executor.job import JobSpec
from node.tasks.launcher.bwrap import SYSTEM_FOLDERS
from node.tasks.state.context import TaskContext
from node.tasks.state.task import Task
from node.tasks.worker.job import build_job_spec, build_setup_step
from node.tasks.worker.project_environment import WRAPPERS, ProjectEnvironment, load_environment, project_path
from node.tasks.worker.setup_cache.copies import SetupState
from node.terminals.host.command import (
    agent_arguments,
    shell_with_path,
    terminal_variables,
    under_login_shell,
    user_environment,
    with_variables,
)
from node.terminals.host.sandboxed_agent import prepare_sandboxed_agent
from node.terminals.host.transcripts import find_transcript, terminal_login, user_folder

ResumeOptions = Callable[[str, str], Sequence[str]]
_IN_PROJECT = 'program=$(command -v "$1") && shift && PATH="$0:$PATH" exec "$program" "$@"'
"""Starts a program with the project's folders first on PATH. It is looked up before, so that no dependency can replace
the user's agent.
"""


def _say_notes(project: ProjectEnvironment, more: Sequence[str] = ()) -> list[str]:
    """Return the words before a terminal's program that print the notes about its environment, if there are any."""
    notes = one_line("".join((*project.skipped, *project.versions, *more)), 1_000)
    return ["/bin/sh", "-c", 'printf "hivemesh: %s\\n" "$0"; exec "$@"', notes] if notes else []


@dataclass(frozen=True, slots=True)
class TerminalJobs:
    """Builds jobs for the terminals of one home.

    Attributes:
        first_prompts: Prompt by terminal, for those whose next start begins a new session instead of resuming one.
        next_prompts: Prompt by terminal, for those whose next start resumes their session with one.
    """

    context: TaskContext
    home: Home
    first_prompts: dict[str, str] = field(default_factory=dict)
    next_prompts: dict[str, str] = field(default_factory=dict)

    def prompt_of(self, task: Task) -> str:
        """Return the prompt with which a terminal's next start may begin, or nothing."""
        given = self.first_prompts.get(task.text_id) or self.next_prompts.get(task.text_id)
        return given or (task.spec.terminal.prompt if task.spec.terminal else "")

    def check_agent(self, spec: TerminalSpec, *, sandboxed: bool) -> None:
        """Refuse an agent that cannot start here as described; outside a sandbox its user can log it in."""
        context, agent = self.context, spec.agent
        if agent == SHELL:
            return
        if spec.login:
            login_folder(context, agent, spec.login)
        part, here = terminal_part(agent), context.directory.me.name
        if sandboxed and not part.takes_hooks:
            raise Refused(
                f"{title_of(agent)} cannot run in a terminal's sandbox; add --there, or use hivemesh delegate",
                reason="sandbox",
            )
        has_settings = part.hooks_option and any(word.partition("=")[0] == part.hooks_option for word in spec.options)
        if has_settings and (sandboxed or not self._has_plugin(agent, terminal_login(context, spec))):
            raise Usage(
                f"{part.hooks_option} would replace the hooks by which HiveMesh applies your rules",
                hint="leave it out, or add --there" if sandboxed else "install them first: hivemesh init",
            )
        if not sandboxed and find_executable(program_name(context, agent), context.environment):
            if not part.takes_hooks and not self._has_plugin(agent, terminal_login(context, spec)):
                raise Refused(
                    f"{title_of(agent)} has no hooks on {here}, so no rule would apply to it; "
                    f"there: hivemesh init --agent {agent}",
                    reason="no_agent",
                )
            return
        lack = lack_of(context, agent, login=spec.login)
        if lack is not None and lack[0] != "login_over":
            raise Refused(lack[1], reason=lack[0])

    def _has_plugin(self, agent: str, login: str) -> bool:
        if not login:
            return agent in installed_agents(self.home)
        folder = os.path.realpath(login_folder(self.context, agent, login))
        return any(one.agent == agent and os.path.realpath(one.folder) == folder for one in read_receipts(self.home))

    def session_to_resume(self, task: Task) -> str:
        """Return the session that a terminal's agent continues; one that never got a prompt has no transcript, and
        cannot be.
        """
        spec, state = task.spec.terminal, task.terminal
        assert spec is not None
        assert state is not None
        if spec.agent == SHELL or task.text_id in self.first_prompts:
            return ""
        folder = (
            self.context.folder_of(task.key) / "home" / get_agent(spec.agent).folder
            if state.sandboxed
            else user_folder(self.context, spec)
        )
        if not terminal_part(spec.agent).transcript:
            return state.session or spec.resume
        return state.session if state.session and find_transcript(spec.agent, folder, state.session) else spec.resume

    def session_to_write(self, task: Task) -> str:
        """Return the session of the user that the next start of a terminal appends to, or an empty text."""
        spec, state = task.spec.terminal, task.terminal
        assert spec is not None
        assert state is not None
        session = "" if state.sandboxed else self.session_to_resume(task)
        return "" if spec.fork and session == spec.resume else session

    def build(
        self,
        task: Task,
        setup: SetupState | None,
        prefix: Sequence[str],
        resume_options: ResumeOptions,
        memory: str = "",
    ) -> JobSpec:
        """Build the job of a terminal that is about to start.

        Args:
            task: The terminal.
            setup: State of the setup script of its own tree, at its first start.
            prefix: Words before the command that finish its work tree.
            resume_options: Returns further arguments for an agent and the session that it resumes.
            memory: The index of the project's memory, for an agent in a sandbox that does not read it by itself.

        Raises:
            Refused: Its agent or its sandbox is no longer there.
        """
        assert task.spec.terminal is not None
        assert task.terminal is not None
        sandboxed = task.terminal.sandboxed
        anew = None
        if prompt := self.first_prompts.get(task.text_id):
            anew = replace(task.spec.terminal, prompt=prompt, resume="", fork=False)
        elif prompt := self.next_prompts.get(task.text_id):
            anew = replace(task.spec.terminal, prompt=prompt)
        if anew is not None:
            task = replace(task, spec=replace(task.spec, terminal=anew), terminal=replace(task.terminal, attempt=1))
        if sandboxed:
            job = build_job_spec(self.context, task, setup, prepare=partial(self._in_sandbox, memory))
        else:
            job = self._as_user(task, setup, prefix, resume_options)
        return replace(job, in_pane=True, masked=(), timeout_s=job.timeout_s if task.agent_depth else math.inf)

    def _in_sandbox(
        self, memory: str, context: TaskContext, task: Task, env: Mapping[str, str], cwd: Path, tree: Path, home: str
    ) -> AgentSetup:
        assert task.spec.terminal is not None
        shell = login_shell(context.environment)
        if not any(is_below(os.path.realpath(shell), folder) for folder in SYSTEM_FOLDERS):
            shell = "/bin/bash" if os.path.exists("/bin/bash") else "/bin/sh"
        folder = context.folder_of(task.key)
        found = AgentSetup(
            (os.fsencode(shell),), binds=load_closed(folder).binds(folder, (str(tree), str(folder / "tree")))
        )
        if task.spec.terminal.agent != SHELL:
            found = prepare_sandboxed_agent(context, task, self.session_to_resume(task), cwd, tree, home, memory)
        found = replace(
            found,
            argv=(
                *map(os.fsencode, _say_notes(load_environment(context.folder_of(task.key)), found.notes)),
                *found.argv,
            ),
        )
        return replace(found, notes=(), env={**found.env, "SHELL": shell, **terminal_variables(task.text_id)})

    def _as_user(
        self, task: Task, setup: SetupState | None, prefix: Sequence[str], resume_options: ResumeOptions
    ) -> JobSpec:
        context, spec, state = self.context, task.spec.terminal, task.terminal
        assert spec is not None
        assert state is not None
        cwd = Path(os.fsdecode(state.cwd))
        if not cwd.is_dir():
            raise Refused(f"the terminal's folder {cwd} no longer exists", reason="no_folder")
        env = {**user_environment(context.environment), **terminal_variables(task.text_id), "PWD": str(cwd)}
        env |= {"HIVEMESH_HOME": self.home.data_dir} if self.home.one_folder else {}
        words, task_folder = [env["SHELL"], "-l"], context.folder_of(task.key)
        # After the start files, which would put the user's own programs before the project's.
        project = load_environment(task_folder)
        first = project_path(task, task_folder, str(task_folder / "tree"), str(task_folder / "home"), project)
        first += [str(task_folder / WRAPPERS)] * bool(project.path)
        env |= {
            name: value
            for name, value in project.variables({}, str(task_folder / "home")).items()
            if name.startswith("BUNDLE_")
        }
        in_project = ["/bin/sh", "-c", _IN_PROJECT, ":".join(first)] if first else []
        # The prefix follows the start files too, which put git-lfs and the tools of a setup script on PATH.
        if spec.agent == SHELL and (first or prefix):
            shell = shell_with_path(env["SHELL"], first, task_folder / WRAPPERS) if first else words
            words, more = under_login_shell(env["SHELL"], [*prefix, *in_project, *shell], env.get("PATH", os.defpath))
            env |= more
        if spec.agent != SHELL:
            self.check_agent(spec, sandboxed=False)
            if task.spec.tree is not None:
                # The agent has this machine's settings, so the gate enforces all denials that came with the copy.
                lines = store_inheritance(task_folder, spec.agent, config_of(context, task, cwd))
                denied_hosts(lines, has_proxy=False)
                top = os.path.realpath(task_folder / "tree")
                store_carried(self.home.gate_dir, top, top, compile_carried(lines), durable=False)  # At each start.
            login = terminal_login(context, spec)
            as_login = with_variables(login_variables(context, spec.agent, login)) if login else []
            hooks = None if self._has_plugin(spec.agent, login) else hooks_config(self.home, spec.agent)
            resume = self.session_to_resume(task)
            arguments = agent_arguments(
                spec, resume, hooks, resume_options(spec.agent, resume) if resume else (), first=state.attempt == 1
            )
            program = program_name(context, spec.agent)
            own_prefix = terminal_part(spec.agent).prefix(spec.model, spec.options)
            folder = os.path.dirname(find_executable(program, context.environment) or "/")
            words, more = under_login_shell(
                env["SHELL"],
                [*prefix, *as_login, *in_project, *own_prefix, program, *arguments],
                f"{folder}:{env.get('PATH', os.defpath)}",
            )
            env |= more
        before = None
        if setup is not None and setup.has_step:
            before = build_setup_step(
                context, task, setup, {**env, "HOME": str(task_folder / "home"), "TMPDIR": str(task_folder / "tmp")}
            )
        times = context.times
        return JobSpec(
            tuple(map(os.fsencode, (*_say_notes(project), *words))),
            env,
            cwd,
            math.inf,
            times.term_s,
            times.grace_s,
            0,
            before=before,
        )
