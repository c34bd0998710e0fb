"""The inbox: everything that waits for a person, listed on all machines of the owner and answered from there.

It imports ``sessions`` and below. Start with ``service``, which opens it, and ``inbox``, which lists the requests of
all machines and hands each answer to the source that asked. Two sources live in ``sources``: the prompts of sessions
and the node's own questions; ``items`` builds and holds their items. ``node.tasks`` adds the other two. ``notices``
sends notifications.

A prompt outlasts a restart of the node, because its hook connects again (``node.hooks.reconnect``). A call that was
denied until a person allows it has no waiting hook, and is kept in a file (``node.hooks.kept_requests``).
"""
