"""Programs that start other programs: ``sudo``, ``timeout``, ``xargs``, ``sh -c``, ``find -exec`` and their kind."""

from __future__ import annotations

from hive.shell.arguments import OPTIONS, Arguments
from hive.shell.invocation import SHELLS, Invocation, joined
from hive.shell.placeholders import NAME, TEXT, WORDS, fits

_CONTAINER = "-e,--env= -u,--user= -w,--workdir= --env-file="
_UV = "--with= --from= -p,--python= --project= --chdir,--directory= --extra= --group= --package= --env-file="
_NPX = "-p,--package= --script,-c,--call="
_TIMEOUT = "-s,--signal= -k,--kill-after="
_PREFIXES = {
    "env": "-u,--unset= --chdir,-C= -S,--split-string= -P= -a,--argv0=",
    "sudo": "-u,--user= -g,--group= -h,--host= -p,--prompt= -C= --chdir,-D= -R= -T= -U= -r= -t= -s,--shell -i,--login",
    "doas": "-u= -C=",
    "pkexec": "--user=",
    "timeout": _TIMEOUT,
    "gtimeout": _TIMEOUT,
    "nice": "-n,--adjustment=",
    "ionice": "-c,--class= -n,--classdata=",
    "nohup": "",
    "setsid": "",
    "time": "-f,--format= -o,--output=",
    "command": "",
    "builtin": "",
    "exec": "-a=",
    "noglob": "",
    "nocorrect": "",
    "stdbuf": "-i,--input= -o,--output= -e,--error=",
    "unbuffer": "",
    "chronic": "",
    "caffeinate": "-t= -w=",
    "busybox": "",
    "taskset": "",
    "chrt": "",
    "chroot": "",
    "unshare": "",
    "fakeroot": "",
    "flock": "-w,--timeout= -E=",
    "strace": "-e= -o= -p= -s=",
    "xvfb-run": "-s= -n=",
    "sshpass": "-p= -f=",
    "cross-env": "",
    "systemd-run": "-u,--unit= -p,--property= -E=",
    "npx": _NPX,
    "bunx": _NPX,
    "uvx": _UV,
    "uv run": _UV,
    "npm exec": _NPX,
    "pnpm exec": "",
    "pnpm dlx": "",
    "yarn exec": "",
    "yarn dlx": "",
    "poetry run": "",
    "pipenv run": "",
    "pdm run": "",
    "pipx run": "--spec=",
    "bundle exec": "",
    "conda run": "-n,--name= -p,--prefix=",
    "direnv exec": "",
    "proxychains": "-f=",
    "proxychains4": "-f=",
    "torsocks": "",
    "valgrind": "",
    "eatmydata": "",
    "xcrun": "--sdk=",
    "corepack": "",
    "docker exec": _CONTAINER,
    "podman exec": _CONTAINER,
    "docker compose exec": _CONTAINER,
    "docker-compose exec": _CONTAINER,
}
"""Wrappers whose operands are a command, with their options as in ``OPTIONS``."""
_OWN_OPERAND = (
    "timeout",
    "gtimeout",
    "taskset",
    "chrt",
    "chroot",
    "flock",
    "direnv",
    "docker",
    "podman",
    "docker-compose",
)
_TRANSPARENT = ("timeout", "nice", "command", "stdbuf")
_INTERPRETERS = {
    "python": "-c= -m= -W= -X=",
    "node": "-c,-e,--eval,-p,--print= -r=",
    "perl": "-c,-e,-E= -M? -I?",
    "ruby": "-c,-e= -r=",
    "php": "-c,-r=",
}
_STDIN = ("-", "/dev/stdin", "/dev/fd/0", "/proc/self/fd/0")
_SHELL = "-o= -O= --rcfile= --init-file= -c,--command"
_SSH = "-b= -c= -D= -E= -e= -F= -i= -J= -L= -l= -m= -O= -o= -p= -R= -S= -W= -w="
_XARGS = (
    "-I,-J= -i,--replace? -n,--max-args= -P,--max-procs= -L= -l? -s,--max-chars= -d,--delimiter= -E= -e? -a,--arg-file="
)
_FILTERS = (
    "-name",
    "-iname",
    "-path",
    "-ipath",
    "-regex",
    "-iregex",
    "-empty",
    "-mtime",
    "-mmin",
    "-newer",
    "-size",
    "-xtype",
)


def started_by(outer: Invocation) -> list[Invocation]:
    """Return the commands that a wrapper starts; shell code comes back as ``sh -c CODE``."""
    if outer.program in _SPECIAL:
        return _SPECIAL[outer.program](outer)
    if outer.program.startswith("git-"):
        return [_inner(outer, ["git", outer.program[4:], *outer.words[1:]])]
    if outer.program.startswith("python") and "-m" in outer.words:
        at = outer.words.index("-m")
        before = Arguments("python", outer.words[1:at], _INTERPRETERS["python"])
        return [] if before.operands or before.has("-c") else [_inner(outer, outer.words[at + 1 :])]
    for size in (1, 2, 3):
        spec = _PREFIXES.get(" ".join([outer.program, *outer.words[1:size]]))
        if spec is not None:
            return _after_prefix(outer, Arguments(outer.program, outer.words[size:], spec))
    return []


def code_of(command: Invocation) -> tuple[str | None, str | None, list[str]]:
    """Find the code of a shell or interpreter: its text or else its file, and its arguments from ``$0`` on."""
    if command.program in (*SHELLS, "source", "."):
        words = ["-" + word[1:] if word.startswith("+") and len(word) == 2 else word for word in command.words[1:]]
        given = Arguments("sh", words, _SHELL)
        if any(len(value) < 4 and "c" in value for value in given.values("-o", "-O")):
            return TEXT, None, []  # in `-oc pipefail CODE` the value of -o is the next word
        if given.has("-n") and "+n" not in command.words:
            return None, None, []
        if given.has("-c") or (given.open and "/" not in "".join(given.operands[:1])):
            return "".join(given.operands[:1]), None, given.operands[1:]
        if given.has("-s"):
            return command.stdin, None, ["sh", *given.operands]
    elif spec := _INTERPRETERS.get(command.program.rstrip("0123456789.")):
        given = Arguments(command.program, command.words[1:], spec)
        if given.has("-c", "-m"):
            return "".join(given.values("-c")), None, []
    else:
        return None, None, []
    if given.operands and given.operands[0] not in _STDIN:
        return None, given.operands[0], given.operands
    return command.stdin, None, given.operands


def found_paths(find: Invocation) -> list[str]:
    """Describe the paths that ``find`` yields: everything in its folders, or with a filter some names below them."""
    words = [word for word in find.words[1:] if word not in ("-H", "-L", "-P", "-E", "-x", "--")]
    end = next((at for at, word in enumerate(words) if word.startswith(("-", "(", "!"))), len(words))
    tests = zip(["", *words], words, [*words[1:], ""], strict=False)
    filters = [(word, value) for before, word, value in tests if word in _FILTERS and before not in ("!", "-not")]
    names = [f"{NAME}/{value}" if word.endswith("name") else NAME for word, value in filters[:8] if value != "*"]
    return [
        f"{folder.rstrip('/')}/{name}"
        for folder in (words[:end] if end < 256 else [TEXT]) or ["."]
        for name in names or ["*"]
    ]


def _inner(outer: Invocation, words: list[str]) -> Invocation:
    return Invocation(words, outer.folder, outer.stdin, list(outer.assignments))


def _shell(outer: Invocation, *code: str) -> Invocation:
    return _inner(outer, ["sh", "-c", "--", " ".join(code)])


def _quoted(words: list[str]) -> list[str]:
    return ["'" + word.replace("'", "'\\''") + "'" for word in words]


def _after_prefix(outer: Invocation, given: Arguments) -> list[Invocation]:
    words = given.operands[outer.program in _OWN_OPERAND :]
    if outer.program == "command" and given.has("-v", "-V"):
        return []
    if code := given.values("--script", "-S"):
        return [_shell(outer, "env", *code, *_quoted(words))]
    if words[:1] in (["-c"], ["--command"]):
        return [_shell(outer, *words[1:2])]
    first = next((at for at, word in enumerate(words) if word not in ("-", "--") and "=" not in word), len(words))
    command = words[first:] or (["sh"] if outer.program == "sudo" and given.has("-s", "-i") else [])
    if not command:
        return [_inner(outer, [WORDS])] if given.open else []
    if outer.program in ("npx", "bunx", "uvx", "pnpm"):
        command[0] = command[0].rpartition("@")[0] or command[0]
    inner = _inner(outer, command)
    if outer.program == "env":
        inner.assignments += [f"{name}=" for name in given.values("-u")]
    inner.assignments += [word for word in words[:first] if "=" in word]
    for folder in given.values("--chdir"):
        inner.folder = joined(inner.folder, folder)
    outer.transparent = outer.words[0] in _TRANSPARENT and not first
    return [inner]


def _xargs(outer: Invocation) -> list[Invocation]:
    given = Arguments("xargs", outer.words[1:], _XARGS)
    text = TEXT if outer.stdin is None or given.has("-a") else outer.stdin
    if any(mark in text for mark in ("'", '"', "\\", *given.values("-d"))):
        text += "\n" + TEXT
    words = given.operands or ["echo"]
    if not given.has("-I", "-i"):
        return [
            Invocation([*words, *(text.replace(TEXT, WORDS).split() if len(text) < 8192 else [WORDS])], outer.folder)
        ]
    return _filled(outer, words, "".join(given.values("-I", "-i")[-1:]) or "{}", text.splitlines())


def _filled(outer: Invocation, words: list[str], mark: str, items: list[str]) -> list[Invocation]:
    """Make one command an item, with the item in place of a mark; too many of them count as unknown."""
    if len(items) > 32 or len(words) > 256 or sum(map(len, items)) * sum(word.count(mark) for word in words) > 65_536:
        items = [TEXT]
    return [Invocation([word.replace(mark, item.strip()) for word in words], outer.folder) for item in items]


def _parallel(outer: Invocation) -> list[Invocation]:
    words = Arguments("parallel", outer.words[1:], "-j,--jobs,-P= -n= -N= -S= --halt=").operands
    end = words.index(":::") if ":::" in words else len(words)
    items = words[end + 1 :] or (outer.stdin or TEXT).splitlines()
    code = " ".join(words[:end])
    return _filled(outer, ["sh", "-c", "--", code if "{}" in code else code + " {}"], "{}", items)


def _find(outer: Invocation) -> list[Invocation]:
    commands: list[list[str]] = []
    inside = False
    for word in outer.words:
        if inside and (word == ";" or (word == "+" and commands[-1][-1:] == ["{}"])):
            inside = False
        elif inside:
            commands[-1].append(word)
        elif inside := word in ("-exec", "-execdir", "-ok", "-okdir"):
            commands.append([])
    if len(commands) > 8:
        commands[8:] = [[WORDS]]
    return [inner for words in commands for inner in _filled(outer, words, "{}", found_paths(outer))]


def _fd(outer: Invocation) -> list[Invocation]:
    at = next((at for at, word in enumerate(outer.words) if word in ("-x", "-X", "--exec", "--exec-batch")), 0)
    folders = Arguments("fd", outer.words[1:at], "-e= -t= -d= -E=").operands[1:] or ["."]
    words = outer.words[at + 1 :]
    return (
        _filled(outer, words if "{}" in words else [*words, "{}"], "{}", [f"{folder}/{NAME}" for folder in folders])
        if at
        else []
    )


def _git(outer: Invocation) -> list[Invocation]:
    given = outer.arguments
    for folder in given.global_options.get("-C", []):
        outer.folder = joined(outer.folder, folder)
    subcommand, *rest = Arguments("git", outer.words[1:], OPTIONS["git"]).operands or [""]
    settings = [f"{name.partition('=')[0]}={TEXT}" for name in given.global_options.get("--config-env", [])]
    settings += given.global_options.get("-c", [])
    if subcommand == "config":
        settings, rest = ["=".join(given.operands[-2:])], []
    aliases = [setting.partition("=")[2] for setting in settings if setting.lower().startswith("alias.")]
    if len(aliases) > 1 or any(fits("git_config_*alias.*", assignment.lower()) for assignment in outer.assignments):
        aliases = [TEXT]
    code = [" ".join([alias[1:] if alias.startswith("!") else f"git {alias}", *_quoted(rest)]) for alias in aliases]
    named = (setting.partition("=") for setting in settings + outer.assignments)
    code += [
        value
        for name, _, value in named
        if name.lower().endswith(("editor", "pager", "fsmonitor", "sshcommand", "ssh_command"))
    ]
    if subcommand == "rebase":
        code += given.values("--exec")
    if subcommand == "submodule" and "foreach" in rest:
        code.append(" ".join(Arguments("foreach", rest[rest.index("foreach") + 1 :], "").operands))
    if subcommand == "bisect" and rest[:1] == ["run"]:
        code.append(" ".join(_quoted(rest[1:])))
    return [Invocation(["sh", "-c", "--", text], outer.folder) for text in code]


def _ssh(outer: Invocation) -> list[Invocation]:
    after_host = Arguments("ssh", outer.words[1:], _SSH).operands[1:]
    return [_shell(outer, *Arguments("ssh", after_host, _SSH).operands or ["sh"])]


def _watch(outer: Invocation) -> list[Invocation]:
    return [_shell(outer, *Arguments("watch", outer.words[1:], "-n,--interval=").operands)]


def _with_command_option(outer: Invocation) -> list[Invocation]:
    return [_shell(outer, code) for code in outer.arguments.values("-c")]


def _after_dashes(outer: Invocation) -> list[Invocation]:
    return [_inner(outer, outer.words[outer.words.index("--") + 1 :])] if "--" in outer.words else []


def _tmux(outer: Invocation) -> list[Invocation]:
    verb, *rest = Arguments("tmux", outer.words[1:], "-L= -S= -f=").operands or [""]
    if verb not in ("new", "new-session", "neww", "new-window", "splitw", "split-window", "run", "run-shell"):
        return []
    words = Arguments("tmux", rest, "-s= -n= -t= -c= -e= -x= -y= -F= -l=").operands
    return [_shell(outer, *words) if len(words) < 2 else _inner(outer, words)]


def _trap(outer: Invocation) -> list[Invocation]:
    return [_inner(outer, ["eval", *outer.arguments.operands[:1]])]


def _alias(outer: Invocation) -> list[Invocation]:
    return [_shell(outer, word.partition("=")[2], "$arguments") for word in outer.words[1:] if "=" in word]


_SPECIAL = {
    "xargs": _xargs,
    "parallel": _parallel,
    "find": _find,
    "fd": _fd,
    "git": _git,
    "ssh": _ssh,
    "watch": _watch,
    "tmux": _tmux,
    "su": _with_command_option,
    "script": _with_command_option,
    "nix-shell": _with_command_option,
    "trap": _trap,
    "alias": _alias,
    "kubectl": _after_dashes,
    "mise": _after_dashes,
    "dotenv": _after_dashes,
    "op": _after_dashes,
    "aws-vault": _after_dashes,
    "hivemesh": _after_dashes,
    "runuser": _after_dashes,
}
