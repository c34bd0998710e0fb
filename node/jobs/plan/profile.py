"""A repository's profile and the table of models as values; a job keeps the models with which it began."""

from __future__ import annotations

from msgspec import Struct

AUTO, NONE = "auto", "none"
"""Values of a profile's ``setup`` that are no commands."""


class Choice(Struct, frozen=True, omit_defaults=True):
    """An agent with its model and effort; an empty field leaves the choice to the machine or the agent."""

    agent: str = ""
    model: str = ""
    effort: str = ""


class ModelRow(Struct, frozen=True, omit_defaults=True):
    """The choice for one role, and its fallback if the user named one."""

    choice: Choice = Choice()
    fallback: Choice | None = None


class Profile(Struct, frozen=True, omit_defaults=True):
    """The commands and paths of a repository.

    Attributes:
        check: The full check.
        test_one: Runs one test, whose name replaces ``{test}``.
        test_passed: Text in its output that proves that the test ran and passed.
        affected: Reads changed paths, and prints the command that tests them.
        hub: Patterns of files on which much depends.
        deliver: ``local``, or ``pr`` for pull requests.
        remote: The git remote of those; empty for that of the branch.
        env: Variables of all commands.
        ok_on: Platforms on which the check was proved, or ids of machines where those of a platform differ; empty for
            all.
        models: Rows by role: ``lead``, ``writer.small``, ``writer.medium``, ``writer.hard``, ``reviewer``, ``helper``,
            ``brainstorm``.
        setup: ``auto`` for the installs that follow from each commit, or a command; both with the machine's toolchains.
            With ``none``, or empty as before this key existed, only a setup script runs.
    """

    check: str = ""
    test_one: str = ""
    test_passed: str = ""
    affected: str = ""
    source: tuple[str, ...] = ()
    protected: tuple[str, ...] = ()
    hub: tuple[str, ...] = ()
    generated: tuple[str, ...] = ()
    deliver: str = "local"
    remote: str = ""
    env: dict[str, str] = {}
    ok_on: tuple[str, ...] = ()
    models: dict[str, ModelRow] = {}
    setup: str = ""
