"""Hand-overs: messages that pass work on, with its tree.

A hand-over has a summary and the parts ``goal``, ``done``, ``tried``, ``next`` and ``files``. The sender's work tree is
a commit in its clone's ref store. For a recipient on another machine, the work becomes a task under that machine's
policy. A new or compacted session is told of the project's latest hand-over, but only the recipient sees a text that an
agent wrote.
"""
