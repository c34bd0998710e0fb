"""Decisions about planner and lead, and the approvals of their plans."""
