"""Requester side of a task: submit it, follow it, store its output and import its result. Runs in the daemon of the
machine that asks.

``files`` decides which files a task gets. The worker describes what a run inherits from its workspace, and
``run_notes`` compares that here, so the names of unsent files stay at home.
"""
