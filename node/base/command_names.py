"""The names that commands had, for stored rules and for the message that names today's command.

The parser takes none of them. The hook imports this module: standard library only.
"""

from __future__ import annotations

RELEASED_AS = {
    "fleet list": "fleet",
    "fleet report": "report",
    "fleet hold": "drain",
    "fleet release": "undrain",
    "fleet holds": "hold status",
    "fleet tui": "tui",
    "inbox list": "inbox",
    "inbox show": "inbox",
    "inbox answer": "answer",
    "dashboard phone": "phone",
    "machine list": "peers",
    "machine show": "show",
    "machine invite": "invite",
    "machine join": "join",
    "machine pair": "pair",
    "machine discover": "discover",
    "machine connect": "connect",
    "machine update": "update",
    "machine remove": "expel",
    "machine forget": "peers forget",
    "machine leave": "leave",
    "machine cluster": "cluster",
    "machine key": "mesh",
    "machine key list": "mesh show",
    "machine key show": "mesh identity",
    "machine key rotate": "mesh rotate-key",
    "session list": "fleet",
    "session move": "move",
    "session record": "record",
    "task list": "tasks",
    "task show": "task",
    "task cancel": "cancel",
    "task retry": "retry",
    "job start --file": "job run",
    "job start --single": "job add",
    "job logs": "logs",
    "job cancel --finish": "job finish",
    "job revise plan": "job changes",
    "job revise edit": "job edit",
    "job revise replace": "job change",
    "job revise back": "job back",
    "job revise rethink": "job rethink",
    "job revise more": "job more",
    "job revise promote": "job promote",
    "job pr list": "job prs",
    "job pr open": "job deliver",
    "job pr watch": "job watch",
    "job pr comment": "job comment",
    "job file init": "job init",
    "job file check": "job check",
    "job profile": "profile",
    "job models": "models",
    "job idle": "idle",
    "terminal new": "new",
    "terminal attach": "attach",
    "terminal type": "type",
    "terminal screen": "screen",
    "terminal put": "put",
    "terminal rename": "rename",
    "terminal restart": "restart",
    "terminal kill": "kill",
    "terminal remove": "rm",
    "terminal worktrees": "worktrees",
    "rule": "rules",
    "rule list --accepted": "gate lines",
    "rule remove --accepted": "gate remove",
    "rule test --lessons": "hive advise",
    "rule test --notices": "notify test",
    "rule mode show": "gate status",
    "rule mode off": "gate off",
    "rule mode advise": "gate advise",
    "rule mode auto": "gate auto",
    "rule mode reset": "gate reset",
    "rule suggest": "gate insights",
    "rule suggest --starter": "gate starter",
    "rule log": "gate decisions",
    "rule review": "gate review",
    "rule drill": "gate drill",
    "rule stats": "stats",
    "rule assign": "project assign",
    "lesson": "hive",
    "lesson list": "hive lessons",
    "lesson list --prompt": "hive curriculum",
    "lesson add": "hive learn",
    "lesson add --evidence": "hive promote",
    "lesson reject": "lessons reject",
    "lesson remove": "hive forget",
    "lesson status --counts": "hive stats",
    "lesson share add": "hive share",
    "lesson share remove": "hive hide",
    "lesson share list": "hive preview",
    "lesson share trust": "hive trust",
    "lesson skills": "skills",
    "mail list": "mail",
    "mail list --sent": "mail sent",
    "mail send": "send",
    "mail role": "role",
    "mail stats": "stats coordination",
    "claim add": "claim",
    "claim remove": "claim free",
    "share add": "share",
    "share add --outsider": "access grant",
    "share remove": "unshare",
    "share remove --outsider": "access revoke",
    "share list --outsider": "access list",
    "share show": "access show",
    "share audit": "access audit",
    "share explain": "access explain",
    "share rotate": "access rotate",
    "share reset-clock": "access reset-clock",
    "share index": "query",
    "share index build": "query index",
    "config list": "config show",
    "self up": "up",
    "self down": "down",
    "self status": "status",
    "self service": "service",
    "self events": "events",
    "self metrics": "metrics",
    "self backup": "backup",
    "self restore": "restore",
    "self debug": "debug bundle",
    "self import": "import",
    "self completion": "completion",
}
"""The longest key that a line begins with is replaced, so sub-commands follow their parent. An option at the end of a
key can stand anywhere in the line.
"""
SUPERSEDED_BY = {
    "hold": "fleet holds",
    "hold on": "fleet hold",
    "hold --all": "fleet hold",
    "hold --release": "fleet release",
    "hold drain": "fleet hold",
    "hold off": "fleet release",
    "hold undrain": "fleet release",
    "jobs": "job list",
    "goal": "job",
    "goals": "job list",
    "profile confirm": "job profile use",
    "gate": "rule mode",
    "gate ask": "rule test",
    "notify": "rule test --notices",
    "project": "rule assign",
    "hive knowledge": "lesson list",
    "lessons": "lesson",
    "lessons approve": "lesson accept",
    "lessons forget": "lesson remove",
    "access": "share",
    "debug": "self debug",
}
"""Further released spellings, each with the command of the help that does the same."""
_STILL_SHOWN = (
    "fleet",
    "inbox",
    "show",
    "logs",
    "task",
    "mail",
    "claim",
    "share",
    "up",
    "down",
    "status",
    "invite",
    "join",
)
SHOWN_AS = {old: new for new, old in RELEASED_AS.items() if old not in _STILL_SHOWN} | SUPERSEDED_BY
"""Every released spelling that the help hides, with the one that it shows."""
OLD_OPTIONS = {
    "--cwd": "--dir",
    "--for": "--expires",
    "--kind": "--state",
    "--last": "--limit",
    "--node": "--machine",
    "--runtime": "--agent",
    "--status": "--state",
    "--ttl": "--expires",
    "--why": "--reason",
}
GLOBAL_OPTIONS = ("--home", "--json", "--verbose", "--quiet", "--yes")
_RELEASED_NOUNS = ("fleet", "inbox", "spend", "dashboard", "session", "task", "job", "mail", "share")
_KEY_WORDS_MAX = 3


def released_spelling(words: list[str]) -> list[str]:
    """Rewrite a command line, without the program's name and global options, to its old words."""
    return _rewritten(words, RELEASED_AS)


def shown_spelling(words: list[str]) -> list[str]:
    """Rewrite a released command line to the words that the help has."""
    return _rewritten(["job", *words[1:]] if words[:1] == ["goal"] else words, SHOWN_AS)


def spellings(words: list[str]) -> list[list[str]]:
    """List the other ways to write a command line. Its global options, which can stand between the words, come last."""
    lines = _with_other_names(words)
    # Some options replace two old ones, so each of the two orders gives one.
    for pairs in (OLD_OPTIONS.items(), reversed(OLD_OPTIONS.items())):
        old = {new: name for name, new in pairs}
        line = [old.get(name, name) + equals + value for name, equals, value in (word.partition("=") for word in words)]
        if line != words:
            lines += [line, *_with_other_names(line)]
    return lines


def _with_other_names(words: list[str]) -> list[list[str]]:
    own, others = _without_global_options(words)
    shown = shown_spelling(released_spelling(own))
    found = [released_spelling(own), shown, released_spelling(shown)]
    for table, line in ((RELEASED_AS, released_spelling(shown)), (SUPERSEDED_BY, shown)):
        found += [
            [*key.split(), *line[value.count(" ") + 1 :]]
            for key, value in table.items()
            if line[: value.count(" ") + 1] == value.split()
        ]
    same = {tuple(line) for line in found if shown_spelling(released_spelling(line)) == shown and line != own}
    lines = [[*line, *others] for line in sorted(same)]
    # These two were options of a hold.
    for verb, hold in (("pause", "hold"), ("resume", "release")):
        if own[:2] == ["session", verb]:
            as_hold = ["fleet", hold, "--session", *own[2:], *others]
            lines += [as_hold, *_with_other_names(as_hold)]
        elif shown[:2] == ["fleet", hold] and any(word.partition("=")[0] == "--session" for word in own):
            rest = (word.removeprefix("--session=") for word in shown[2:] if word != "--session")
            lines.append(["session", verb, *rest, *others])
    return lines


def was_moved_below(pattern: list[str], words: list[str]) -> bool:
    """Check whether a rule's pattern names only a released noun, and a line is a command that the noun did not have.

    A rule on ``task *`` was written for showing tasks, and says nothing about ``task cancel``.
    """
    noun = " ".join(pattern).rstrip("* ")
    own = _without_global_options(words)[0]
    is_new = released_spelling(own)[:1] != [noun] or " ".join(own[:2]) in (
        "session pause",
        "session resume",
        "spend limit",
    )
    return noun in _RELEASED_NOUNS and is_new


def first_word(words: list[str]) -> str:
    """Return the first word of a line that is no global option."""
    return "".join(_without_global_options(words)[0][:1])


def _without_global_options(words: list[str]) -> tuple[list[str], list[str]]:
    """Split a line into its own words, and its global options followed by all from a bare ``--`` on."""
    end = words.index("--") if "--" in words else len(words)
    own: list[str] = []
    options: list[str] = []
    for before, word in zip(["", *words], words[:end], strict=False):
        is_global = word.partition("=")[0] in GLOBAL_OPTIONS or (word != "-" and word.rstrip("vq") == "-")
        (options if is_global or before == "--home" else own).append(word)
    return own, [*options, *words[end:]]


def _rewritten(words: list[str], table: dict[str, str]) -> list[str]:
    for count in range(min(len(words), _KEY_WORDS_MAX), 0, -1):
        key, rest = " ".join(words[:count]), words[count:]
        if key.count(" ") >= count:
            continue  # A quoted text is one word.
        for at, word in enumerate(rest[: rest.index("--")] if "--" in rest else rest):
            option, _, value = word.partition("=")
            if option.startswith("--") and (found := table.get(f"{key} {option}")):
                return [*found.split(), *rest[:at], *([value] if value else ()), *rest[at + 1 :]]
        if key in table:
            return [*table[key].split(), *rest]
    return words
