"""Kept workspaces: trees that stay on the worker, with their build output, from one task to the next.

- A source file is kept only if its inode, size and change time are unchanged, to the nanosecond. Git compares only
  seconds, and a task can fake the time of modification.
- Before the next task, git looks at every file again, because a person or a container may have changed the workspace.
- Python's bytecode cache can miss a second change within a second, so the checkout waits for the next one unless the
  file has grown.
- When a source is deleted, build output of the same name goes too, and built programs are backdated. Otherwise ``make``
  would keep using them.
- The times of sources are relative to the commit of the ignored files, never to the last run, so that a new checkout or
  another worker gets the same order.
- A setup that ran in a reused workspace never enters the setup cache, on which the checks of jobs rely.
- Every ignored file that is no known cache, dependency or build counts as an input. A list of the names that matter
  would miss the next project's settings in silence.
"""
