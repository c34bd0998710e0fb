"""Cache for files that a setup script installs, such as dependencies: saved after the first run and restored into later
tasks.

An entry lies in ``repos``, separate for each owner. Its name is a hash of everything that decides the content: the
commands, the tree's lock files and manifests, the toolchains, the settings and the system. Each task gets a copy that
it may change. The next copy is made in advance and only moved into place, so a large cache delays a task no longer than
a small one (decisions/0032).

A setup can run any file of its tree, and the hash covers only the well-known ones. So an entry that was made from a
tree that a job's step wrote, or that nobody agreed to, serves only that very commit, and the tasks for which
the same job names that commit (:mod:`node.jobs.steps.setups`).

The files were written by tasks and are untrusted: no path is followed through a link, and nothing in them is run.

An entry is saved before the task's command starts, so that the command's changes do not reach the next task. Without a
sandbox, the absolute paths in scripts and links are rewritten.
"""
