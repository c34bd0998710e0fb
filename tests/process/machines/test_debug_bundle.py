"""``debug bundle``: nothing secret gets in."""

from __future__ import annotations

import json
import logging
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest
import tomlkit

from mesh.base.errors import Damaged
from node.base.config.settings import SETTINGS
from node.base.home.log import open_log
from node.base.journal import store as journal_store
from node.base.journal.events import EVENTS
from node.base.system.program import PACKAGES
from node.machines.debug import collect, fields, log_lines
from node.machines.debug.templates import Templates
from node.tasks.state import store as task_store
from tests.integration.node.machines.backup.test_restore import task
from tests.unit.node.machines.backup.homes import empty, founded, sql

CANARY = "canaryq7"
NUMBER = "73914682"
FORMS = (
    CANARY,
    f"/home/{CANARY}/{CANARY}.db",
    f"https://{CANARY}.example/{CANARY}",
    f"{CANARY}.example:9847",
    "203.0.113.77:9847",
    NUMBER,
    f"when status=done then=webhook:https://{CANARY}.example/x",
    f"stopped: {CANARY} is damaged",
    f"{CANARY}Error: {CANARY}",
    f'File "/{CANARY}/node/app.py", line 1, in {CANARY}',
    f'File "/trio/{CANARY}.py", line 1, in run',
)


def assert_clean(bundle: object) -> None:
    text = json.dumps(bundle).lower()
    assert [secret for secret in (CANARY, NUMBER, "203.0.113") if secret in text] == []


@pytest.fixture(scope="module")
def templates() -> Iterator[Templates]:
    """Read the source once for all bundles of this process; that is most of a bundle's time."""
    templates = Templates(PACKAGES, EVENTS)
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(collect, "Templates", lambda *_: templates)
        yield templates


def test_a_canary_in_every_setting_journal_field_log_line_and_variable_is_in_no_bundle(
    tmp_path: Path, templates: Templates
) -> None:
    home, convert = founded(empty(tmp_path / CANARY)), fields.Fields(templates)
    for form in FORMS:
        for value in (form, [form], {form: form}):
            assert_clean(
                convert.settings(
                    {setting.key: value for setting in SETTINGS if (setting.kind, value) != ("number", NUMBER)}
                    | {form: value}
                )
            )
    for template in {template for found in templates._by_word.values() for template in found}:
        assert_clean(templates.retell_untrusted(CANARY.join(template.literals)))

    home.config_file.write_text(tomlkit.dumps({setting.key: CANARY for setting in SETTINGS}))
    names = (
        "task",
        "agent",
        "status",
        "verdict",
        "source",
        "outcome",
        "mode",
        "reason",
        "exit_code",
        "attempt",
        "command",
        "project",
        CANARY,
    )
    entries = [
        journal_store.Entry(1, event, dict.fromkeys(names, form))
        for event in ("gate.decided", CANARY)
        for form in FORMS
    ]
    sql(home, "journal.db", lambda connection: journal_store.append(connection, entries))
    tasks = [replace(task(at, "worked", "failed"), reason=form, detail=form) for at, form in enumerate(FORMS)]
    sql(home, "tasks.db", lambda connection: task_store.put_tasks(connection, tasks))
    with open_log(home.log_file, "debug", 1 << 20):
        for form in FORMS:
            logging.getLogger(f"node.{CANARY}").warning(form)
        try:
            raise Damaged(f"/home/{CANARY}/mesh.db is damaged", path="") from type(f"{CANARY}Error", (ValueError,), {})(
                "\n".join(FORMS)
            )
        except Damaged as error:
            logging.getLogger("node.app").exception("stopped: %s", error.message)
    with home.log_file.open("a") as file:
        file.writelines(
            f"{json.dumps(dict.fromkeys(('at', 'level', 'room', 'text', 'error', CANARY), form))}\n{form}\n"
            for form in FORMS
        )
    for name in ("stderr.log", "stacks.log", f"{CANARY}.log"):
        home.log_file.with_name(name).write_text("\n".join(FORMS))

    keys = (
        "check",
        "state",
        "trouble",
        "found",
        "mend",
        "node",
        "name",
        "link",
        "version",
        "roles",
        "addresses",
        "warnings",
        "listen",
        "runs",
        "sandbox",
    )
    rows = [dict.fromkeys(keys, value) for form in FORMS if "113" not in form for value in (form, [form])]
    assert_clean([convert.peers(rows), [convert.status(row) for row in rows]])
    bundle: Any = collect.collect(
        home, dict.fromkeys((*collect._VARIABLES, CANARY), CANARY), lambda verb: None, lambda: rows
    )
    assert_clean(bundle)
    assert (len(bundle["events"]), len(bundle["tasks"]), len(bundle["settings"])) == (
        len(entries),
        len(tasks),
        len(SETTINGS),
    )
    (failure,) = (line for line in bundle["log"] if line["level"] == "error")
    assert (failure["module"], failure["text"], failure["traceback"][-1]) == (
        "node.app",
        "stopped: …/mesh.db is damaged",
        "Damaged: …/mesh.db is damaged",
    )
    assert (
        log_lines.location(f"/home/{CANARY}/site-packages/hivemesh/packages/node/app.py", 7, templates, "run_node")
        == "node/app.py:7 run_node"
    )
