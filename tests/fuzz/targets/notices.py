"""The targets of notices, and of claudectl's settings."""

from __future__ import annotations

import json
from contextlib import suppress
from urllib.parse import urlsplit

from hypothesis import strategies as st

from hive.knowledge.by_hand import evidence_of
from mesh.base.errors import Usage
from node.cli.commands.self.imports.claudectl_files import lessons_untrusted
from node.hooks.gate.rules.claudectl_file import parse_lines_untrusted
from node.hooks.gate.rules.claudectl_import import convert_untrusted
from node.inbox.notices.notices import sent_untrusted
from node.web.push.send import RETRY_AFTER_S_MAX, reply_untrusted, subscription_untrusted
from tests.fuzz.target import Target
from tests.support.fakes.push_service import KEYS

_KEYS = st.sampled_from(
    ["rules", "rules.a", "hooks.on_idle", "webhook.url", "webhook.events", "deny.commands", "deny.tools", "notify"]
)
_KEYS |= st.sampled_from(["hive.exclude_tools", "hive.max_units", "brain.enabled", "brain.auto", "brain.endpoint"])
_FIELDS = st.sampled_from(
    ["name", "action", "message", "run", "match_tool", "match_command", "match_status", "match_cost_above"]
)
_PLAIN = st.sampled_from(["approve", "deny", "send", "Bash", "Idle", True, 3]) | st.text(max_size=8) | st.floats()
_VALUES = st.recursive(
    _PLAIN, lambda inner: st.lists(inner, max_size=3) | st.dictionaries(_FIELDS, inner), max_leaves=6
)


def take_settings(data: bytes) -> None:
    """Whatever the file holds, only a denial or a desktop notification comes in without a yes."""
    try:
        keys = dict(json.loads(data).items())
    except (ValueError, AttributeError, RecursionError):
        raise Usage("no table") from None
    for part in convert_untrusted(keys):
        assert part.line or part.note or part.setting
        assert (
            not part.line
            or part.needs_yes
            or part.line.startswith("deny ")
            or part.line == "when status=needs_you then=notify"
        )


def take_lessons(data: bytes) -> None:
    """Each entry has a reason, or a statement that the hive takes or refuses with one."""
    for old in lessons_untrusted(data):
        assert old.statement or old.note
        if old.statement:
            with suppress(Usage):
                evidence_of(old.statement, 1_800_000_000_000)


def take_lines(data: bytes) -> None:
    keys = parse_lines_untrusted(data.decode(errors="replace"))[0]
    with suppress(Usage):
        convert_untrusted(keys)


def take_push_reply(data: bytes) -> None:
    assert 0 <= reply_untrusted(429, data, data, 1.8e9).retry_after_s <= RETRY_AFTER_S_MAX


def take_subscription(data: bytes) -> None:
    with suppress(Usage):
        found = subscription_untrusted(*[*data.decode(errors="replace").split(" ", 2), "", ""][:3])
        url = urlsplit(found.endpoint)
        assert (url.scheme, url.hostname, url.port or 443, url.username) == ("https", found.host, 443, None)


NOTICES = {
    "node.web.push.send.reply_untrusted": Target(take_push_reply, (b"Fri, 15 Jan 2027 08:01:00 GMT",)),
    "node.web.push.send.subscription_untrusted": Target(
        take_subscription, (f"https://push.example.test/a {KEYS['p256dh']} {KEYS['auth']}".encode(),)
    ),
    "node.hooks.gate.rules.claudectl_file.parse_lines_untrusted": Target(
        take_lines,
        (
            b'budget = 5\n[budget]\ndaily_limit = 2\n[rules.a b]\nmatch_command = [\n"a, b", # c\n]\naction = deny\n'
            b"[hooks.on_idle]\nrun = ls\n",
        ),
    ),
    "node.hooks.gate.rules.claudectl_import.convert_untrusted": Target(
        take_settings,
        (b'{"rules":[{"action":"approve","match_command":["cargo"]}],"hooks.on_idle":{"run":"echo \'{cwd}\'"}}',),
        near=st.dictionaries(_KEYS, _VALUES, max_size=3).map(lambda keys: json.dumps(keys).encode()),
    ),
    "node.cli.commands.self.imports.claudectl_files.lessons_untrusted": Target(
        take_lessons,
        (
            b'{"patterns":[{"tool":"Bash","command_pattern":"cargo '
            b'test","preferred_action":"approve","conditions":[]}]}',
            b'{"id":"ku_1","scope":{"type":"project","value":"shop"},"content":{"type":"promoted_rule","rule":"Run '
            b'the tests"}}\n',
        ),
    ),
    "node.inbox.notices.notices.sent_untrusted": Target(sent_untrusted, (b'{"line session":[1800000000000,2]}',)),
}
