"""Requester side of a task: submit it, follow it, store its output and import its result. Runs in the daemon of the
machine that asks.

A clone has one stored answer (``clone_answer``), from which the pure ``file_rule`` decides which ignored files a task
gets. ``private_files`` judges each file that is in no commit, and ``file_consent`` decides on those of the tree and of
``--with``. The worker describes what a run inherits from its workspace, and ``run_notes`` compares that here, so the
names of unsent files stay at home.
"""
