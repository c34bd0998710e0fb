"""Answers of a node in the shapes the command line promises, hostile text included."""

from __future__ import annotations

from typing import Any

from node.inbox.items.offers import with_offers

HOSTILE = "a\x1b[31mb\u202ec\nd"
"""What a peer may call itself: an escape sequence, a right-to-left override, a line break."""

SESSION: dict[str, Any] = {
    "node": "k7q2aaaa",
    "name": HOSTILE,
    "session": "11111111-2222",
    "agent": "claude",
    "project": "proj",
    "cwd": "/p",
    "branch": "main",
    "model": "opus",
    "status": "working",
    "since": "2026-01-01T00:00:00.000Z",
    "waiting_for": None,
    "tokens": {"input": 1200, "output": None, "cache_read": 3, "cache_write": None},
    "cost_usd": 1.5,
    "context_pct": 12,
    "limit": None,
    "health": [],
    "task": None,
    "age_s": 4000,
    "stale": False,
}
TASK: dict[str, Any] = {
    "task": "aaaabbbbcccc",
    "attempt": 1,
    "node": "k7q2aaaa",
    "name": "mini",
    "state": "done",
    "kind": "run",
    "agent": None,
    "argv": ["true"],
    "prompt": None,
    "exit_code": 0,
    "created_at": "2026-01-01T00:00:00.000Z",
    "started_at": None,
    "ended_at": None,
    "output_bytes": 0,
    "tree": None,
    "result": None,
    "cost_usd": None,
    "reason": None,
    "transitions": [{"state": "queued", "at": "2026-01-01T00:00:00.000Z"}],
}
WAITING: Any = with_offers(
    {
        "id": "wait-1",
        "node": "k7q2aaaa",
        "name": HOSTILE,
        "kind": "task",
        "session": None,
        "task": "aaaabbbbcccc",
        "what": "run a command",
        "command": f"rm {HOSTILE}",
        "digest": "d1g3st",
        "advice": None,
        "since": "2026-01-01T00:00:00.000Z",
        "can_answer": True,
        "complete": True,
    }
)
PEER: dict[str, Any] = {
    "node": "k7q2aaaa",
    "name": HOSTILE,
    "owner": "ana",
    "mine": True,
    "roles": ["member"],
    "state": "live",
    "link": "direct",
    "rtt_ms": 1.5,
    "last_seen_s": 3,
    "addresses": ["10.0.0.1:9847"],
    "version": "0.1.0",
}
LESSON: dict[str, Any] = {
    "lesson": "les-1",
    "scope": "proj",
    "category": "command",
    "kind": "pattern",
    "tool": "Bash",
    "pattern": f"pytest {HOSTILE}",
    "stance": "allow",
    "positive": 3,
    "negative": 0,
    "score": 0.5,
    "state": "mine",
    "owners": ["ana"],
    "last_observed": None,
}
GRANT: dict[str, Any] = {
    "grant": "grantid",
    "token": "hmq_grantid_secret_crc",
    "project": "proj",
    "scopes": ["query"],
    "label": HOSTILE,
    "expires_at": "2026-02-01T00:00:00.000Z",
    "rate_per_min": 20,
    "per_day": 500,
    "serve_at": "mini",
}
STATUS: dict[str, Any] = {
    "node": {
        "id": "k7q2",
        "name": HOSTILE,
        "fingerprint": "aaaa-bbbb",
        "owner": "ana",
        "version": "0.1.0",
        "boot": "b",
        "uptime_s": 90,
    },
    "mesh": {"id": "mesh", "members": 2, "roles": ["admin", "member"]},
    "listen": [":9847"],
    "api": None,
    "discovery": {"on": False, "reason": "switched off"},
    "links": [{"node": "x", "name": HOSTILE, "kind": "circuit", "via": "mini", "rtt_ms": 3.0, "since": None}],
    "runs": "ask",
    "sandbox": "none",
    "sandbox_reason": HOSTILE,
    "port_mapping": {"address": None, "protocol": None, "reason": HOSTILE},
    "sleep_reason": HOSTILE,
    "agents": {"claude": HOSTILE},
    "warnings": [f"beware {HOSTILE}"],
}
INVITE: dict[str, Any] = {
    "id": "i",
    "link": "hmi_abc",
    "expires_at": "2026-01-02T00:00:00.000Z",
    "code": None,
    "words": None,
    "code_expires_at": None,
    "uses": 1,
    "roles": ["member", "worker"],
    "owner": "ana",
}

OPEN_INVITE: dict[str, Any] = {
    "id": "i",
    "owner": HOSTILE,
    "roles": ["member"],
    "uses": 2,
    "uses_left": 1,
    "expires_at": "2026-01-02T00:00:00.000Z",
    "joined": [HOSTILE],
}

SHARE = {
    "project": "p",
    "person": HOSTILE,
    "person_id": "7f3kaaaa",
    "see": "detail",
    "since": "2027-01-31T08:00:00.000Z",
}
SHARING = [{"node": "k7q2aaaa", "name": HOSTILE, "state": state} for state in ("confirmed", "pending")]
NOTE = {
    **LESSON,
    "id": "les-1",
    "class": "technique",
    "text": HOSTILE,
    "files": [HOSTILE],
    "content": "00",
    "accepted_on": [HOSTILE],
}
PERSON = {"owner": HOSTILE, "trust": "high", "weight": 0.5, "machines": 1, "units": 1, "inflated": 0, "overrides": 0}
LINE = {"id": "a", "kind": "learned", "project": "p", "line": HOSTILE}
LESSON_SHARE = {"lesson": "les-1", "people": [SHARE], "offered": 1, "withheld": ["secret"], "machines": SHARING}
LEARNING: dict[str, Any] = {
    "lesson.status.counts": {"lessons": 1, "states": {"mine": 1}},
    "lesson.add": NOTE,
    "lesson.contents": [NOTE],
    "lesson.accept": [NOTE],
    "lesson.reject": [NOTE],
    "lesson.distill": {"widened": [NOTE], "units": 1, "archived": 0},
    "lesson.share.people": [PERSON],
    "lesson.share.trust": PERSON,
    "lesson.mute": PERSON,
    "rule.test.lessons": {
        "advice": "ask",
        "score": -1.0,
        "because": [{"lesson": "les-1", "owner": HOSTILE, "text": HOSTILE}],
    },
    "lesson.list.prompt": {"text": "", "enabled": True, "project": "p"},
    "lesson.share.add": LESSON_SHARE,
    "lesson.share.remove": LESSON_SHARE,
    "lesson.share.list": {
        "own_machines": [NOTE],
        "people": [{**SHARE, "lessons": [NOTE]}],
        "withheld": [],
        "choices": [],
        "suspended": False,
    },
    "lesson.export": {"content": {"format": "hivemesh-lessons", "lessons": [NOTE]}, "withheld": {}},
    "lesson.import.clear": {"removed": 1},
    "self.events": [],
    "lesson.add.evidence": {"project": "shop", "learned": 0, "lessons": [], "text": "", "findings": []},
    "lesson.export.claude": {
        "files": [{"file": HOSTILE, "added": [{"lesson": "les-1", "form": "deny", "text": HOSTILE}], "removed": []}],
        "skipped": [{"lesson": "les-2", "reason": HOSTILE}],
        "notes": [HOSTILE],
        "plan": "p",
        "written": True,
    },
    "lesson.sync": {
        "withheld": [],
        "machines": [
            {"name": HOSTILE, "state": "refused", "reason": HOSTILE, "offers": [{"name": HOSTILE, "state": "offered"}]}
        ],
    },
    "lesson.sync.undo": {"name": HOSTILE, "diff": HOSTILE, "kept": [HOSTILE], "plan": "p"},
    "rule.list.accepted": [LINE],
    "rule.remove.accepted": [LINE],
    "rule.suggest.starter": {"id": "wait-1"},
    "rule.log": {"project": None},
    "rule.review": {"corrected": True, "ended": [HOSTILE], "source": "rule"},
    "rule.suggest.shown": {},
    "rule.suggest.new": 0,
    "rule.suggest": [
        {"insight": "i", "kind": "friction", "text": HOSTILE, "command": f"hivemesh rule add {HOSTILE}", "new": True}
    ],
    "rule.drill": {
        "passed": True,
        "accepted": False,
        "line": "the model answers",
        "cases": 40,
        "wrong_yes": 0,
        "right_yes": 20,
        "right_yes_min": 10,
        "unanswered": 0,
        "results": [{"took_ms": 5}],
    },
}
MANY: dict[str, Any] = {
    **LEARNING,
    "status": STATUS,
    "fleet": [SESSION, {**SESSION, "status": "needs_you", "waiting_for": "rm -rf x", "session": "2", "age_s": None}],
    "fleet.looked": {},
    "session.turns": [
        {
            "turn": 1,
            "role": "user",
            "at": None,
            "state": "done",
            "parts": [{"kind": "text", "at": None, "text": HOSTILE, "tool": None}],
        }
    ],
    "session.recent": [{"at": "2026-01-01T00:00:00.000Z", "kind": "prompt", "text": HOSTILE}],
    "session.show": {"session": SESSION["session"], "agent": "claude", "state": SESSION, "recent": []},
    "peers": [PEER, {**PEER, "link": None, "rtt_ms": None, "last_seen_s": None, "mine": False}],
    "machine.discover": [{"instance": HOSTILE, "addresses": ["10.0.0.1"], "port": 9847, "known": None}],
    "machine.connect": {"node": "k", "name": HOSTILE},
    "mesh.show": {"id": "mesh", "created_at": "2026-01-01T00:00:00.000Z", "members": [{**PEER, "expires_at": None}]},
    "machine.key.show": {"node": "k7q2", "name": HOSTILE},
    "invite": INVITE,
    "machine.forget": [PEER],
    "invite.list": [OPEN_INVITE],
    "invite.revoke": OPEN_INVITE,
    "tasks": [TASK, {**TASK, "state": "failed", "exit_code": 7, "argv": [], "prompt": HOSTILE}],
    "task": TASK,
    "logs": TASK,
    "wait": TASK,
    "cancel": {**TASK, "state": "cancelled"},
    "task.retry": {**TASK, "state": "offered", "attempt": 2},
    "run": TASK,
    "delegate": TASK,
    "say": TASK,
    "apply": {
        "task": "aaaabbbbcccc",
        "top": "/p",
        "files": [{"change": "M", "path": HOSTILE}],
        "not_deleted": [],
        "undone": False,
    },
    "inbox": [WAITING],
    "inbox.hooks": [{"name": "laptop", "label": "laptop", "hooks": True}],
    "inbox.answer": {"id": "wait-1", "answer": "allow", "line": f"allow owner={HOSTILE}"},
    "lesson.status": {"lessons": 1, "owners": ["ana"]},
    "hive.lessons": [LESSON, {**LESSON, "score": None}],
    "lesson.show": LESSON
    | {"machines": [], "people": [], "examples": [], "warnings": []}
    | {"mass_max": 8, "half_life_ms": 86_400_000},
    "hive.learn": {"observations": 3},
    "lesson.remove": {"lesson": "les-1"},
    "share.add.outsider": GRANT,
    "access.list": [GRANT],
    "share.add": {**SHARE, "machines": SHARING, "their_machines": SHARING, "sessions": 0},
    "share.list": [{**SHARE, "state": "suspended"}],
    "share.remove": {"ended": [SHARE], "machines": SHARING},
    "machine.remove.plan": {
        "node": "a" * 26,
        "name": HOSTILE,
        "owner": "ana",
        "keys": ["k7q2"],
        "tasks": [HOSTILE],
        "lessons": [],
        "issued": [{"node": "b" * 26, "name": HOSTILE, "label": HOSTILE, "kept": True, "first_seen": "t"}],
    },
    "machine.remove": {"name": HOSTILE, "checklist": [HOSTILE]},
    "leave": {"told": 2},
    "share.remove.outsider": {"grant": "grantid", "project": "shop"},
    "config.set": {"key": "runs", "value": "mine", "applied": True},
    "doctor": [{"check": "sandbox", "state": "warn", "found": HOSTILE, "mend": "nothing to do"}],
}
"""A node that has much to tell."""

EMPTY: dict[str, Any] = {
    **MANY,
    **{
        verb: []
        for verb in (
            "fleet",
            "peers",
            "machine.discover",
            "tasks",
            "inbox",
            "hive.lessons",
            "access.list",
            "doctor",
            "invite.list",
            "share.list",
            "lesson.share.people",
            "rule.list.accepted",
            "rule.suggest",
        )
    },
}
"""A node that has nothing to tell."""
