"""Claude Code's files."""
