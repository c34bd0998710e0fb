"""``lesson show|mute``, ``lesson share trust`` and ``rule test --lessons``: explain the lessons, and choose whose
evidence counts.
"""

from __future__ import annotations

import argparse
import re
import textwrap
from typing import Any

from mesh.base.errors import Usage
from node.base.agents.registry import DEFAULT
from node.cli.commands.lesson.list_add_remove import state_of
from node.cli.console import Console, shown
from node.cli.table import Column, print_fields, print_table
from node.learning.lessons.wording import use_of

_ADVICE = {
    "allow": "you approve such calls",
    "deny": "you refuse such calls",
    "ask": "people whom you trust refuse such calls",
    "none": "no lesson decides",
}
_TRUST = {
    "high": "count half as much as yours, and never allow a call",
    "normal": "count a quarter as much as yours, and never allow a call",
    "none": "are neither listed nor used",
    "muted": "are listed, but not used",
    "quarantine": "are in quarantine: listed, but not used",
}
_WHY = {
    "accepted": "you accepted it on a machine that may answer this one's agents",
    "not in use": "it comes from a machine that may not teach the agents here; `lesson accept` puts it to use",
    "retired": "its failure kept coming after it was told; `lesson accept` brings it back",
}
_PEOPLE = ("owner", "trust", "weight", "machines", "units", "inflated", "overrides")


def add_to(inner: argparse._SubParsersAction[argparse.ArgumentParser]) -> None:
    """Declare the subcommands of this module."""
    show = inner.add_parser("show")
    show.add_argument("lesson", metavar="LESSON", help="id of the lesson, or the start of the id")
    show.set_defaults(act=_show)
    mute = inner.add_parser("mute")
    mute.add_argument("target", metavar="PERSON|LESSON", help="a person's name, or the id of a lesson")
    mute.add_argument("--undo", action="store_true", help="use them again")
    mute.set_defaults(act=_mute)


def declare_advise(parser: argparse.ArgumentParser) -> None:
    """Declare ``rule test --lessons``."""
    parser.add_argument("tool", metavar="TOOL", help="a tool of an agent, such as Bash, Edit, Read or WebFetch")
    parser.add_argument("subject", metavar='"SUBJECT"', help="its command, path or URL, in quotes")
    parser.add_argument("--project", metavar="NAME", help="use this project's lessons; default: those of this folder's")
    parser.set_defaults(act=_test)


def declare_trust(parser: argparse.ArgumentParser) -> None:
    """Declare ``lesson share trust``."""
    parser.add_argument("person", metavar="PERSON", nargs="?", help="another person of the fleet")
    parser.add_argument(
        "level",
        nargs="?",
        choices=("high", "normal", "none"),
        help="half of your weight, a quarter, or not even listed",
    )
    parser.set_defaults(act=_trust)


def _show(arguments: argparse.Namespace, console: Console) -> int:
    return console.show(console.call("lesson.show", {"lesson": arguments.lesson}), _print_lesson)


def _print_lesson(console: Console, found: Any) -> None:
    names = (
        "lesson",
        "scope",
        "category",
        "class",
        "tool",
        "pattern",
        "files",
        "stance",
        "state",
        "why",
        "use",
        "source",
        "last_observed",
    )
    fields = found | {"state": state_of(found), "use": use_of(found)}
    if fields["state"] != found["state"]:
        fields["why"] = _WHY.get(fields["state"])
    if found["category"] == "lesson":
        fields |= dict.fromkeys(("tool", "pattern", "stance"))
    print_fields(console, {name: fields[name] for name in names if fields.get(name)})
    for machine in found["machines"]:
        if machine["text"]:
            console.text("")
            console.text(shown(f"text of {machine['owner']} on {machine['name']}:"))
            for line in textwrap.wrap(shown(machine["text"]), 74):
                console.text(f"  > {line}")
    _print_examples(console, found)
    _print_score(console, found)
    for warning in found["warnings"]:
        console.warn(shown(f"note: {warning}"))


def _print_examples(console: Console, found: Any) -> None:
    if found["category"] == "lesson":
        for example in (one for one in found["examples"] if one["subject"]):
            console.text("")
            console.text(shown(f"evidence from {example['session']}:"))
            for line in example["subject"].splitlines():
                console.text(shown(f"  {line}"), indent=4)
    elif found["examples"]:
        console.text("")
        print_fields(console, {"examples": found["examples"]})


def _print_score(console: Console, found: Any) -> None:
    names = {machine["node"]: machine["name"] for machine in found["machines"]}
    units = [
        (
            names.get(u["node"]),
            person["owner"],
            u["positive"],
            u["negative"],
            f"{u['age_ms'] / 86_400_000:.1f}",
            f"{u['decay']:.3f}",
        )
        for person in found["people"]
        for u in person["units"]
    ]
    console.text("")
    print_table(console, (Column("MACHINE", 0, 8), Column("PERSON", 0, 8), "YES", "NO", "DAYS OLD", "DECAY"), units)
    numbers = ("positive", "negative", "positive_mass", "negative_mass", "weight", "score")
    people = [
        (person["owner"], person["trust"], *(f"{person[name]:.3f}" for name in numbers)) for person in found["people"]
    ]
    console.text("")
    print_table(
        console, (Column("PERSON", 0, 8), Column("TRUST", 1), "YES", "NO", "FOR", "AGAINST", "WEIGHT", "PART"), people
    )
    console.text("")
    console.text(f"score {found['score']:.3f} = sum of PART = sum of WEIGHT * (FOR - AGAINST)")
    console.text(f"  FOR = min({found['mass_max']:g}, log2(1 + YES)), and AGAINST likewise from NO")
    console.text("  a person's YES and NO = sum of the machines' counts * DECAY")
    console.text(f"  DECAY = 0.5 ^ (DAYS OLD / {found['half_life_ms'] // 86_400_000})")


def _test(arguments: argparse.Namespace, console: Console) -> int:
    from node.base.projects.languages import languages_of
    from node.cli.commands.rule.test import compiled_rules
    from node.cli.folder import current_folder
    from node.hooks.gate.call import input_for
    from node.hooks.gate.check import check_call

    if not re.fullmatch(r"[\w.:-]+", arguments.tool) or not arguments.subject.strip():
        raise Usage(
            "give the name of a tool, then its command, path or URL",
            hint='for example: hivemesh rule test --lessons Bash "git push"',
        )
    folder, rules = current_folder(), compiled_rules(console)
    if rules is not None:  # a line can waive the danger table for the gate, but not for lessons
        rules = rules | {"rules": [rule for rule in rules["rules"] if rule["action"] != "allow"], "waivers": []}
    tool_input = input_for(arguments.tool, arguments.subject)
    gate = check_call(
        console.home.gate_dir,
        rules,
        agent=DEFAULT,
        session="",
        cwd=folder,
        tool=arguments.tool,
        tool_input=tool_input,
        remember=False,
    )
    project = arguments.project or gate["project"]
    asked = {"tool": gate["tool"], "subject": arguments.subject, "project": project, "folder": folder}
    found: Any = console.call(
        "rule.test.lessons", asked | {"languages": languages_of(folder), "harmless": gate["verdict"] == "none"}
    )
    if console.as_json:
        console.json(found)
        return 0
    score = f" (score {found['score']:.2f})" if found["because"] else ""
    console.text(shown(f"{found['advice']}: {_ADVICE[found['advice']]}{f' in {project}' if project else ''}{score}"))
    for reason in found["because"]:
        console.text(shown(f"  {reason['lesson']}: {reason['text']}"))
    if gate["verdict"] != "none" and found["advice"] == "none":
        console.text(shown(f"  no lesson can allow it: {gate['reason'].partition(': ')[2]}"))
    return 0


def _trust(arguments: argparse.Namespace, console: Console) -> int:
    if arguments.person is not None:
        if arguments.level is None:
            raise Usage(
                "give the trust too: high, normal or none", hint="to list the present ones: hivemesh lesson share trust"
            )
        return _report(
            console, console.call("lesson.share.trust", {"person": arguments.person, "level": arguments.level})
        )
    return console.show(console.call("lesson.share.people"), _print_people)


def _print_people(console: Console, found: Any) -> None:
    heads = (Column("PERSON", 0, 8), *(Column(name.upper()) for name in _PEOPLE[1:]))
    print_table(
        console, heads, [[person[name] for name in _PEOPLE] for person in found], empty="nobody has lessons here yet"
    )


def _mute(arguments: argparse.Namespace, console: Console) -> int:
    args = {"target": arguments.target, "undo": arguments.undo}
    return _report(console, console.call("lesson.mute", args, on_event=console.show_event))


def _report(console: Console, found: Any) -> int:
    if console.as_json:
        console.json(found)
    elif "lesson" in found:
        console.text(f"lesson {found['lesson']} now has the state {found['state']} on this machine")
    else:
        console.text(shown(f"{found['owner']}'s lessons {_TRUST[found['trust']]}"))
    return 0
