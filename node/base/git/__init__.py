"""Git commands that never run programs named by a repository: no hooks, no filters, no configured commands."""
