"""Terminals that HiveMesh owns, with shells or agents in them. It imports ``tasks`` and below.

``host`` runs them in tmux; ``attach``, ``picture`` and ``reach`` lead into them from other machines; ``move`` takes a
session elsewhere, ``checkouts`` knows the git state of their folders, and ``start`` opens them for screens. Start with
``service``.

A terminal is a task without a slot or a time limit. It can give access to the whole account, so it has a right of its
own. Each node has a private tmux server, which survives a stop of the node.

The way of ``hivemesh terminal new mini --attach``:

1. It is offered like a task (``new``), decided by a setting of its own, and started without a slot (``host.host``).
2. tmux starts a process, which gets the executor's files from the node (``host.server``) and runs the program in the
   pane's foreground (``node.tasks.executor.pane``). The node is not in the way of its output.
3. The terminal is published (``records``), joined with its session (``host.sessions``), and becomes a row with actions
   (``rows``).
4. ``attach`` reaches a tmux client on that machine (``attach``); ``screen`` and ``tui`` get captured lines
   (``picture``). All keys pass ``keystroke_guard``.
5. ``move`` follows ``move.state`` on both machines (``move.source``, ``move.target``), and the agent's own folder
   filters the transcript.
"""
