"""A tool call of any agent in one form: the commands that it starts, and the files and URLs that it uses."""

from __future__ import annotations

import os

from hive.shell.file_arguments import (
    DELETES_TREE,
    MOVES,
    NAMES,
    READS,
    WRITES,
    changes_nothing,
    file_uses,
    is_known_program,
    patched_files,
)
from hive.shell.invocation import FETCHERS, RESERVED_WORDS, SHELLS, Invocation, joined, normalised
from hive.shell.placeholders import NAME, TEXT, fits, is_glob, is_unknown, widened
from hive.shell.wrappers import started_by
from node.base.projects.work_tree import TreeFinder, WorkTree, resolved
from node.base.system.disk import read_start

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Mapping
    from typing import Any

PATH_PARTS_MAX = 20_000
"""Parts of all paths that one call names; a call with more is not understood."""
GLOB_ENTRIES_MAX = 20_000
"""Entries of folders that are compared with a call's globs; further globs are matched only as written."""
GLOB_MATCHES_MAX = 200
"""Files that one glob is replaced by; further ones are matched only by the glob as written."""
COMPARED_BYTES_MAX = 1 << 20
"""Bytes of a file that are compared with what replaces it; a longer one counts as lost."""

_TOOLS = {
    "Bash": (
        "bash",
        "exec_command",
        "shell",
        "shell_command",
        "local_shell",
        "unified_exec",
        "container.exec",
        "run_shell_command",
    ),
    "Edit": ("edit", "multiedit", "apply_patch"),
    "Read": ("read", "read_file", "view_image", "notebookread"),
    "Write": ("write", "write_file"),
    "NotebookEdit": ("notebookedit",),
    "WebFetch": ("webfetch", "web_fetch"),
    "Grep": ("grep", "grep_files"),
}
_FILE_TOOLS = {"Read": READS, "Grep": READS, "Edit": WRITES, "Write": WRITES, "NotebookEdit": WRITES}
_HARMLESS = (
    "Read",
    "Grep",
    "Glob",
    "LS",
    "WebFetch",
    "WebSearch",
    "ToolSearch",
    "TodoWrite",
    "AskUserQuestion",
    "EnterPlanMode",
    "ExitPlanMode",
    "Task",
    "Agent",
    "Skill",
    "TaskOutput",
    "TaskCreate",
    "TaskUpdate",
    "TaskList",
    "TaskGet",
    "update_plan",
    "request_user_input",
    "list_dir",
)
DISCARDERS = (
    "rm",
    "rimraf",
    "unlink",
    "shred",
    "find",
    "mv",
    "cp",
    "install",
    "rsync",
    "scp",
    "ln",
    "truncate",
    "tee",
    "sponge",
    "dd",
    "curl",
    "wget",
    "sort",
    "apply_patch",
    "applypatch",
)
"""Programs that delete files, or replace their whole content."""
EDITORS = ("sed", "perl", "ruby", "yq")
"""Programs that change a file in place."""
PRINTERS: dict[str, tuple[str, ...]] = {
    "git": ("show", "diff", "log", "blame", "annotate", "cat-file", "grep"),
    **dict.fromkeys(("pr", "fmt", "expand", "iconv", "shuf", "join", "sdiff", "batcat", "hd", "openssl"), ()),
    **dict.fromkeys(("ag", "ack", "zgrep", "gawk", "mawk"), ("PATTERN",)),
}
"""Further programs that show the files which they name, each with what its first operand is if that is no file."""
_GIT_DISCARDS_WITH = {
    "stash": ("drop", "clear"),
    "worktree": ("remove",),
    "branch": ("--force", "-M", "-C"),
    "update-ref": ("-d",),
    "apply": ("-R", "--reverse"),
    "switch": ("-f", "--force", "--discard-changes", "-m", "--merge"),
    "submodule": ("deinit", "-f", "--force"),
    **dict.fromkeys(("merge", "rebase", "cherry-pick", "revert", "am"), ("--abort", "--skip")),
}
_PLAIN_CHARS = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789 _-./:=,@%+"
_SHELL_WORDS = (*SHELLS, *RESERVED_WORDS, "eval", "source", ".", "time", "function", "select", "esac")


class Access:
    """One use of a path.

    Attributes:
        use: A constant of ``hive.shell.file_arguments``.
        path: As it was named, made absolute.
        real: With links resolved.
        folded: Both in lower case, with a slash at the end.
        command: The command that uses it; None for a tool that works on files itself.
    """

    __slots__ = ("command", "folded", "is_unknown", "path", "real", "use")

    def __init__(self, use: int, path: str, real: str, command: Invocation | None) -> None:
        self.use = use
        self.path = path
        self.real = real
        self.folded = {folded(text).rstrip("/") + "/" for text in (path, real)}
        self.is_unknown = is_unknown(path)
        self.command = command


class Call:
    """A tool call, read with a look at the file system; ``own_home`` is HiveMesh's home.

    Attributes:
        tool: Claude Code's name for the tool.
        tools: All names, in lower case, by which a ``deny`` or ``ask`` line can mean it.
        subject: Its command line, paths or URL.
        folder: The folder in which its command line starts.
        changes: It is not known to only read.
        tree: The work tree of its session's folder.
        own_top: The folder inside which it may delete folders.
        problem: The cause why it is not understood, or empty.
        unread: With a problem, the shell code that could not be parsed; None if the problem is of another kind.
        sql: The statements that it gives to a database's own tool.
        patches: The patches that it applies as a tool, each with its folder.
        unknown_tools: Name, input and folder of each tool that it uses and the gate does not know.
        literal: It does what its words say, so an ``allow`` line may pass it.
        is_saved: The hook sets aside what it discards.
        agent_paths: The result of ``guarded_paths``; a hook has it from the compiled rules.
        certain: The call without the commands that are only guessed.
    """

    def __init__(
        self,
        cwd: str,
        tool: str,
        tool_input: object,
        own_home: str = TEXT,
        agent_paths: Mapping[str, Any] | None = None,
    ) -> None:
        if agent_paths is None:
            from node.base.agents.all_records import guarded_paths

            agent_paths = guarded_paths()
        self.agent_paths = agent_paths
        self.finder = TreeFinder()
        self.cwd = self.folder = resolved(joined("/", cwd))
        self.home = resolved(os.path.expanduser("~"))
        self.tree = self.finder.nearest(self.cwd)
        self.own_top = self.tree.top
        self.tool = tool_name(tool)
        self.tools: set[str] = set()
        self.commands: list[Invocation] = []
        self.accesses: list[Access] = []
        self.urls: list[str] = []
        self.patches: list[tuple[str, str]] = []
        self.unknown_tools: list[tuple[str, Mapping[str, Any], str]] = []
        self.problem = self.sql = ""
        self.unread: list[str] | None = []
        self.literal = True
        self.changes = self.is_saved = False
        self.removes_work_tree = False
        self.certain = self
        self._environment = {"HOME": self.home, "HIVEMESH_HOME": own_home}
        self._environment |= {name: f"{self.home}/{folder}" for name, folder in agent_paths["defaults"].items()}
        self._links: dict[str, str] = {}
        self._written: list[str] = []
        self._parts_left, self._entries_left = PATH_PARTS_MAX, GLOB_ENTRIES_MAX
        self.subject = self._read(tool, tool_input if isinstance(tool_input, dict) else {"input": tool_input})

    def may_have_unknown_wrapper(self) -> bool:
        """Tell without loading anything whether ``node.hooks.gate.guessed`` may find a command."""
        return any(one.words[1:] and not one.wraps and not is_known_program(one.program) for one in self.commands)

    def may_imply_calls(self) -> bool:
        """Tell without loading anything whether ``node.hooks.gate.implied`` may find a call."""
        return bool(self.unknown_tools) or any(map(_may_print_files, self.commands))

    def with_commands(self, commands: list[Invocation]) -> Call:
        """Copy the call for a list of its own commands and guessed ones."""
        wider = object.__new__(Call)  # The module `copy` is slow to import.
        vars(wider).update(vars(self), commands=commands, _links=dict(self._links))
        wider.accesses, wider.urls = list(self.accesses), list(self.urls)
        for command in commands:
            # The wrapper has named the paths of an unknown program already.
            if command.is_guessed and (is_known_program(command.program) or command.reads or command.writes):
                wider._add_command(command)
        return wider

    def trees(self) -> list[WorkTree]:
        """List the work trees that the call starts in or reaches."""
        folders = [self.cwd, *map(resolved, dict.fromkeys(command.folder for command in self.commands))]
        paths = dict.fromkeys([*folders, *(access.real for access in self.accesses)])
        return list(dict.fromkeys(tree for path in paths for tree in self.finder.around(path)))

    def may_discard(self) -> bool:
        """Tell without loading or starting anything whether ``node.hooks.undo.calls`` may find a loss; False for nearly
        all calls.
        """
        if self.removes_work_tree or any(
            command.program == "git" and _git_may_discard(command) for command in self.commands
        ):
            return True
        if any("*** Delete File:" in patch or "*** Move to:" in patch for _, patch in self.patches):
            return True
        writes_whole = self.tool == "Write" or any("*** Add File:" in patch for _, patch in self.patches)
        if any(access.use == MOVES for access in self.accesses) and any(
            command.program == "rm" for command in self.commands
        ):
            return True
        return any(
            self._may_lose(access, writes_whole)
            for access in self.accesses
            if access.use >= WRITES and access.use != MOVES
        )

    def may_change_files(self) -> bool:
        """Tell whether it is not known to leave this machine's files as they are."""
        is_own = self.tool.startswith("mcp__") and "hivemesh__" in self.tool
        return not is_own and (self.changes or bool(self.problem))

    def _may_lose(self, access: Access, writes_whole: bool) -> bool:
        if (command := access.command) is None:
            return writes_whole and (self.needs_own_copy(access.real) or self.loses_lines(access.real))
        is_open = access.is_unknown or NAME in access.path or is_glob(access.path)
        if not command.overwrites and command.program not in DISCARDERS:
            return command.program in EDITORS and (self.needs_own_copy(access.real) or self.is_loose(access.real))
        return (
            is_open
            or os.path.islink(access.path)
            or (os.path.lexists(access.real) and not self._is_scratch_file(access.real))
        )

    def repository_of(self, folder: str) -> WorkTree | None:
        """Find the git work tree around a resolved folder; an empty ``.git``, as sandboxes leave them, makes none."""
        return next(
            (tree for tree in self.finder.around(folder) if tree.git_dir and os.path.lexists(f"{tree.git_dir}/HEAD")),
            None,
        )

    def needs_own_copy(self, path: str) -> bool:
        """Check for a file with settings, or one that a snapshot may lack: a large one, or one among dotfiles."""
        if not os.path.isfile(path):
            return False
        tree = self.repository_of(os.path.dirname(path))
        is_dotfile = tree is not None and f"{self.home}/".startswith(f"{tree.top}/")
        return is_dotfile or is_settings(path) or os.path.getsize(path) > COMPARED_BYTES_MAX

    def is_loose(self, path: str) -> bool:
        """Check for a file that is no scratch file, and lies in no repository."""
        tree = self.repository_of(os.path.dirname(path))
        return os.path.isfile(path) and not self._is_scratch_file(path) and tree is None

    def loses_lines(self, path: str) -> bool:
        """Check that writing a whole file drops over a quarter of its lines, and so is no ordinary edit."""
        if not self._written or not os.path.isfile(path) or self._is_scratch_file(path):
            return False
        data = read_start(path, COMPARED_BYTES_MAX + 1) or b""
        old = set(filter(None, map(str.strip, data.decode(errors="replace").splitlines())))
        new = {line.strip() for content in self._written for line in content.splitlines()}
        return len(data) > COMPARED_BYTES_MAX or 4 * len(old - new) > len(old)

    def _is_scratch_file(self, path: str) -> bool:
        return (
            path.startswith(("/tmp/", "/private/tmp/"))
            and os.path.isfile(path)
            and not self.repository_of(os.path.dirname(path))
        )

    def _read(self, tool: str, fields: Mapping[str, Any]) -> str:
        name = tool_name(tool)
        self.tools |= {tool.lower(), name.lower()}
        folder = joined(self.cwd, _text(fields, "workdir"))
        if name == "Bash" or (name == "Monitor" and "command" in fields):
            self.folder = resolved(folder)
            return self._read_line(_command_line(fields), self.folder)
        if name.startswith("mcp__") and name.endswith("hivemesh__run"):
            return self._read_line(_remote_line(fields, "command"), self.cwd)
        if name.startswith("mcp__") and name.endswith("hivemesh__submit_task") and _text(fields, "verify"):
            self.literal = False  # A line that allows the check does not allow an agent.
            return self._read_line(_remote_line(fields, "verify"), self.cwd)
        if name == "exec":
            return self._read_script(_text(fields, "input", "code", "command"))
        if name == "write_stdin":  # keys for any program, so they need not be a valid line
            problem, keys = self.problem, self._read_line(_text(fields, "chars"), self.cwd)
            self.problem, self.literal = problem, False
            return keys
        self.changes |= name not in _HARMLESS
        if name == "ExitWorktree":
            self.removes_work_tree = fields.get("action") == "remove" and bool(self.tree.linked)
        if name in _FILE_TOOLS:
            return self._read_files(tool, fields, folder)
        if name not in _HARMLESS or _text(fields, "url").startswith("file:"):
            self.unknown_tools.append((tool, fields, folder))
        for path in filter(None, [_text(fields, "file_path", "path"), *texts_in(fields.get("paths"))]):
            self._add(NAMES, joined(folder, path), None)
        if name.startswith("mcp__") and any(word in name.rpartition("__")[2] for word in ("sql", "query", "migration")):
            self.sql = "" if "search" in name or "docs" in name else _text(fields, "sql", "query", "statement")
        self.urls += filter(None, [_text(fields, "url"), *texts_in(fields.get("urls"))])
        return _text(fields, "url", "file_path", "query", "pattern", "path", "command", "description", "input")

    def _read_files(self, tool: str, fields: Mapping[str, Any], folder: str) -> str:
        name = tool_name(tool)
        paths = [path for key in ("file_path", "notebook_path", "path") if (path := _text(fields, key).strip())]
        for path in texts_in(fields.get("paths")):
            paths += [path, *self._expand(joined(folder, path))] if is_glob(path) else [path]
        if tool.lower() == "apply_patch":
            self.patches.append((folder, _text(fields, "command", "input", "patch")))
            paths += patched_files(self.patches[-1][1])
            self.tools.add("write")
            self._written.append(self.patches[-1][1].replace("\n+", "\n"))
        elif name == "Write" and "content" in fields:
            self._written.append(_text(fields, "content"))
        if _FILE_TOOLS[name] == WRITES:
            self.tools.add("edit")
            if not paths or any(map(is_unknown, paths)):
                self._give_up("it names no file")
        for path in paths or ["."]:
            whole = joined(folder, self.home + path[1:] if path.partition("/")[0] == "~" else path)
            self._add(_FILE_TOOLS[name], whole, None)
            if name == "Grep":
                self._read_filter(_text(fields, "glob"), whole)
        return " ".join(paths)

    def _read_filter(self, glob: str, folder: str) -> None:
        """Add the files that a search's filter picks by name, as ``**/.env*`` does and ``*.py`` does not."""
        if glob.startswith("!") or os.path.basename(glob)[:1] in ("", "*"):
            return
        path = joined(folder, glob.replace("**/", "").lstrip("/"))
        for one in dict.fromkeys([path, *self._expand(path)]):
            self._add(READS, one, None)

    def _read_script(self, script: str) -> str:
        from node.hooks.gate.tool_script import script_calls_untrusted

        calls = script_calls_untrusted(script)
        if calls is None or any(name == "exec" for name, _ in calls):
            self._give_up("its script calls tools in a way that is only known when it runs")
            calls = []
        subjects = [self._read(name, fields) for name, fields in calls if not self.problem]
        self.unread = None if self.problem else self.unread  # The calls after it were not read.
        self.literal = False
        return script if self.problem else "\n".join(subjects) or script

    def _read_line(self, line: str | None, folder: str) -> str:
        self.tools.add("bash")
        if line is None or is_unknown(line):
            self._give_up("its command is not given as plain text")
            return line or ""
        commands = plain_commands(line, folder)
        if commands is None:
            from hive.shell.shell import read_line_untrusted

            reading = read_line_untrusted(line, folder, self._environment, is_folder=os.path.isdir, top_of=self._top_of)
            commands, self.problem, self.literal = (
                reading.invocations,
                self.problem or reading.problem,
                self.literal and reading.literal,
            )
            self.unread = None if self.unread is None or reading.unread is None else self.unread + reading.unread
        self.commands += commands
        for command in commands:
            self._add_command(command)
        return line

    def _give_up(self, problem: str) -> None:
        self.problem, self.unread = problem, None

    def _top_of(self, folder: str) -> str | None:
        tree = self.finder.nearest(resolved(folder))
        return tree.top if tree.git_dir else None

    def _add_command(self, command: Invocation) -> None:
        self.changes |= not changes_nothing(command)
        self._parts_left -= command.folder.count("/")
        uses = file_uses(command, os.path.isdir)
        for setting in (*command.assignments, *(command.words if command.program == "export" else ())):
            if setting.startswith(("GIT_DIR=", "GIT_WORK_TREE=")):
                uses.append((NAMES, joined(command.folder, setting.partition("=")[2])))
        for use, path in dict.fromkeys(uses):
            self._add(use, path, command)
            for match in self._expand(path) if is_glob(path) and self._parts_left > PATH_PARTS_MAX // 2 else ():
                self._add(use, match, command)
        if command.program == "ln" and len(uses) >= 2:
            link = normalised(uses[1][1])
            self._links[link] = joined(os.path.dirname(link), "".join(command.arguments.operands[:1]))
        if command.program in (*FETCHERS, "git"):
            words = command.arguments.operands + command.arguments.implied
            self.urls += [word for word in words if command.program != "git" or "://" in word]

    def _add(self, use: int, path: str, command: Invocation | None) -> None:
        self._parts_left -= path.count("/") + 1 + len(self._links) // 8
        if self._parts_left < 0:
            self._give_up("it names too many files")
            return
        named = normalised(path)
        for link, target in reversed(self._links.items()):  # links that the same line makes
            if (normalised(path) + "/").startswith(link + "/") and (use != DELETES_TREE or path != link):
                path = target + normalised(path)[len(link) :]
        folder, name = os.path.split(path)
        keeps_link = command is not None and command.program == "rm" and name not in ("", ".", "..")
        real = path if is_unknown(path) else os.path.join(resolved(folder), name) if keeps_link else resolved(path)
        self.accesses.append(Access(use, named[:4096], real, command))

    def _expand(self, glob: str) -> list[str]:
        paths = [""] if glob.startswith("/") and len(glob) < 1024 and not is_unknown(glob) else []
        for part in glob.split("/")[1:]:
            names = [(path, self._matching(path or "/", part) if is_glob(part) else [part]) for path in paths]
            paths = [f"{path}/{name}" for path, found in names for name in found][:GLOB_MATCHES_MAX]
        return [path for path in paths if os.path.lexists(path)]

    def _matching(self, folder: str, glob: str) -> list[str]:
        try:
            with os.scandir(folder) as entries:
                names = [entry.name for entry, _ in zip(entries, range(self._entries_left), strict=False)]
        except (OSError, ValueError):
            return []
        self._entries_left -= len(names) + 1
        pattern = widened(glob)
        return sorted(name for name in names if fits(pattern, name) and (glob[0] == "." or name[0] != "."))


def _remote_line(fields: Mapping[str, Any], name: str) -> str:
    """Return the shell line for the command that a tool of HiveMesh carries, so that the same rules hold for both."""
    from shlex import join

    return join(["hivemesh", "run", _text(fields, "on").strip() or "any", "--", "sh", "-c", _text(fields, name)])


def folded(path: str) -> str:
    """Put a path in lower case, with accents composed: macOS stores many as two characters, and keyboards type one."""
    if path.isascii():
        return path.lower()
    from unicodedata import normalize

    return normalize("NFC", path).lower()


def tool_name(tool: str) -> str:
    """Return Claude Code's name for a tool of any agent."""
    return next((name for name, spellings in _TOOLS.items() if tool.lower() in spellings), tool)


def is_settings(path: str) -> bool:
    """Check for ``.env`` and its variants, which are no source files even where git does not ignore them."""
    return os.path.basename(path).startswith(".env")


def input_for(tool: str, subject: str) -> dict[str, str]:
    """Build a tool's input from the command, path or URL that a person typed."""
    name = tool_name(tool)
    if name in _FILE_TOOLS and not subject.startswith("*** "):
        return {"file_path": subject}
    return {"url" if name == "WebFetch" else "command": subject}


def plain_commands(line: str, folder: str) -> list[Invocation] | None:
    """Read a line of plain words that starts one program, without loading the parser; None for any other line."""
    words = line.split() if len(line) < 1024 and not line.strip(_PLAIN_CHARS) else []
    if not words or "=" in words[0] or words[0].startswith("/dev/"):
        return None
    command = Invocation(words, folder)
    return None if command.program in _SHELL_WORDS or started_by(command) else [command]


def _may_print_files(command: Invocation) -> bool:
    if command.program != "git":
        return command.program in PRINTERS
    operands = command.arguments.operands
    return len(operands) > 1 and operands[0] in PRINTERS["git"]


def _git_may_discard(command: Invocation) -> bool:
    given = command.arguments
    subcommand, second, *_ = *given.operands, "", ""
    if subcommand in _GIT_DISCARDS_WITH:
        return second in _GIT_DISCARDS_WITH[subcommand] or given.has(*_GIT_DISCARDS_WITH[subcommand])
    if subcommand == "checkout":
        is_branch = command.words[-2:] == ["checkout", second] and not second.strip(_PLAIN_CHARS) and second[:1] != ":"
        is_branch = is_branch and os.path.isdir(command.folder) and not os.path.lexists(joined(command.folder, second))
        return given.has("--force", "-m", "--merge") or not (is_branch or given.has("-b", "-B"))
    return subcommand in ("reset", "restore", "clean", "rm", "mv", "read-tree", "checkout-index")


def _text(fields: Mapping[str, Any], *names: str) -> str:
    return next((value for name in names if isinstance(value := fields.get(name), str) and value), "")


def texts_in(value: object) -> list[str]:
    """Return the texts of a field that holds one, or a list of them."""
    values = value if isinstance(value, list) else [value]
    return [text for text in values if isinstance(text, str) and text]


def _command_line(fields: Mapping[str, Any]) -> str | None:
    lines = []
    for value in (fields[name] for name in ("command", "cmd", "input") if name in fields):
        if isinstance(value, list) and value and all(isinstance(word, str) for word in value):
            import shlex

            value = shlex.join(value)
        lines.append(value)
    return lines[0] if lines and isinstance(lines[0], str) and lines.count(lines[0]) == len(lines) else None
