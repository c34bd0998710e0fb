"""Learning from this machine's sessions and tasks.

A call counts as failed also if its change broke the next run of tests, and as undone if its session reverted it.
Reverts in an editor or another session are not seen. Only a person's words count as corrections, and not those of
scripts or other agents. In Codex, an answer by another program's hook is mistaken for the user's.
"""
