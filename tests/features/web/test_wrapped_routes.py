"""The routes whose operation a higher feature wraps; ``test_web.py`` checks their replies for each kind of id."""

from __future__ import annotations

from node.app import FEATURES

WITHOUT_ROUTE = {
    *(
        "config.set",
        "doctor",
        "machine.remove",
        "hive.learn",
        "lesson.show",
        "lesson.status",
        "share.index.unpublish",
        "run.watch",
    ),
    *("share.list", "terminal.attach", "share.remove", "wait"),
}
ROUTES = {
    "status": ("get", "/api/status"),
    "peers": ("get", "/api/peers"),
    "tasks": ("get", "/api/tasks"),
    "task": ("get", "/api/tasks/{task}"),
    "logs": ("get", "/api/tasks/{task}/output"),
    "diff": ("get", "/api/tasks/{task}/diff"),
    "apply": ("post", "/api/tasks/{task}/apply"),
    "cancel": ("post", "/api/tasks/{task}/cancel"),
    "hive.lessons": ("get", "/api/hive/lessons"),
    "lesson.contents": ("get", "/api/hive/lessons/{lesson}"),
    "lesson.remove": ("post", "/api/hive/lessons/{lesson}/forget"),
}


def test_every_wrapped_operation_is_listed_here():
    assert {name for feature in FEATURES for name in feature.wraps} == WITHOUT_ROUTE | ROUTES.keys()
