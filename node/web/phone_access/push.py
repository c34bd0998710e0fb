"""Handler of ``phone --push``, which keeps one ``when inbox=any`` line among the rules."""

from __future__ import annotations

from collections.abc import Iterable

from mesh.base.errors import OurFault, Usage
from node.base.config.gate_rules import format_rule, masked, parse_rule_untrusted
from node.base.config.live import LiveSettings
from node.base.config.settings import add_to_setting, remove_from_setting
from node.base.home.paths import Home
from node.base.operations.call import Call
from node.inbox.notices.notices import Notices
from node.web.phone_access.handlers import Remote

URL_BYTES_MAX = 2_048
"""Bytes of the URL of a topic or webhook; a longer one is a usage error."""


def push_lines(lines: Iterable[str]) -> list[str]:
    """Select the lines of the form that ``phone --push`` writes; one with further conditions is the user's own."""
    return [
        line
        for line in lines
        if (pairs := parse_rule_untrusted(line).pairs).get("inbox") == "any"
        and pairs.keys() <= {"inbox", "content", "then"}
        and pairs["then"] != "notify"
    ]


async def set_push(home: Home, live: LiveSettings, notices: Notices, remote: Remote, call: Call) -> object:
    """Replace the line for push, after its target has taken a test notice; without ``url``, remove it."""
    url, line = call.optional_text("url", bytes_max=URL_BYTES_MAX), None
    if url is not None:
        remote.refuse_on_relay("dashboard phone --push -")
        if not url.lower().startswith(("https://", "http://")) or not url.isprintable() or " " in url:
            raise Usage(
                "--push needs a whole URL, - or off",
                hint="for example: hivemesh dashboard phone --push https://ntfy.sh/SECRET_TOPIC",
            )
        content = {"content": "yes"} if call.flag("content") else {}
        line = format_rule(
            "when", {"inbox": "any", **content, "then": f"{'webhook' if call.flag('webhook') else 'ntfy'}:{url}"}
        )
        if error := await notices.try_line(line, live.name()):
            raise OurFault(
                f"the test notification failed, and nothing was changed: {error}",
                hint="check the URL; for one that takes JSON, add --webhook",
            )

    def replace_lines() -> None:
        before = push_lines(live.current.rules)
        if line is not None and line not in before:
            add_to_setting(home, "rules", line)
        for old in before:
            if old != line:
                remove_from_setting(home, "rules", old)

    await live.reload()
    await live.edit(replace_lines)
    return {"rule": line and masked(line), "opens": remote.page_url() or None}
