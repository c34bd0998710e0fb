"""Lessons in the prompts of sessions and delegated agents."""
