"""Lessons in the prompts of sessions and delegated agents.

The lessons form one block, escaped so that no text can close it. What the user typed, edited or said is presented as
standing instructions, and all else as notes with their source. The hook reads them from ``gate/lessons.json``, so they
arrive while the node is down. A command that changes a lesson answers only after that file is rewritten.

A session gets the block at its start, after ``/clear`` and after a compaction; an open one gets once what is new. A
lesson that stands in the agent's own instruction file is left out. For a task, the worker chooses the lessons if it may
read them, and else the sender. Another person's task gets none.
"""
