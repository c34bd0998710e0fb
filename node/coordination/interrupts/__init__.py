"""Interrupts: mail that stops or pauses a session.

The effect is stored on disk, so a session stays paused while the node is down. Each sender has a pause of its own, and
the session continues when all have ended. A person can end all that mail has set; no interrupt ends a rule's pause.

A machine without the right ``sessions`` can pause a session, but its text is not shown to the agent.
"""
