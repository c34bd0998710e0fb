"""Decisions about steps: schedule, checks, retries and the merge queue.

Each result is merged onto the steps before it, and checked again if the merged files differ from the tested ones. The
step's own agent fixes a merge that fails, and gets one chance to resolve a conflict.

With an ``affected`` command, a merge runs only the tests for its files. The full check runs after a quiet time, and
before the job finishes. If it fails, the job bisects its merges, and adds a step ``fix-NAME`` for the faulty one.

If a setup fails or a program is missing, the job repeats the check to learn whose fault that is: with a fresh setup,
then on another machine, then on the commit from which the step started.

After a red start, a check passes only if its list of failures is part of the start's list. It still exits with 1, so
the cache of passed checks never gets it. Without such a list, a coarse signature of the output decides whether to ask,
but never whether to merge.

A step whose worker stays unreachable runs elsewhere, and a late result from the first worker is ignored.
"""
