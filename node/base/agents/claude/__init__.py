"""Anthropic's Claude Code."""

from node.base.agents.record import Agent

_SETTINGS = ("settings*.json", "hooks", "plugins", "skills/hivemesh", "skills/*/hooks", "skills/*/.claude-plugin")


class _Claude(Agent):
    name = "claude"
    title = "Claude Code"
    program = "claude"
    install = "npm install -g @anthropic-ai/claude-code"
    update = "claude update"
    tested = ("2.1.332", "2.1.361")
    marks = ("CLAUDECODE",)
    folder = ".claude"
    folder_variable = "CLAUDE_CONFIG_DIR"
    login_signs = (".credentials.json", ".claude.json", "projects/-*/*.jsonl")
    project_variable = "CLAUDE_PROJECT_DIR"
    variable_prefixes = ("CLAUDE", "ANTHROPIC_")
    login_variables = (
        "CLAUDE_CODE_(OAUTH_TOKEN|SKIP_[A-Z_]+_AUTH|CLIENT_CERT|CLIENT_KEY|CLIENT_KEY_PASSPHRASE)",
        "CLAUDE_CODE_USE_(BEDROCK|VERTEX|FOUNDRY|MANTLE|GATEWAY|ANTHROPIC_[A-Z_]+)",
    )
    secret_files = (".credentials.json",)
    settings_paths = (
        *(f".claude/{name}" for name in _SETTINGS),
        ".claude.json",
        "/etc/claude-code",
        "/Library/Application Support/ClaudeCode",
    )
    folder_settings = (*_SETTINGS, ".claude.json")
    settings_commands = (
        "claude plugin|plugins disable|uninstall|remove|install|add",
        "claude config set|add|remove",
        "claude mcp add*",
    )
    hookless_commands = ("claude --bare|*disableAllHooks*:*true*",)
    hooks_menus = r"Continue\s+without\s+these\s+settings"
    # It takes an @ after a space or East Asian punctuation. One after = or before a path is only text to it, but the
    # check of mentions would refuse the whole prompt for a quoted `curl -F file=@.env`.
    prompt_mention = r"(?<![!-<>-~])@(?!@?\s)|(?<!\\)@(?=[./~])"
    caches = (".claude/teams", ".claude/tasks")
    instruction_files = ("CLAUDE.md", "CLAUDE.local.md")
    works_in_jobs = True
    project_paths = (".claude/",)


AGENT = _Claude()
