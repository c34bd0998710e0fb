"""Anthropic's Claude Code."""

from node.base.agents.record import Agent


class _Claude(Agent):
    name = "claude"
    title = "Claude Code"
    program = "claude"
    install = "npm install -g @anthropic-ai/claude-code"
    update = "claude update"
    tested = ("2.1.332", "2.1.357")
    since = "0.1.0"
    marks = ("CLAUDECODE",)
    folder = ".claude"
    folder_variable = "CLAUDE_CONFIG_DIR"
    login_signs = (".credentials.json", ".claude.json", "projects/-*/*.jsonl")
    instruction_files = ("CLAUDE.md", "CLAUDE.local.md")
    works_in_jobs = True
    project_paths = (".claude/",)


AGENT = _Claude()
