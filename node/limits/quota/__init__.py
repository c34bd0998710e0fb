"""Quota of the agents' logins: its measurement, its brake, and going on at its reset.

Readings come from the agents' own output, never from a vendor. Codex reports in tasks and sessions. Claude Code reports
in tasks and to HiveMesh's status line, and otherwise only when the quota is used up. Machines that share a login share
its readings, and no task waits for an unknown quota.

The figures of the status line have no time. Use only rises within a period, so a lower figure counts as outdated.
"""
