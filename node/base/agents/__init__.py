"""Claude Code and Codex: their transcripts, output, command lines, credentials and prices."""
