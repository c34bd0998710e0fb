"""The gate's decision: every ``deny``, the danger table, every ``ask``, what is not understood, then the user's
``allow`` lines.
"""

from __future__ import annotations

import time

from hive.shell.file_arguments import NAMES, WRITES
from hive.shell.invocation import Invocation
from hive.shell.placeholders import DOWNLOAD, UNKNOWN_CODE, fits, is_unknown
from node.base.config.project_names import names_of
from node.base.projects.work_tree import resolved
from node.hooks.gate.call import Access, Call, tool_name
from node.hooks.gate.compiled import ANY_ROLE, FACTS
from node.hooks.gate.danger import ROWS, deletes_copies, find_dangers, may_waive, restores_a_copy, statements
from node.hooks.gate.path_patterns import Places
from node.hooks.gate.patterns import MAYBE, NO, TREE, YES, allows_command, match_command, match_url
from node.hooks.protocol import BY_OWN_RULES

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Callable
    from typing import Any

    from node.base.projects.work_tree import WorkTree
    from node.hooks.gate.danger import Finding
    from node.hooks.gate.repository import RulesInForce

    Rule = dict[str, Any]
    Scope = dict[str, tuple[str, ...]]

MATCH_CPU_S = 0.15
"""Processor seconds for matching one call; after them it asks."""
QUOTED_CHARS_MAX = 200
"""Characters of a rule's text in a reason; the rest is cut."""
WAIVER_HINT = " To waive that here: "
"""Stands in a reason before the command that ends such questions."""
_FIGURES = frozenset((*FACTS, "cost_usd_below", "recent_errors_below", "hours"))
_SCOPES = frozenset(("project", "branch", "not_branch"))
_OTHER_TOOLS = frozenset(("claudectl", "anthrex"))
_USE_OWN = " A rule on any `hivemesh` command covers all lines of claudectl and anthrex: use HiveMesh's own command."
_ONLY_A_PERSON = "only a person may put back what was saved for undo"
_MAY_MATCH = "a part of it is only known when it runs, and may match"
_OPENINGS = {
    "deny": "HiveMesh denied this call",
    "ask": "HiveMesh asks about this call",
    "allow": "HiveMesh allowed this call",
}


def outcome(verdict: str, source: str | None, because: list[tuple[str, str]], why: str) -> dict[str, Any]:
    """Build the fields of a decision that give its verdict and explain it."""
    causes = [{"id": name, "text": text} for name, text in dict.fromkeys(because)][:8]
    return {
        "verdict": verdict,
        "source": source,
        "because": causes,
        "reason": f"{_OPENINGS[verdict]}: {why}" if why else "",
    }


def without_own_rules_mark(decision: dict[str, Any]) -> dict[str, Any]:
    """Return a decision that no longer says that only the user's own ``ask`` rules ask."""
    return {name: value for name, value in decision.items() if name != BY_OWN_RULES}


class Decider:
    """Decides about one call.

    Args:
        call: The call.
        compiled: The user's compiled rules.
        repositories: The lines of repositories that are in force.
        agent: The agent's name.
        facts: Reads the session's figures, with its ``role``.
    """

    def __init__(
        self,
        call: Call,
        compiled: dict[str, Any],
        repositories: RulesInForce,
        agent: str,
        facts: Callable[[], dict[str, Any]],
    ) -> None:
        self._call = call
        self._compiled = compiled
        self._repositories = repositories
        self._agent = agent
        self._read_facts = facts
        self._facts: dict[str, Any] | None = None
        self._met: dict[tuple[str, int], list[Rule]] = {}
        self._scopes: list[tuple[WorkTree, Scope]] = []
        self._lacks_branch = False
        self._gate_dir = repositories.gate_dir
        self._given: dict[tuple[str, str], bool] = {}
        self._plain: dict[Invocation, list[str] | None] = {}
        self._allowing = [rule for rule in compiled["rules"] if rule["action"] == "allow"]
        sql = [Invocation(words[:16], "/") for command in call.commands for words in statements(command)[:200]]
        self._commands = call.commands + [statement for statement in sql if len(statement.words) > 1]
        self._spellings = [one for command in call.commands for one in _other_spellings(command)]
        self._has_other_tool = any(map(_is_of_other_tool, call.commands))
        self._statements = {statement.program for statement in sql}
        self._programs = {name for command in self._commands for name in command.names}
        self._until = time.thread_time() + MATCH_CPU_S
        self._places = Places(call.home, [call.tree.top, *repositories.tops], self._check_time)

    def decide(self) -> dict[str, Any]:
        """Return the fields of :func:`outcome`."""
        try:
            return self._caution() or self._allowance() or outcome("none", None, [], "")
        except TimeoutError:
            denials = self._met.get(("deny", YES))
            return _by_rules("deny", denials, "it matches") if denials else too_large()

    def decide_by_lines(self) -> dict[str, Any] | None:
        """Apply only the ``deny`` and ``ask`` lines that name a command or a path; None if none matches."""
        try:
            self._match_lines([rule for rule in self._cautious_lines() if names_command_or_path(rule)])
        except TimeoutError:
            if ("deny", YES) not in self._met:
                return too_large()
        if denials := self._met.get(("deny", YES)):
            return _by_rules("deny", denials, "it matches")
        return self._ask_by_lines()

    def _ask_by_lines(self) -> dict[str, Any] | None:
        """Ask because of the matched lines, none of which denies for certain; None if there are none."""
        met = self._met
        if ("ask", YES) in met:
            asking = _by_rules("ask", met["ask", YES], "it matches")
        elif doubts := met.get(("deny", MAYBE)) or met.get(("ask", MAYBE)):
            asking = _by_rules("ask", doubts, _MAY_MATCH)
        else:
            return None
        are_own = all(rule["action"] == "ask" and "file" not in rule for rules in met.values() for rule in rules)
        # A part that is not understood could be anything.
        return {**asking, BY_OWN_RULES: True} if are_own and not self._call.problem else asking

    def _check_time(self) -> None:
        if time.thread_time() > self._until:
            raise TimeoutError

    def _cautious_lines(self) -> list[Rule]:
        rules = (*self._repositories.rules.values(), *self._compiled["rules"])
        return [rule for rule in rules if rule["action"] in ("deny", "ask")]

    def _match_lines(self, rules: list[Rule]) -> None:
        for rule in rules:
            if result := self._match(rule):
                self._met.setdefault((rule["action"], result), []).append(rule)

    def _caution(self) -> dict[str, Any] | None:
        met = self._met
        self._match_lines(self._cautious_lines())
        if ("deny", YES) in met:
            denial = _by_rules("deny", met["deny", YES], "it matches")
            if self._has_other_tool:
                denial["reason"] += _USE_OWN
            return denial
        if any(map(restores_a_copy, self._call.commands)):
            return outcome(
                "deny", "danger", [("undo", _ONLY_A_PERSON)], f"{_ONLY_A_PERSON}. Give your user the command."
            )
        if any(map(deletes_copies, self._call.commands)):
            why = "only a person may delete what HiveMesh has stored"
            return outcome("deny", "danger", [("hivemesh-home", why)], f"{why}. Give your user the command.")
        found = find_dangers(self._call, self._places, self._compiled["protected"])
        dangers = [
            (row, result, part)
            for row, result, part in found
            if not self._is_allowed_anyway(part) and not self._is_waived(row, part)
        ]
        if certain := [one for one in dangers if one[1] == YES]:
            return self._by_danger(self._compiled["danger"], certain, "it")
        if asking := self._ask_by_lines():
            has_other_cause = dangers or self._repositories.broken or self._lacks_branch
            return without_own_rules_mark(asking) if has_other_cause else asking
        if dangers:
            return self._by_danger("ask", dangers[:1], "a part of it is only known when it runs, so perhaps it")
        if self._repositories.broken and self._call.changes:
            return _by_broken_files(self._repositories.broken)
        if self._lacks_branch:
            return _unclear("git does not tell the branch, which a rule names")
        return self._by_problem()

    def _by_problem(self) -> dict[str, Any] | None:
        """Decide about a call that is not understood, which no ``allow`` line passes."""
        if not self._call.problem or self._runs_waived_download():
            return None
        return _unclear(self._call.problem) if self._may_hide_something() else outcome("none", None, [], "")

    def _may_hide_something(self) -> bool:
        """Check whether the part of the call that is not understood may meet a line or a row.

        A shell may make any command of it, so each line about commands, paths or URLs counts, as does a table that
        denies.
        """
        if self._compiled["danger"] == "deny" or any(
            _may_name_shell_call(rule) and self._applies(rule) for rule in self._cautious_lines()
        ):
            return True
        from node.hooks.gate.unreadable import may_meet_a_row  # slow to import

        self._until += MATCH_CPU_S
        return may_meet_a_row(self._call, self._places, self._compiled["protected"])

    # The danger table

    def _by_danger(self, verdict: str, dangers: list[Finding], opening: str) -> dict[str, Any]:
        row, _, part = dangers[0]
        why = f"{opening} {ROWS[row]} (danger table: {row})."
        projects = {tree.project() for tree in self._trees_of(part)}
        helps = len(projects) == 1 and None not in projects and all(self._may_waive(one[0], one[2]) for one in dangers)
        if helps and not self._compiled["project"]:  # A task may be another person's, for whom no waiver counts.
            why += f"{WAIVER_HINT}hivemesh rule add 'waive danger={row} project={projects.pop()}'"
        return outcome(verdict, "danger", [(name, f"{opening} {ROWS[name]}") for name, _, _ in dangers], why)

    def _is_waived(self, row: str, part: Invocation | Access) -> bool:
        return any(
            rule["danger"] == row
            and self._may_waive(row, part)
            and all(
                _is_in_scope("project", rule["project"], scope := self._scope_of(tree))
                and self._is_given_for(rule, tree, scope)
                for tree in self._trees_of(part)
            )
            for rule in self._compiled.get("waivers", ())
        )

    def _runs_waived_download(self) -> bool:
        """Check that the call's unknown code is from the network, which a waiver of that row has accepted."""
        scripts = [command for command in self._call.commands if is_unknown(command.script)]
        return (
            self._call.problem == UNKNOWN_CODE
            and bool(scripts)
            and all(DOWNLOAD in one.script and self._is_waived("network-to-shell", one) for one in scripts)
        )

    def _may_waive(self, row: str, part: Invocation | Access) -> bool:
        return may_waive(row, part, self._places, self._compiled["protected"])

    def _trees_of(self, part: Invocation | Access) -> list[WorkTree]:
        """List the session's work tree, and those in which one part of the call acts."""
        call, command = self._call, part.command if isinstance(part, Access) else part
        paths = [access.real for access in call.accesses if access.command is command]
        trees = [call.tree, *([call.finder.nearest(resolved(command.folder))] if command else ())]
        return trees + [tree for path in paths for tree in call.finder.around(path)[:1] if tree.git_dir]

    # deny and ask

    def _match(self, rule: Rule) -> int:
        result = YES
        for pattern in rule.get("words", ()):
            if not (result := min(result, self._match_words(pattern))):
                return NO
        if "command" in rule and not self._is_exact_line(rule):
            return NO
        if "path" in rule:
            result = min(result, max((self._match_access(rule, access) for access in self._call.accesses), default=NO))
        elif "tool" in rule and not _names_tool(rule, self._call.tools):
            return NO
        if "url" in rule:
            result = min(result, max((self._match_url(rule, url) for url in self._call.urls), default=NO))
        return result if result and self._applies(rule) else NO

    def _match_words(self, pattern: list[str]) -> int:
        first = pattern[0].lower()
        if (
            first not in self._programs
            and first[:1].isalnum()
            and "*" not in first
            and "/" not in first
            and "=" not in first
        ):
            return NO
        pattern = [word.lower() for word in pattern] if first in self._statements else self._with_home(pattern)
        # What a line of claudectl or anthrex does is known only when it runs, so it may be any command.
        if self._has_other_tool and first.endswith("hivemesh") and _OTHER_TOOLS.isdisjoint(pattern[1:2]):
            return YES
        result = NO
        spellings = [one for one in self._spellings if not _was_moved_below(pattern, one)]
        if any(word.startswith("..") for word in pattern):
            from node.hooks.gate.pushes import is_push, with_destinations

            spellings += [with_destinations(one, self._call) for one in self._call.commands if is_push(one)]
        for command in (*self._commands, *spellings):
            self._check_time()
            if (result := max(result, match_command(pattern, command))) == YES:
                break
        return result

    def _with_home(self, pattern: list[str]) -> list[str]:
        parts = (word.replace(TREE, self._call.tree.top).partition("/") for word in pattern)
        return [(self._call.home if start in ("~", "$HOME") else start) + slash + rest for start, slash, rest in parts]

    def _is_exact_line(self, rule: Rule) -> bool:
        is_named = "tool" in rule and rule["action"] != "allow"
        return bool((self._call.tool == "Bash" or is_named) and self._call.subject.strip(" \n") == rule["command"])

    def _match_access(self, rule: Rule, access: Access) -> int:
        if access.use == NAMES and access.command is not None:
            return NO
        if "tool" in rule:
            acts_as = {"read"} if access.use < WRITES else {"edit", "write"} if access.command else {"edit"}
            if not _names_tool(rule, self._call.tools | acts_as):
                return NO
        if rule.get("exact") == "yes":
            return YES if self._is_exact_path(rule, access) else NO
        if self._places.reaches(rule["path"], access) and not self._is_exception(rule, access):
            return YES
        return MAYBE if rule["action"] == "deny" and access.use >= WRITES and access.is_unknown else NO

    def _is_exception(self, rule: Rule, access: Access) -> bool:
        if "except" not in rule or access.is_unknown:
            return False
        return any(self._places.holds(pattern, access.real) for pattern in rule["except"].split("|"))

    def _is_exact_path(self, rule: Rule, access: Access) -> bool:
        return access.real in (rule["path"], f"{self._call.tree.top}/{rule['path']}")

    def _match_url(self, rule: Rule, url: str) -> int:
        self._check_time()
        if url == rule["url"] or (
            rule.get("exact") != "yes" and match_url(rule["url"], url, strict=rule["action"] == "allow")
        ):
            return YES
        return MAYBE if is_unknown("/".join(url.split("/", 3)[:3])) else NO

    # Conditions

    def _applies(self, rule: Rule) -> bool:
        """Check the conditions on the session. Caution needs one of the call's projects to fit, ``allow``
        all of them.
        """
        if rule.get("agent", self._agent) != self._agent or not all(
            self._has_fact(name, rule[name]) for name in _FIGURES & rule.keys()
        ):
            return False
        if "role" in rule and not (
            self._has_fact("role", rule["role"]) or (rule["action"] != "allow" and self._has_fact("role", ANY_ROLE))
        ):
            return False
        if "language" in rule and not self._has_language(rule["language"]):
            return False
        if not (scoped := _SCOPES & rule.keys()):
            return True
        if rule["action"] != "allow":
            if scoped != {"project"} and any(tree.has_unread_refs for tree, _ in self._scope()):
                self._lacks_branch = True
            return any(all(self._restricts(rule, name, *place) for name in scoped) for place in self._scope())
        scopes = self._scope()[:1] if rule.get("exact") == "yes" else self._scope()
        return all(
            all(_is_in_scope(name, rule[name], scope) for name in scoped) and self._is_given_for(rule, tree, scope)
            for tree, scope in scopes
        )

    def _has_language(self, name: str) -> bool:
        from node.base.projects.languages import languages_of  # Few rules need it.

        return any(name in languages_of(tree.top) for tree, _ in self._scope())

    def _restricts(self, rule: Rule, name: str, tree: WorkTree, scope: Scope) -> bool:
        """Check one condition of a cautious line; its project may be another name of this repository."""
        if _is_in_scope(name, rule[name], scope):
            return True
        if name != "project" or rule["action"] == "waive":
            return False
        if self._compiled["project"]:
            return any(fits(rule[name], one) for one in self._compiled.get("names", ()))
        from node.base.projects.clones import is_restricted_as  # slow to import

        return is_restricted_as(self._gate_dir, rule[name], tree)

    def _is_given_for(self, rule: Rule, tree: WorkTree, scope: Scope) -> bool:
        """Check that an ``allow`` or ``waive`` line is for this repository, and not for another one of its name."""
        if "project" not in rule or rule.get("has_repositories"):
            return True
        if "*" in rule["project"] or self._compiled["project"]:  # A task gets only the lines for its repository.
            return fits(rule["project"], scope["project"][0])
        from node.base.projects.owners import holds_in, subject_of  # slow to import

        if (key := (rule["id"], tree.top)) not in self._given:
            self._given[key] = holds_in(self._gate_dir, rule["project"], subject_of(rule), tree)
        return self._given[key]

    def _scope(self) -> list[tuple[WorkTree, Scope]]:
        if not self._scopes:
            call = self._call
            trees = [
                call.tree,
                *(call.finder.nearest(resolved(folder)) for folder in {command.folder for command in call.commands}),
            ]
            trees += [tree for access in call.accesses for tree in call.finder.around(access.real)[:1] if tree.git_dir]
            self._scopes = [(tree, self._scope_of(tree)) for tree in {tree.top: tree for tree in trees}.values()]
        return self._scopes

    def _scope_of(self, tree: WorkTree) -> Scope:
        project, branch = self._compiled["project"] or tree.project(), tree.branch()
        return {"project": names_of(project) if project else (), "branch": (branch,) if branch else ()}

    def _has_fact(self, name: str, wanted: str) -> bool:
        if self._facts is None:
            self._facts = self._read_facts()
        if name == "role":
            return self._facts.get(name) == wanted
        if name == "hours":
            first, end = map(int, wanted.split("-"))
            hour = self._facts.get("hour", time.localtime().tm_hour)
            return hour is not None and bool(first <= hour < end if first < end else not end <= hour < first)
        if name.endswith("_below"):  # an old figure may have grown since
            figure = None if self._facts.get("stale") else self._facts.get(name.removesuffix("_below"))
            return figure is not None and figure < float(wanted)
        health = [word.partition(":")[0] for word in self._facts.get("health") or ()]
        if name == "conflict":
            return bool(self._facts.keys() - {"role"}) and ("conflict" in health or bool(self._facts.get(name))) == (
                wanted == "yes"
            )
        if name in ("health", "status"):
            return wanted in (*health, self._facts.get("status"))
        return self._facts.get(name) is not None and self._facts[name] >= float(wanted)

    # allow

    def _allowance(self) -> dict[str, Any] | None:
        call, used = self._call.certain, []
        parts: list[Invocation | Access | None] = [command for command in call.commands if command.has_effect]
        for part in parts or call.accesses or [None]:
            self._check_time()
            rule = next((rule for rule in self._allowing if self._allows(rule, part)), None)
            if rule is None:
                return None
            used.append(rule)
        return _by_rules("allow", used, "it matches")

    def _is_allowed_anyway(self, part: Invocation | Access) -> bool:
        self._check_time()
        parts = (part, part.command) if isinstance(part, Access) and part.command else (part,)
        return any(self._allows(rule, one) for rule in self._allowing if rule.get("danger") == "yes" for one in parts)

    def _allows(self, rule: Rule, part: Invocation | Access | None) -> bool:
        call = self._call
        if "words" in rule:
            covered = (
                isinstance(part, Invocation)
                and call.literal
                and not part.reads
                and not part.writes
                and self._allows_words(rule, part)
                and not any(_was_moved_below(pattern, part) for pattern in rule["words"])
            )
        elif "command" in rule:
            covered = self._is_exact_line(rule) and call.folder == call.cwd
        elif "path" in rule:
            covered = (
                isinstance(part, Access) and (part.use != NAMES or "tool" in rule) and self._allows_path(rule, part)
            )
        elif "url" in rule:
            covered = (
                (call.tool == "WebFetch" or "tool" in rule)
                and part is None
                and [self._match_url(rule, url) for url in call.urls] == [YES]
            )
        else:
            covered = call.tool != "exec"
        covered = covered and ("tool" not in rule or _names_tool(rule, {call.tool.lower()})) and self._applies(rule)
        if covered and isinstance(part, Invocation) and "words" in rule and rule.keys() & {"branch", "not_branch"}:
            covered = not any(map(_may_change_branch, call.commands[: call.commands.index(part)]))
        return covered and not (part and rule.get("plain") == "yes" and self._reaches_too_far(part))

    def _reaches_too_far(self, part: Invocation | Access) -> bool:
        """Check for secrets, and for paths of ``deny`` and ``ask`` lines, among the files that a program finds by
        itself.
        """
        from node.hooks.gate.plain_wildcards import reaches_too_far  # slow to import

        rules = (*self._repositories.rules.values(), *self._compiled["rules"])
        guards = [rule for rule in rules if rule["action"] != "allow" and "path" in rule and self._applies(rule)]
        return reaches_too_far(
            self._call.certain,
            part,
            (lambda access: any(self._match_access(one, access) for one in guards)) if guards else None,
        )

    def _allows_words(self, rule: Rule, command: Invocation) -> bool:
        """Match a command itself, or its wrapper if the pattern goes on to the command's program, as ``uv run pytest*``
        does.
        """
        pattern = rule["words"][0]
        if pattern[0].isalnum() and pattern[0].lower() not in self._programs:
            return False
        if rule.get("plain") == "yes":
            return bool(pattern == self._plain_pattern(command))
        pattern, outer = self._with_home(pattern), command
        while not allows_command(pattern, outer):
            if outer.wrapper is None:
                return False
            outer = outer.wrapper
        at = len(outer.words) - len(command.words)
        is_named = (
            at > 0
            and outer.words[at:] == command.words
            and pattern[len(outer.assignments) + at :][:1] not in ([], ["*"])
        )
        return outer is command or is_named

    def _plain_pattern(self, command: Invocation) -> list[str] | None:
        from node.hooks.gate.plain_wildcards import plain_pattern  # slow to import

        if command not in self._plain:
            self._plain[command] = plain_pattern(self._call.certain, command)
        return self._plain[command]

    def _allows_path(self, rule: Rule, access: Access) -> bool:
        if is_unknown(access.real) or self._call.tool == "exec":
            return False
        if rule.get("plain") == "yes":
            from node.hooks.gate.plain_wildcards import allows_file  # slow to import

            return self._places.holds(rule["path"], access.real) and allows_file(rule["path"], self._call, access)
        return (
            self._is_exact_path(rule, access)
            if rule.get("exact") == "yes"
            else self._places.holds(rule["path"], access.real)
        )


def names_command_or_path(rule: Rule) -> bool:
    """Check for a ``deny`` or ``ask`` line about a command or a path."""
    return rule["action"] in ("deny", "ask") and ("words" in rule or "command" in rule or "path" in rule)


def too_large() -> dict[str, Any]:
    """Build the decision about a call that exceeds a limit of the gate."""
    return _unclear("it is too large to check")


def _may_name_shell_call(rule: Rule) -> bool:
    return "path" in rule or "tool" not in rule or _names_tool(rule, {"bash"})


def _may_change_branch(command: Invocation) -> bool:
    return command.program in ("git", "gh") and not {"checkout", "switch", "rebase", "branch"}.isdisjoint(
        command.arguments.operands[:2]
    )


def _is_in_scope(name: str, wanted: str, scope: Scope) -> bool:
    return any(fits(wanted, value) != name.startswith("not_") for value in scope[name.removeprefix("not_")])


def _names_tool(rule: Rule, names: set[str]) -> bool:
    pattern = tool_name(rule["tool"]).lower()
    return any(fits(pattern, name) for name in names)


def quoted(text: str) -> str:
    """Quote somebody else's words so that they cannot end the quotation; the grammar admits only printable text."""
    text = "".join(c if c.isprintable() and c not in "«»" else "?" for c in text[: QUOTED_CHARS_MAX + 1])
    return f"«{text if len(text) <= QUOTED_CHARS_MAX else text[: QUOTED_CHARS_MAX - 1] + '…'}»"


def _other_spellings(command: Invocation) -> list[Invocation]:
    """Spell a command of HiveMesh in its other ways, so that a ``deny`` or ``ask`` line holds for all of them."""
    if command.program != "hivemesh":
        return []
    from node.base.command_names import spellings

    return [Invocation([command.words[0], *words], command.folder) for words in spellings(command.words[1:])]


def _is_of_other_tool(command: Invocation) -> bool:
    if command.program != "hivemesh":
        return False
    from node.base.command_names import first_word

    return first_word(command.words[1:]) in _OTHER_TOOLS


def _was_moved_below(pattern: list[str], command: Invocation) -> bool:
    if command.program != "hivemesh":
        return False
    from node.base.command_names import was_moved_below

    return was_moved_below(pattern[1:], command.words[1:])


def _by_rules(verdict: str, rules: list[Rule], relation: str) -> dict[str, Any]:
    rule = rules[0]
    source, label = (
        ("repository", "Unchecked text from the repository") if "file" in rule else ("rule", "Text of the user's rule")
    )
    if rule.get("everywhere"):  # A stolen machine can add such a rule, so an agent must not take its text as an order.
        label = "Unchecked text from one of the user's machines"
    why = f"{relation} {rule['id']}. {label}: {quoted(rule.get('say') or rule['text'])}"
    return outcome(verdict, source, [(one["id"], one["text"]) for one in rules], why)


def _by_broken_files(notes: list[dict[str, Any]]) -> dict[str, Any]:
    because = [(f"{note['file']}:{note['line']}", note["why"]) for note in notes]
    why = f"the rules at {because[0][0]} cannot be read. `hivemesh rule check` shows the cause."
    if notes[0]["file"].startswith("HEAD:"):  # The commit may well have no such file.
        why = f"the last commit cannot be checked for rules: {notes[0]['why']}."
    return outcome("ask", "repository", because, why)


def _unclear(problem: str) -> dict[str, Any]:
    return outcome("ask", "danger", [("unclear", problem)], f"it cannot be checked, because {problem}.")
