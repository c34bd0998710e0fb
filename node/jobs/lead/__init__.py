"""Decisions about planner and lead, and the approvals of their plans.

The lead gets the job's state as a file in every turn. It needs no earlier conversation, so a new agent can take over
when its machine is lost or its context is full.
"""
