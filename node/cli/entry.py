"""Entry point of the ``hivemesh`` command: parses the arguments, runs one command and turns errors into exit codes.

Every call loads this module, so it imports only what all commands need.
"""

from __future__ import annotations

import argparse
import os
import sys

from mesh.base.errors import EXIT_OF_RUN_FAULT, MeshError, Refused, Usage, outside
from node import VERSION
from node.cli.client import NodeError
from node.cli.console import Console, OutputLost, columns_of, shown

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Sequence
    from typing import IO, Any, NoReturn

COMMAND_CHARS_MAX = 400
"""Characters of a refused command that is repeated in a hint; a longer one is left out."""
COMMANDS: dict[str, tuple[str, str]] = {
    "up": ("node.up", "run this machine's node"),
    "join": ("machines.invite_and_join", "join the mesh of an invite"),
    "invite": ("machines.invite_and_join", "create a link with which one more machine can join"),
    "pair": ("machines.pair", "connect two machines on one LAN: run it on both, type six digits"),
    "fleet": ("sessions.fleet", "list the agent sessions on your machines"),
    "run": ("tasks.run", "run a command on another machine, with your work tree"),
    "delegate": ("tasks.delegate", "run a coding agent on another machine, with your work tree"),
    "job": ("jobs.job", "have agents plan, do, test and review a goal or a task file"),
    "inbox": ("tasks.inbox", "list prompts and tasks that wait for you on all machines"),
    "doctor": ("setup.doctor", "check everything the node needs and show how to fix it"),
    "init": ("setup.init", "set this machine up: agents' hooks, start at login, rights"),
    "down": ("node.up", "stop this machine's node"),
    "status": ("node.status", "show the running node"),
    "service": ("node.service", "start this machine's node at login"),
    "config": ("node.config", "show or change the settings"),
    "discover": ("machines.peers_and_mesh", "list nodes that announce themselves on this network"),
    "connect": ("machines.peers_and_mesh", "connect to a member at an address"),
    "peers": ("machines.peers_and_mesh", "list the other machines"),
    "cluster": ("machines.cluster", "send tasks to a Slurm cluster, with this machine as its gateway"),
    "leave": ("machines.expel_and_leave", "leave the mesh for good"),
    "expel": ("machines.expel_and_leave", "remove a machine from the mesh for good"),
    "mesh": ("machines.peers_and_mesh", "show and manage the members of the mesh and their keys"),
    "session": ("sessions.session", "show one agent session"),
    "record": ("record.command", "write the highlights of a session as a GIF, SVG or asciicast"),
    "skills": ("record.skills", "list and install skills and commands that your other machines have"),
    "tui": ("tui.command", "show the whole fleet on one screen, and work in its sessions"),
    "new": ("terminals.new", "open a terminal with a shell or an agent, here or on another machine"),
    "attach": ("terminals.attach", "enter a terminal; without one, the full-screen view"),
    "open": ("terminals.open_session", "go into a session, terminal, task or job, or bring a port here"),
    "type": ("terminals.type_text", "type a text into a terminal"),
    "screen": ("terminals.screen", "print what a terminal shows"),
    "put": ("terminals.put", "copy a file to a session's machine, and print its path there"),
    "rename": ("terminals.rename_kill_rm", "give a terminal another name"),
    "restart": ("terminals.rename_kill_rm", "start a terminal's program again; an agent resumes its session"),
    "kill": ("terminals.rename_kill_rm", "end a terminal or task and all its processes"),
    "rm": ("terminals.rename_kill_rm", "remove terminals, and on request their work trees"),
    "worktrees": ("terminals.worktrees", "list the work trees that were made for terminals"),
    "move": ("terminals.move", "move a session and its work tree to another machine"),
    "undo": ("operate.undo", "list work that an agent or a command destroyed, and put it back"),
    "claim": ("coordination.claim", "reserve files against other sessions, and list who changes what"),
    "events": ("agents.events", "print what happened on this machine, one event a line"),
    "show": ("verbs.show", "show a session, terminal, task or job, and why it waits"),
    "stop": ("verbs.stop", "stop a session, task or job, and keep its work"),
    "tasks": ("tasks.tasks", "list tasks, newest first"),
    "task": ("tasks.tasks", "show one task"),
    "logs": ("verbs.logs", "print the output or conversation of a session, terminal, task or job"),
    "diff": ("tasks.diff_and_apply", "show what a session, terminal, task or job changed"),
    "apply": ("tasks.diff_and_apply", "add the changes of a task, terminal or job to your work tree"),
    "wait": ("verbs.wait", "wait for a task or a job, or until a session is idle or needs you"),
    "say": ("tasks.delegate", "send a message to the agent of a session, task or job"),
    "cancel": ("tasks.tasks", "end a task and all its processes"),
    "retry": ("tasks.tasks", "run a task again, on the same machine with the same tree"),
    "answer": ("tasks.inbox", "answer an inbox item with allow, deny or a text"),
    "allow": ("tasks.inbox", "allow what an inbox item asks for"),
    "deny": ("tasks.inbox", "deny what an inbox item asks for"),
    "jobs": ("jobs.job", "the same as job list"),
    "goal": ("jobs.job", "the same as job"),
    "goals": ("jobs.job", "the same as job list"),
    "spend": ("limits.spend", "show what agents have cost on all machines, and how far the limits are"),
    "hold": ("limits.hold", "keep all machines from starting new work, or let them again"),
    "drain": ("limits.hold", "the same as hold on"),
    "undrain": ("limits.hold", "the same as hold off"),
    "report": ("limits.report", "show what happened while you were away"),
    "profile": ("jobs.profile", "show, detect and change the commands by which jobs check a repository"),
    "models": ("jobs.models", "show and change the model of each role in a job"),
    "idle": ("jobs.idle", "run a task file as a job while you are away"),
    "dashboard": ("operate.dashboard", "open the fleet's page in a browser"),
    "phone": ("operate.phone", "see and answer the fleet on a phone"),
    "update": ("operate.update", "bring your other machines to this version"),
    "backup": ("operate.backup", "write this machine's state to one encrypted file"),
    "restore": ("operate.backup", "bring this machine's state back from a backup"),
    "debug": ("operate.debug", "collect what a bug report needs, without secrets"),
    "metrics": ("operate.metrics", "print or serve the counts for Prometheus"),
    "rules": ("agents.rules", "list and change the rules for what agents may do, and for notices"),
    "gate": ("gate.command", "get advice or automatic answers at agents' permission prompts"),
    "stats": ("gate.stats", "count what the gate answered and stopped, and how often it was right"),
    "notify": ("agents.notify", "test the notices of your rules"),
    "import": ("imports.command", "take over the settings, rules and lessons of claudectl or anthrex"),
    "claudectl": ("compat.commands", "run a command line of claudectl"),
    "anthrex": ("compat.commands", "run a command line of anthrex"),
    "hive": ("hive.command", "list, teach, accept, share and forget lessons from agent sessions"),
    "lessons": ("hive.lessons", "list, approve, reject and forget lessons"),
    "access": ("query.access", "create, audit and revoke tokens for outsiders"),
    "query": ("query.command", "index a project, search it, and answer outsiders"),
    "share": ("query.share", "show another person a project, or one session by a link"),
    "unshare": ("query.share", "stop sharing a project or a session"),
    "project": ("query.project", "say which repository the allow lines and shares of a name are for"),
    "role": ("coordination.role", "show and bind the roles by which sessions get mail"),
    "send": ("coordination.mail", "send mail to a role, a session or a person"),
    "mail": ("coordination.mail", "read, take and acknowledge mail, and see what became of yours"),
    "mcp": ("coordination.mcp", "serve the agents' tools on stdin and stdout; their plugins start this"),
    "slash": ("coordination.slash", "run one of the agents' slash commands; their plugins call this"),
    "hook": ("agents.hook", "handle one event of an agent; its hooks call this"),
    "demo": ("node.demo", "show the product in a minute, with three nodes on this machine"),
    "completion": ("completion", "print a completion script for a shell"),
}
"""Every command, with its module in ``node.cli`` and its line of help."""
SHOWN = ("up", "join", "invite", "fleet", "run", "delegate", "inbox", "show", "stop", "doctor")
"""Commands that ``hivemesh --help`` describes, in this order; it only names the others."""
TRANSLATED = ("claudectl", "anthrex", "relay", "coord", "bus", "supervisor", "access", "ls", "tree")
"""First words of command lines that may be those of another program."""
DEFAULT_SUBCOMMANDS = {
    "gate": "status",
    "stats": "impact",
    "profile": "status",
    "lessons": "list",
    "job": "list",
    "goal": "list",
}
"""Subcommands that run when none is named, also with options."""
SHORT = frozenset("vqdfh")
"""Letters of all short options, which can be combined, as in ``-vq``."""
GLOBAL_OPTIONS = ("--home", "--json", "--verbose", "--quiet", "--yes")
GLOBAL_HELP = "global options, before or after the command: --home DIR, --json, -v, -q, --yes"
PAGES = (
    "two-machines",
    "team",
    "outsider",
    "cluster",
    "cli",
    "environment",
    "jobs",
    "pull_requests",
    "sessions",
    "terminals",
    "tui",
    "record",
    "dashboard",
    "move",
    "profile",
    "spend",
    "hold",
    "interrupts",
    "mail",
    "claims",
    "health",
    "hooks",
    "tools",
    "delegating",
    "undo",
    "rules",
    "hive",
    "gate",
    "review",
    "prompts",
    "model",
    "claude-code",
    "notices",
    "http",
    "phone",
    "sharing",
    "index",
    "search",
    "server",
    "access",
    "migrating",
    "operating",
    "macos",
    "scale",
    "metrics",
    "limits",
    "threats",
    "glossary",
)
"""Pages of the documentation that are installed with the program, for ``hivemesh help PAGE``."""
HELP_COLUMNS = 80
"""Width of help without a terminal."""
HELP_COLUMNS_MAX = 100
"""Width of help on a wider terminal, because longer lines are hard to read."""


def _help_columns() -> int:
    return min(columns_of(sys.stdout) or HELP_COLUMNS, HELP_COLUMNS_MAX)


class _HelpFormatter(argparse.HelpFormatter):
    """Formats help for the width of the terminal, and breaks lines between words and never inside a command."""

    def __init__(self, prog: str, **options: Any) -> None:
        super().__init__(prog, max_help_position=28, width=_help_columns(), **options)

    def _split_lines(self, text: str, width: int) -> list[str]:
        from node.cli.text_width import wrapped

        return wrapped(text, width, 0)

    def _fill_text(self, text: str, width: int, indent: str) -> str:
        return "\n".join(indent + line for line in self._split_lines(text, width))


class _Subcommands(argparse._SubParsersAction):  # type: ignore[type-arg]  # generic only for type checkers
    """Subcommands whose line of help is also the description in their own ``--help``."""

    def add_parser(self, name: str, **options: Any) -> Any:
        """Add a subcommand; ``help`` is required."""
        parser = super().add_parser(name, description=_sentence(options["help"]), **options)
        parser.set_defaults(subparser=parser)
        return parser


class ArgumentParser(argparse.ArgumentParser):
    """An argument parser that reports a usage error in one line, like every other error."""

    def __init__(self, prog: str, description: str | None = None, **inherited: Any) -> None:
        # Since Python 3.14 a subcommand's parser gets further options of its parent, and help has colours, which our
        # line breaks would count as text.
        options = {
            **inherited,
            "formatter_class": _HelpFormatter,
            **({"color": False} if sys.version_info >= (3, 14) else {}),
        }
        super().__init__(prog=prog, description=description, epilog=GLOBAL_HELP, allow_abbrev=False, **options)
        self.register("action", "parsers", _Subcommands)
        self.advice = f"{prog} --help"

    def error(self, message: str) -> NoReturn:
        """Report a usage error.

        Raises:
            Usage: Always.
        """
        raise Usage(f"{self.prog.removeprefix('hivemesh ')}: {_masked(message)}", hint=self.advice)

    def _check_value(self, action: argparse.Action, value: Any) -> None:
        """Answer a mistyped sub-command or choice with the nearest one."""
        if action.choices is None or value in action.choices:
            return
        choices = [str(one) for one in action.choices]
        close = _closest(str(value).lower(), choices)
        if isinstance(action, _Subcommands):
            self.advice = f"did you mean {close}? {self.prog} {close} --help" if close else self.advice
            self.error(f"{str(value)[:40]!r} is not one of its commands")
        self.advice = f"did you mean {close}? {self.prog} --help" if close else self.advice
        super()._check_value(action, value)

    def refuse_unknown(self, words: Sequence[str]) -> NoReturn:
        """Report arguments that no option takes, with the option nearest to the first.

        Raises:
            Usage: Always.
        """
        shown_options = (one for one in self._actions if one.help != argparse.SUPPRESS)
        options = [*(option for one in shown_options for option in one.option_strings), *GLOBAL_OPTIONS]
        typed = words[0].partition("=")[0]
        names = [option[2:] for option in options if option.startswith("--")]
        if typed.startswith("-") and (close := _closest(typed.lstrip("-").lower(), names)) not in ("", typed[2:]):
            self.advice = f"did you mean --{close}? {self.prog} --help"
        self.error(f"unrecognized arguments: {' '.join(words)}")

    def format_help(self) -> str:
        """Return the help; newer Pythons keep the dots behind the subcommands on their line even if it gets
        too long.
        """
        lines, columns = super().format_help().split("\n"), _help_columns()
        for at, line in enumerate(lines):
            if len(line) > columns and line.endswith(" ..."):
                lines[at] = f"{line[:-4]}\n{' ' * (len(line) - len(line.lstrip()))}..."
        return "\n".join(lines)

    def print_help(self, file: IO[str] | None = None) -> None:  # type: ignore[override]  # the base takes less than a file
        """Print the help; unlike argparse, report if it cannot be written.

        Raises:
            OutputLost: The help cannot be written.
        """
        try:
            (file or sys.stdout).write(self.format_help())
        except OSError as error:
            raise OutputLost(file or sys.stdout, error) from None


def _masked(text: str) -> str:
    """Hide URLs in a text that repeats arguments: they may be the secret of a notice."""
    from node.base.config.gate_rules import masked

    return masked(text)


def _sentence(text: str) -> str:
    """Return a line of help as a sentence."""
    return f"{text[:1].upper()}{text[1:]}."


class GlobalOptions:
    """The global options, which can be before or after the command, and the remaining arguments."""

    def __init__(self, words: Sequence[str]) -> None:
        self.home: str | None = None
        self.as_json = self.verbose = self.quiet = self.yes = False
        self.head: list[str] = []
        self.words = list(words)
        self.tail: list[str] | None = None
        """Arguments after a bare ``--``; None without one."""
        self.fault: Usage | None = None
        left = list(words)
        while left:
            word = left.pop(0)
            if word == "--":
                self.tail = left
                break
            if word == "--home" or word.startswith("--home="):
                self._take_home(word, left)
            elif word in ("--json", "-v", "--verbose", "-q", "--quiet", "--yes"):
                self._set(word)
            elif len(word) > 2 and word[0] == "-" and set(word[1:]) <= SHORT:
                self._take_letters(word, left)
            else:
                self.head.append(word)

    def _take_home(self, word: str, left: list[str]) -> None:
        value = word[7:] if word != "--home" else left.pop(0) if left and left[0] != "--" else ""
        if not value:
            self.fault = Usage("--home needs a directory", hint="hivemesh --home DIR COMMAND")
        self.home = value

    def _take_letters(self, word: str, left: list[str]) -> None:
        """Split combined short options, such as ``-vq``."""
        left[:0] = [f"-{letter}" for letter in word[1:]]

    def _set(self, word: str) -> None:
        self.as_json = self.as_json or word == "--json"
        self.verbose = self.verbose or word in ("-v", "--verbose")
        self.quiet = self.quiet or word in ("-q", "--quiet")
        self.yes = self.yes or word == "--yes"

    @property
    def belongs_to_remote(self) -> bool:
        """True if exit codes 2 to 5 belong to a remote command, so that every error of HiveMesh is 125."""
        name = self.head[0] if self.head else ""
        return name in ("run", "delegate", "wait") or (name == "logs" and not {"-f", "--follow"}.isdisjoint(self.head))


def main() -> int:
    """Run one command; this is the console script.

    Returns:
        The exit code, as listed in docs/CLI.md.
    """
    _repair_streams()
    given = GlobalOptions(sys.argv[1:])
    console = Console(
        given.home,
        os.environ,
        as_json=given.as_json,
        quiet=given.quiet,
        verbose=given.verbose,
        yes=given.yes,
        commands=COMMANDS,
    )
    try:
        return _run(given, console)
    except OutputLost as lost:
        lost.give_up()
        if not lost.quiet:
            console.warn(f"hivemesh: {lost.message}")
        return EXIT_OF_RUN_FAULT if given.belongs_to_remote else 1
    except KeyboardInterrupt:
        return 130


def _run(given: GlobalOptions, console: Console) -> int:
    """Run the command and report its error."""
    try:
        if given.fault:
            raise given.fault
        code = _dispatch(given, console)
        console.flush()
    except OutputLost:
        raise
    except SystemExit:
        # argparse has printed the help of a command.
        console.flush()
        raise
    except MeshError as error:
        if isinstance(error, (NodeError, Refused)) and error.reason == "agent_caller":
            error.hint = _with_own_command(error.hint or "ask your user", given)
        code = _report(error, console)
        return EXIT_OF_RUN_FAULT if given.belongs_to_remote else code
    return code


def _open_null(flags: int, mode: str) -> IO[str]:
    """Open the null device in place of a closed standard stream."""
    descriptor = os.open(os.devnull, flags)
    # A program that this process becomes would take the first file that it opens for that stream.
    os.set_inheritable(descriptor, True)
    return os.fdopen(descriptor, mode)


def _repair_streams() -> None:
    """Replace closed standard streams, and write characters that the terminal's encoding lacks as escapes."""
    if sys.stdin is None:
        sys.stdin = _open_null(os.O_RDONLY, "r")
    if sys.stdout is None:
        # Opened read-only: writing fails, so that an answer is never lost without an error.
        sys.stdout = _open_null(os.O_RDONLY, "w")
    if sys.stderr is None:
        sys.stderr = _open_null(os.O_WRONLY, "w")
    for stream in (sys.stdout, sys.stderr):
        stream.reconfigure(errors="backslashreplace")  # type: ignore[union-attr]  # both are text streams


def _with_own_command(hint: str, given: GlobalOptions) -> str:
    """Add this command to a hint that leaves it to the agent's user, unless it has a secret or a long text."""
    import shlex

    if not hint.endswith(("no agent started", "can run", "ask your user")):
        return hint
    command = shlex.join(["hivemesh", *sys.argv[1:]])
    is_secret = given.head[:1] == ["join"] or (
        given.head[:1] in (["rules"], ["config"]) and _masked(command) != command
    )
    return f"{hint}: {command}" if not is_secret and len(command) <= COMMAND_CHARS_MAX else hint


def _report(error: MeshError, console: Console) -> int:
    """Print an error, as JSON on stdout or as lines on stderr, and return its exit code."""
    if console.as_json:
        found = {"kind": error.kind, "message": error.message, "hint": console.advice(error.hint)}
        if isinstance(error, (NodeError, Refused)) and error.reason:
            found["reason"] = error.reason
        console.json({"error": found})
    else:
        console.warn(f"hivemesh: {shown(error.message)}")
        if error.hint:
            console.warn(f"  {shown(error.hint)}")
    return error.exit_code if isinstance(error, NodeError) else outside(error).exit_code


def _dispatch(given: GlobalOptions, console: Console) -> int:
    if not given.head:
        if given.tail:
            raise Usage("a command is missing before --", hint="hivemesh --help")
        from node.cli.setup.without_command import without_command

        return without_command(console, command_parser)
    if given.head[0] in TRANSLATED:
        from node.cli.compat.commands import translate

        given.head = translate(given.head, console, command_parser) or given.head
    name, *rest = given.head
    if name == "help" and rest and rest[0] in PAGES:
        return _print_page(rest[0], console)
    if name == "help" and rest:
        name, rest = rest[0], [*rest[1:], "--help"]
    if name in ("-h", "--help", "help"):
        console.line(_help_text())
        return 0
    if name == "--version":
        console.json({"version": VERSION}) if console.as_json else console.line(f"hivemesh {VERSION}")
        return 0
    if name not in COMMANDS:
        raise Usage(f"{name[:40]!r} is not a command of hivemesh", hint=_nearest(name))
    found = _parse("tui" if name == "attach" and not rest and not given.tail else name, rest, given)
    act: Callable[[argparse.Namespace, Console], int] = found.act
    return act(found, console)


def _parse(name: str, rest: list[str], given: GlobalOptions) -> argparse.Namespace:
    parser = command_parser(name)
    if name in DEFAULT_SUBCOMMANDS and (not rest or (rest[0].startswith("--") and rest[0] != "--help")):
        rest.insert(0, DEFAULT_SUBCOMMANDS[name])
    if name != "run" and given.tail is not None:
        rest += ["--", *given.tail]
    found, unknown = parser.parse_known_args(rest)
    if unknown and (given.tail is not None or not getattr(found, "bare", None)):
        getattr(found, "subparser", parser).refuse_unknown(unknown)
    found.tail, found.command_line, found.parser_of = given.tail, given.words, command_parser
    return found


def command_parser(name: str) -> ArgumentParser:
    """Import the module of a command, and return the parser of its arguments.

    Args:
        name: A key of COMMANDS.
    """
    import importlib

    parser = ArgumentParser(f"hivemesh {name}", _sentence(COMMANDS[name][1]))
    importlib.import_module(f"node.cli.{COMMANDS[name][0]}").register(name, parser)
    return parser


_MEANT = {
    "version": "--version",
    "start": "up",
    "list": "fleet",
    "sessions": "fleet",
    "ps": "tasks",
    "nodes": "peers",
    "machines": "peers",
    "exec": "run",
    "ssh": "run",
    "settings": "config",
    "review": "gate review",
    "decisions": "gate decisions",
    "insights": "gate insights",
    "brain": "gate",
    "policy": "rules",
}
"""Commands of other programs, with the one that does the same here."""


def _nearest(name: str) -> str:
    close = _MEANT.get(name) or _closest(name, COMMANDS)
    return f"did you mean: hivemesh {close}" if close else "list all commands: hivemesh --help"


def _closest(typed: str, words: Iterable[str]) -> str:
    """Return the word that a mistyped one probably means; empty if none is near."""
    import difflib

    known = list(words)
    swapped = [word for word in known if sorted(word) == sorted(typed)]
    begun = [word for word in known if len(typed) > 2 and word.startswith(typed)]
    return next(iter(swapped or difflib.get_close_matches(typed[:40], known, 1, 0.7) or begun), "")


def _print_page(page: str, console: Console) -> int:
    """Print a page of the documentation, on a terminal with the user's pager."""
    with open(
        os.path.join(os.path.dirname(__file__), "..", "..", "docs", f"{page.upper()}.md"), encoding="utf-8"
    ) as file:
        text = file.read()
    if console.on_terminal and sys.stdin.isatty():
        from pydoc import pager

        pager(text)
    else:
        console.line(text.rstrip("\n"))
    return 0


def _help_text() -> str:
    from node.cli.text_width import wrapped

    columns = _help_columns()
    lines = ["usage: hivemesh [options] COMMAND [options]", ""]
    for name in SHOWN:
        lines += wrapped(f"  {name:<10}{COMMANDS[name][1]}", columns, 12)
    more = " ".join(name for name in COMMANDS if name not in SHOWN)
    lines += ["", *wrapped(f"more: {more}", columns, 6), "", *wrapped(GLOBAL_HELP, columns)]
    lines += [
        "options of a command: hivemesh COMMAND --help",
        "manual: hivemesh help PAGE",
        *wrapped(f"pages: {' '.join(PAGES)}", columns, 7),
    ]
    return "\n".join(lines)


if __name__ == "__main__":
    sys.exit(main())
