"""Commands and agents that run on another machine. It imports ``inbox`` and below.

``requester`` and ``apply`` run on the machine that sends a task; ``worker``, ``agent`` and ``launcher`` on the one that
runs it. ``executor`` is a process for each task, which survives a restart of the node. Start with
``state/state_machine``.
"""
