"""Finds every program that a command line may start, by abstract interpretation; nothing is run.

A state is the known variables with the working folder. Each command takes the states that can reach it, and returns
those after its success and after its failure. So ``a=x || a=y; rm $a`` yields each ``rm`` that can happen.
"""

from __future__ import annotations

from hive.shell.expansion import ELEMENT, Expander
from hive.shell.invocation import FETCHERS, RESERVED_WORDS, SHELLS, Invocation, joined, normalised
from hive.shell.outputs import output_of
from hive.shell.placeholders import DOWNLOAD, NAME, RESERVED, TEXT, UNKNOWN_CODE, WORDS, is_glob, is_unknown
from hive.shell.shell_syntax import Budget, Node, Part, Unparsable, Word, is_assignment, parse_untrusted
from hive.shell.wrappers import code_of, started_by

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Callable

LINE_CHARS_MAX = 4 << 20
"""Characters of a line; a longer one is not understood."""
STATES_MAX = 8
"""States that are followed separately; more are merged into one, in which their differences are unknown."""
INVOCATIONS_MAX = 500
"""Commands that one line may start; a line with more is not understood."""
DEPTH_MAX = 40
"""Nesting of commands, wrappers and calls of functions; a deeper line is not understood."""

State = dict[str, str]
Outcome = tuple[list[State], list[State]]
_FOLDER, _STACK, _ERREXIT = ".", "..", "-e"
"""Keys of a state that no variable can have: the working folder, the folders of ``pushd``, and ``set -e``."""
_DECLARATIONS = ("export", "declare", "typeset", "local", "readonly")
_SETTERS = ("read", "unset", "mapfile", "readarray", "getopts", "printf")


class Reading:
    """The result of reading a line.

    Attributes:
        invocations: Wrappers and what they start, in order.
        problem: The cause why the list may be incomplete, or empty.
        unread: The scripts that could not be parsed to their end; None if more than those and unknown words is missing.
        literal: The line has no variable, substitution, here-document or control structure, so it does what its words
            say.
    """

    def __init__(self) -> None:
        self.invocations: list[Invocation] = []
        self.problem = ""
        self.unread: list[str] | None = []
        self.literal = True


def read_line_untrusted(
    line: str,
    folder: str,
    environment: dict[str, str],
    *,
    is_folder: Callable[[str], bool] = bool,
    top_of: Callable[[str], str | None] = lambda _: None,
) -> Reading:
    """Find the commands of a line.

    Args:
        line: Any text.
        folder: The absolute working folder.
        environment: The variables that are known, such as ``HOME``.
        is_folder: Tells whether a ``cd`` will succeed.
        top_of: Gives the top of the work tree that holds a folder.
    """
    walker = _Walker(is_folder, top_of)
    state = walker.first_state(folder, environment)
    try:
        if len(line) > LINE_CHARS_MAX:
            raise Unparsable("it is too long")
        if any(character in line for character in RESERVED):
            raise Unparsable("it contains characters that are not text")
        walker.script(line, state)
        while walker.uncalled:
            body, state = walker.uncalled.popitem()
            walker.run(body, [{**state, "@": WORDS}])
    except Unparsable as error:
        walker.reading.problem, walker.reading.unread = str(error), None
    return walker.reading


def read_command(command: Invocation, environment: dict[str, str], *, is_folder: Callable[[str], bool]) -> Reading:
    """Find what one expanded command starts, with the arguments of :func:`read_line_untrusted`; it comes first."""
    walker = _Walker(is_folder, lambda _: None)
    try:
        walker.start(command, walker.first_state(command.folder, environment))
    except Unparsable as error:
        walker.reading.problem, walker.reading.unread = str(error), None
    return walker.reading


class _Walker:
    def __init__(self, is_folder: Callable[[str], bool], top_of: Callable[[str], str | None]) -> None:
        self.is_folder = is_folder
        self.top_of = top_of
        self.reading = Reading()
        self.budget = Budget()
        self.depth = 0
        self.stdin: str | None = None
        self.output: list[str] = []
        self.functions: dict[str, list[Node]] = {}
        self.uncalled: dict[Node, State] = {}
        self.exported: set[str] = set()
        self.untracked = {"_", "REPLY", "OPTARG", "MAPFILE", "BASH_REMATCH"}
        self.jumps: list[State] = []  # the states at break, continue and return
        self.contents: dict[str, str] = {}  # of downloaded files and process substitutions, by path
        self.made: set[str] = set()

    def first_state(self, folder: str, environment: dict[str, str]) -> State:
        state = {_FOLDER: folder, "PWD": folder, "TMPDIR": "/tmp/", "USER": NAME, "RANDOM": NAME, **environment}
        self.exported.update(state)
        return state

    def script(self, code: str, state: State) -> Outcome:
        node, problem = parse_untrusted(code, self.budget)
        if problem and self.reading.unread is not None:
            self.reading.unread.append(code)
        if is_unknown(code):
            problem = UNKNOWN_CODE
        if problem and not self.reading.problem:
            self.reading.problem = problem
            self.budget.steps = max(self.budget.steps, 2000)  # for the commands in front of the error
        return self.run(node, [state])

    def run(self, node: Node, states: list[State]) -> Outcome:
        self._descend()
        passed, failed = [], []
        states, outputs, outer, stdin = _distinct(states), set(), self.output, self.stdin
        for state in states:
            self.budget.spend(len(state) << 5)
            self.output = []
            outcome = self._simple(node, state) if node.kind == "simple" else self._compound(node, state)
            passed += outcome[0]
            failed += outcome[1] + ([state] if any(map(_may_fail, node.redirects)) else [])
            outputs.add("".join(self.output))
            self.stdin = stdin
        self.output = outer
        self._print(_either(outputs) if outputs else "")
        self.depth -= 1
        return _distinct(passed), _distinct(failed)

    def _descend(self) -> None:
        self.depth += 1
        if self.depth > DEPTH_MAX:
            raise Unparsable("it is nested too deeply")

    def _print(self, text: str) -> None:
        self.budget.spend(len(text))
        self.output.append(text)

    def _blur(self, since: int = 0) -> None:
        """Mark the latest output as unknown, because the commands that print it may not run, or run again."""
        if text := "".join(self.output[since:]):
            self.output[since:] = [_either({text, ""})]

    def _after(self, node: Node, states: list[State]) -> list[State]:
        passed, failed = self.run(node, states)
        return _distinct(passed + failed)

    def _captured(self, node: Node, states: list[State]) -> str:
        outer, self.output = self.output, []
        self.run(node, states)
        text, self.output = "".join(self.output), outer
        return text

    def _expander(self, node: Node, state: State) -> Expander:
        def substitute(part: Part) -> str:
            assert part.script is not None
            stdin = self.stdin
            if part.text == ">":
                self.stdin = _either({TEXT, stdin or ""})
            text, self.stdin = self._captured(part.script, [state]), stdin
            if part.kind == "command":
                known = text.rstrip("\n" + TEXT)
                return known + TEXT if TEXT in text[len(known) :] else known
            path = f"/dev/fd/{63 + len(self.contents)}"
            self.contents[path] = text
            return path

        words = [*node.words, *node.assignments, *(target for _, _, target in node.redirects)]
        self.reading.literal &= all(part.kind in ("text", "escapes") for word in words for part in word)
        return Expander(state, substitute, self.budget)

    def _redirect(self, node: Node, expander: Expander, command: Invocation) -> None:
        for descriptor, operator, word in node.redirects:
            self.reading.literal &= not operator.startswith("<<") and not descriptor.startswith("{")
            if operator.startswith("<<"):
                text = expander.text(word)
                command.stdin = text if descriptor in ("", "0") else _either({text, command.stdin or ""})
                continue
            for target in expander.fields(word):
                if operator.endswith("&") and (target.isdigit() or target == "-"):
                    command.stdin = TEXT if operator == "<&" else command.stdin
                elif operator == "<":
                    command.reads.append(joined(command.folder, target))
                    command.stdin = self._content(command, target) if descriptor in ("", "0") else command.stdin
                elif target not in ("/dev/null", "/dev/stdout", "/dev/stderr"):
                    command.writes.append(joined(command.folder, target))
                    command.overwrites += [] if operator.endswith((">>", "<>")) else command.writes[-1:]

    def _content(self, command: Invocation, path: str) -> str | None:
        return self.contents.get(
            normalised(joined(command.folder, path)), TEXT if path.startswith(("/dev/fd/", "/dev/stdin")) else None
        )

    # Compound commands

    def _compound(self, node: Node, state: State) -> Outcome:
        expander = self._expander(node, state)
        values = [field for word in node.words for field in expander.fields(word)]
        if node.redirects:
            command = Invocation([], state[_FOLDER], self.stdin)
            self._redirect(node, expander, command)
            self._record(command)
            self.stdin = command.stdin
        state = {**state, **dict.fromkeys(expander.assigned, TEXT)}
        if node.kind == "list":
            return self._list(node, state)
        if node.kind == "subshell":
            self.run(node.children[0], [state])
            return [state], [state]
        self.reading.literal = False
        states = self._control(node, state, values)
        self._blur()
        return states, states

    def _control(self, node: Node, state: State, values: list[str]) -> list[State]:
        states = [state]
        if node.kind == "function":
            self.functions.setdefault(node.name, []).append(node.children[0])
            self.uncalled[node.children[0]] = state
        elif node.kind == "if":
            ends = []
            for condition, body in zip(node.children[:-1:2], node.children[1::2], strict=True):
                passed, states = self.run(condition, states)
                ends += self._after(body, passed or states)
                states = states or passed
            states = ends + self._after(node.children[-1], states)
        elif node.kind == "case":
            for body in node.children:
                states = _distinct(states + self._after(body, states))
        elif node.kind in ("for", "while"):
            states = self._loop(node, state, values)
        return states

    def _loop(self, node: Node, state: State, values: list[str]) -> list[State]:
        """Follow a loop until another round adds nothing; variables that change between rounds become unknown."""
        first_jump = len(self.jumps)
        settings = [[f"{node.name}={value.replace(WORDS, TEXT)}"] for value in dict.fromkeys(values or [TEXT])]
        state = {name: value for name, value in state.items() if name not in (node.name, "OLDPWD")}
        while True:
            ends = [state]
            for setting in settings if node.kind == "for" else [[]]:
                states = [self._assigned(state, setting)]
                for child in node.children:
                    passed, failed = self.run(child, states)
                    states = passed + failed
                    ends += states
            merged = _merged(ends + self.jumps[first_jump:])
            if merged == state:
                return [state]
            state = merged

    def _list(self, node: Node, state: State) -> Outcome:
        passed, failed, start = [state], list[State](), [state]
        before, pipeline = ";", []
        for child, operator in zip(node.children, node.operators, strict=True):
            pipeline.append(child)
            if operator == "|":
                continue
            printed = len(self.output)
            if before == "&&":
                passed, more = self._pipeline(pipeline, passed or failed)
                if failed:
                    self._blur(printed)
                failed = _distinct(failed + more)
            elif before == "||":
                more, still = self._pipeline(pipeline, failed or passed)
                passed, failed = (_distinct(passed + more), still) if failed else (passed, [])
                self._blur(printed)
            else:
                start = passed + failed or start
                passed, failed = self._pipeline(pipeline, start)
            if operator == "&":
                passed, failed = start, []
            elif self.depth == 1 and before == operator == ";" and child.kind == "simple" and not pipeline[0].prefix:
                failed = [state for state in failed if state.get(_ERREXIT) != "on"]
            before, pipeline = operator, []
        return passed, failed

    def _pipeline(self, commands: list[Node], states: list[State]) -> Outcome:
        stdin = self.stdin
        for command in commands[:-1]:
            self.stdin = self._captured(command, states)
        passed, failed = self.run(commands[-1], states)
        self.stdin = stdin
        # zsh runs the last command in the shell itself, bash does not
        if len(commands) > 1 or "coproc" in commands[0].prefix:
            passed = failed = _distinct(states + passed + failed)
        return (failed, passed) if commands[0].prefix.count("!") % 2 else (passed, failed)

    # Simple commands

    def _simple(self, node: Node, state: State) -> Outcome:
        if not self.functions and [part.text for word in node.words[:2] for part in word] == ["git", "commit"]:
            node.words = [list(map(_as_message, word)) for word in node.words]
        expander = self._expander(node, state)
        words: list[str] = []
        globs: list[str] = []
        for word in node.words:
            declares = words and words[0] in _DECLARATIONS and is_assignment(word)
            has_braces = any("{" in part.text and not part.quoted for part in word)
            fields = [expander.text(word)] if declares and not has_braces else expander.fields(word)
            words += fields
            is_list = has_braces and (len(fields) > 1 or any("," in part.text and not part.quoted for part in word))
            globs += fields if is_list or (any(map(is_glob, fields)) and _has_glob(word)) else ()
        command = Invocation(words, state[_FOLDER], self.stdin)
        command.globs = globs
        self._redirect(node, expander, command)
        if command.words == ["exec"] and command.stdin is not self.stdin and command.stdin:
            self.reading.problem, self.reading.unread = "it replaces the shell's input", None
        for word in node.assignments:
            command.assignments.append(expander.text(word))
            expander.variables = self._assigned(expander.variables, command.assignments[-1:])
        state = {**(state if words else expander.variables), **dict.fromkeys(expander.assigned, TEXT)}
        if words:
            outcome = self.start(command, state)
        else:
            self._record(command)
            self._print(TEXT if command.reads else "")
            outcome = [state], [state]
        if any(">" in operator and descriptor in ("", "1") for descriptor, operator, _ in node.redirects):
            self._blur()
        return outcome

    def _record(self, command: Invocation) -> None:
        self.budget.spend(len(command.words) << 9)
        if len(self.reading.invocations) >= INVOCATIONS_MAX:
            raise Unparsable("it is too long")
        self.reading.invocations.append(command)
        name = command.program
        if is_unknown(name) or NAME in name or is_glob(name) or name in RESERVED_WORDS or name.startswith("="):
            self.reading.problem = self.reading.problem or "its program is only known when it runs"
            command.script = name

    def start(self, command: Invocation, state: State) -> Outcome:
        self._descend()
        self._record(command)
        name = "".join(command.words[:1])
        outcome = self._builtin(name, command, state) or self._program(command, state)
        for body in list(self.functions.get(name, ())):
            self.uncalled.pop(body, None)
            first_jump, self.stdin = len(self.jumps), command.stdin
            inside = {**self._assigned(state, command.assignments), "@": _array(command.words[1:])}
            ends = self._after(body, [inside]) + self.jumps[first_jump:]
            merged = [_merged([state, *outcome[0], *ends])]
            outcome = merged, merged
            self._blur()
        self.depth -= 1
        return outcome

    def _program(self, command: Invocation, state: State) -> Outcome:
        code, file, arguments = code_of(command)
        if file is not None:
            code = self._content(command, file)
        command.script += code or self._content(command, "".join(command.words[:1])) or ""
        if code is not None and command.program in ("source", "."):
            self.stdin = None
            return self.script(code, {**self._assigned(state, command.assignments), "@": WORDS})
        if code is not None and command.program in SHELLS:
            self._child_shell(command, state, code, arguments)
        elif inners := started_by(command):
            command.wraps, inners[0].wrapper = True, command
            inners[0].globs = command.globs
            outcomes = [self.start(inner, state) for inner in inners]
            if command.program in ("command", "builtin", "time", "noglob"):
                return outcomes[0]
            if command.program == "trap":
                self.untracked |= {name for after in outcomes[0][0] for name in after if after[name] != state.get(name)}
                state = _merged([state, *outcomes[0][0]])
            if not command.transparent:
                self._blur()
        else:
            self._leaf(command)
        return [state], [state]

    def _child_shell(self, command: Invocation, state: State, code: str, arguments: list[str]) -> None:
        command.wraps = True
        inherited = {name: value for name, value in state.items() if name in self.exported}
        inherited |= {
            _FOLDER: command.folder,
            "PWD": command.folder,
            "@": _array(arguments[1:]),
            "0": "".join(arguments[:1]) or "sh",
        }
        command.transparent = command.words[0] in (
            folder + name for folder in ("", "/bin/", "/usr/bin/") for name in ("sh", "bash", "zsh")
        )
        command.transparent &= command.words[1:] in (["-c", code], ["-lc", code]) and not command.globs
        self.stdin = None if code is command.stdin else command.stdin
        self.script(code, self._assigned(inherited, command.assignments))

    def _leaf(self, command: Invocation) -> None:
        given, text = command.arguments, output_of(command)
        if [command.program, *given.operands, *given.options] == ["git", "rev-parse", "--show-toplevel"]:
            text = self.top_of(command.folder) or TEXT
        elif command.program == "mkdir":
            self.made.update(normalised(joined(command.folder, path)) for path in given.operands)
        elif self.contents and any(DOWNLOAD in (self._content(command, path) or "") for path in given.operands):
            text = DOWNLOAD + TEXT
        if DOWNLOAD in text and command.program in (*FETCHERS, "tee"):
            saved = [*command.writes, *given.values("-o", "-O"), *(given.operands if command.program == "tee" else ())]
            if given.has("-O") != (command.program == "wget"):
                saved += [url.rpartition("/")[2] for url in given.operands]
            self.contents |= {normalised(joined(command.folder, path)): text for path in saved}
        self._print(text)

    # Commands that change the shell's state

    def _builtin(self, name: str, command: Invocation, state: State) -> Outcome | None:
        if name in ("cd", "pushd", "popd"):
            return self._change_folder(command, state)
        if name == "eval":
            command.script, self.stdin = " ".join(command.words[1:]).removeprefix("-- "), command.stdin
            passed, failed = self.script(command.script, self._assigned(state, command.assignments))
            return ([_merged([state, *passed, *failed])],) * 2 if command.assignments else (passed, failed)
        if name == "exit" and len(command.words) < 3 and not command.reads + command.writes:
            return [], []
        if name in ("break", "continue", "return"):
            self.jumps.append(state)
        elif name in _DECLARATIONS:
            state = self._declared(command, state)
        elif name in _SETTERS and (name != "printf" or "".join(command.words[1:2]).startswith("-v")):
            state = self._overwritten(command, state)
        elif name == "set" and "--" not in command.words and set(command.arguments.operands) <= {"pipefail"}:
            state = {**state, _ERREXIT: "on"} if command.arguments.has("-e") else state
        elif name in ("set", "shift"):
            state = {
                **state,
                _ERREXIT: TEXT,
                "@": _array(command.words[2:]) if command.words[:2] == ["set", "--"] else WORDS,
            }
        else:
            return None
        return [state], [state]

    def _assigned(self, state: State, assignments: list[str]) -> State:
        self.budget.spend(len(state) << 5)
        state = dict(state)
        for assignment in assignments:
            target, _, value = assignment.partition("=")
            name = target.partition("[")[0].removesuffix("+")
            if target.endswith("+"):
                old = state.get(name, TEXT)
                value = old + value if old.endswith(ELEMENT) == value.endswith(ELEMENT) else TEXT
            if name.isidentifier():
                state[name] = TEXT if "[" in target or name in self.untracked else value
        return state

    def _declared(self, command: Invocation, state: State) -> State:
        given = command.arguments
        names = [word.partition("=")[0] for word in given.operands]
        if given.has("-n") or any(map(is_unknown, names)):
            self.untracked |= set(names) | {word.partition("=")[2] for word in given.operands}
            return _forgotten(state)
        if given.options.keys() - {"-a", "-r", "-x", "-g"} or (command.program == "local" and not self.functions):
            self.untracked.update(names)
        if command.program == "export" or given.has("-x"):
            self.exported.update(names)
        keeps = command.program in ("export", "readonly")
        state = self._assigned(
            state, [word if "=" in word else f"{word}={TEXT}" for word in given.operands if "=" in word or not keeps]
        )
        if command.program == "readonly" or given.has("-r"):
            self.untracked.update(names)
        return state

    def _overwritten(self, command: Invocation, state: State) -> State:
        given = command.arguments
        names = (
            given.operands + given.values("-a")
            if command.program == "read"
            else [word.removeprefix("-v") for word in command.words[1:]]
        )
        if any(map(is_unknown, names)):
            return _forgotten(state)
        line = (command.stdin or "").strip()
        is_path = command.program == "read" and len(names) == 1 and NAME in line and "\n" not in line
        return self._assigned(state, [f"{name}={line if is_path else _either({line, TEXT})}" for name in names])

    def _change_folder(self, command: Invocation, state: State) -> Outcome:
        known = self._assigned(state, command.assignments)
        target, stack = (command.arguments.operands or [known.get("HOME", TEXT)])[0], state.get(_STACK, "")
        if command.program == "popd":
            stack, _, target = (stack or TEXT).rpartition(ELEMENT)
        elif command.program == "pushd":
            stack += ELEMENT + state[_FOLDER]
        if target == "-":
            target = known.get("OLDPWD", TEXT)
        if "CDPATH" in known or command.arguments.has("-n") or command.words == ["pushd"] or target.startswith("+"):
            target = TEXT
        folder = normalised(joined(state[_FOLDER], target))
        if len(folder) > 4096:
            folder = TEXT
        exists = NAME in folder or is_glob(folder) or folder in self.made or self.is_folder(folder)
        is_certain = exists and len(command.arguments.operands) < 2
        return [
            {**state, _FOLDER: folder, "PWD": folder, "OLDPWD": state[_FOLDER], _STACK: stack}
        ], [] if is_certain else [state]


def _may_fail(redirect: tuple[str, str, Word]) -> bool:
    """Return whether a redirection may fail, so that its command does not run."""
    _, operator, target = redirect
    return not operator.startswith("<<") and [part.text for part in target] not in (["/dev/null"], ["1"], ["2"])


def _has_glob(word: Word) -> bool:
    """Check for an unquoted wildcard, except in grep's ``--include=*.py``, which stays that option whatever
    it matches.
    """
    return any(not part.quoted and mark in part.text for part in word for mark in "*?[") and not word[
        0
    ].text.startswith("--include=")


def _as_message(part: Part) -> Part:
    """Turn ``"$(cat <<'EOF' ...)"`` into its text. Bash 3.2 looks for the end inside that text, so its quotes and
    parentheses must pair.
    """
    if part.kind != "command" or not part.quoted or part.script is None or part.script.operators != [";"]:
        return part
    match part.script.children[0]:
        case Node(
            kind="simple",
            prefix=[],
            assignments=[],
            words=[[Part(kind="text", text="cat")]],
            redirects=[("", "<<", [body])],
        ):
            import re  # slow to import

            inner = r"""(?>[^\s'"`$\\()]| (?!#))*+"""
            if body.kind == "text" and re.fullmatch(
                rf"""(?>[^'"`$\\()]|'{inner}'|"{inner}"|`{inner}`|\({inner}\))*+""", body.text
            ):
                return Part("text", body.text.rstrip("\n"), True)
    return part


def _array(words: list[str]) -> str:
    return "".join(word + ELEMENT for word in words)


def _either(values: set[str]) -> str:
    """Describe a text that is one of several."""
    if len(values) == 1:
        return next(iter(values))
    if all(value == NAME or value.isdigit() for value in values):
        return NAME
    return DOWNLOAD + TEXT if any(DOWNLOAD in value for value in values) else TEXT


def _forgotten(state: State) -> State:
    return {name: value if name in (_FOLDER, _STACK, "HOME") else TEXT for name, value in state.items()}


def _merged(states: list[State]) -> State:
    merged = {name: _either({state.get(name, TEXT) for state in states}) for name in set[str]().union(*states)}
    return {name: value for name, value in merged.items() if value != TEXT or name in (_FOLDER, "IFS", "CDPATH")}


def _distinct(states: list[State]) -> list[State]:
    found: list[State] = []
    for state in states:
        if state not in found:
            found.append(state)
        if len(found) > STATES_MAX:
            return [_merged(states)]
    return found
