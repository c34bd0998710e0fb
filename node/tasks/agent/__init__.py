"""Agent support for tasks: program, credentials, home, conversation and budget. Runs in the worker's daemon.

The prompt goes to standard input, so it is in no list of processes and cannot be read as an option. A login takes
precedence over an API key, unless a model server of one's own is configured, to which no login may be sent. A follow-up
is a new task, because a rerun would replace the earlier result.

Codex trusts only HiveMesh's hook, by its hash, and silently skips a hook whose hash it computes differently. So an
untested version is asked before each task whether it trusts that hook.
"""
