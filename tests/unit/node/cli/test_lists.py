"""Every list has the shared options, and takes each state that its rows can have."""

from __future__ import annotations

from typing import get_args

import pytest

from mesh.base.errors import Usage
from node.base.messages import mail as mail_messages
from node.base.messages.tasks import STATES as TASK_STATES
from node.cli.commands import parse_words
from node.cli.commands.lesson.list_add_remove import LESSONS
from node.cli.commands.mail import command as mail
from node.cli.commands.task.command import TASKS
from node.coordination.mail.message import State as MailState
from node.jobs.state.job import JobState

OPTIONS = {"--machine", "--project", "--state", "--search", "--limit", "--watch"}
LISTS = {
    **dict.fromkeys(("fleet list", "session list", "inbox list", "task list", "job list", "terminal list"), ""),
    **dict.fromkeys(("mail list", "mail list --sent", "mail role list", "claim list", "share list --outsider"), ""),
    "machine list": "--project",
    "lesson list": "--machine",
    "share list": "--machine",
}
"""Each list, with the option for which its rows have no field."""


def parsed(line: str, *more: str):
    return parse_words([*line.split(), *more])


@pytest.mark.parametrize("line", LISTS)
def test_a_list_has_the_shared_options(line: str) -> None:
    found = parsed(line, "--all", "--limit", "3", "--search", "x", "--watch")
    assert (found.all, found.limit, found.search, found.watch) == (True, 3, "x", True)
    shown = {name for action in found.subparser.arguments() for name in action.option_strings}
    assert OPTIONS - shown == set(LISTS[line].split())
    for limit in ("0", "-1", "x"):
        with pytest.raises(Usage, match="a number above 0"):
            parsed(line, "--limit", limit)


@pytest.mark.parametrize(
    ("line", "states"),
    [("task list", TASK_STATES), ("job list", get_args(JobState)), ("mail list --sent", get_args(MailState))],
)
def test_a_list_takes_every_state_of_its_rows(line: str, states: tuple[str, ...]) -> None:
    assert tuple(parsed(line, "--state", state.upper()).state for state in states) == states


def test_a_task_is_found_by_its_state_and_by_the_words_that_are_printed_for_it() -> None:
    assert set(TASKS.states_of({"state": "accepted", "ahead": 3})) == {"accepted", "queued"}
    assert set(TASKS.states_of({"state": "running", "unheard_s": 400})) == {"running", "unreachable"}
    assert set(TASKS.states_of({"state": "running", "asks": "x"})) == {"running", "waits for an answer"}


def test_a_filter_looks_in_as_much_mail_as_the_node_lists() -> None:
    assert mail.LISTED_MAX == mail_messages.LISTED_MAX


@pytest.mark.parametrize(
    ("row", "states"),
    [
        ({"state": "suggested"}, {"suggested"}),
        ({"state": "suggested", "in_use": True}, {"accepted"}),
        ({"state": "trial", "in_use": True}, {"accepted"}),
        ({"state": "mine", "in_use": True}, {"mine", "accepted"}),
        ({"state": "suggested", "archived": True}, {"suggested", "archived"}),
    ],
)
def test_a_lesson_that_another_machine_accepted_is_not_listed_as_waiting(row: dict, states: set[str]) -> None:
    assert set(LESSONS.states_of(row)) == states
