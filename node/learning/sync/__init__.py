"""Changes to Claude Code's files: exported lessons, and offers between the machines of one person."""
