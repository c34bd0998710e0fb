"""Plugin folders through which Claude Code and Codex find the hooks and slash commands."""
