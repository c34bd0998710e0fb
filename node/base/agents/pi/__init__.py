"""The coding agent pi."""

from node.base.agents.record import Agent


class _Pi(Agent):
    name = title = program = "pi"
    install = "npm install -g @earendil-works/pi-coding-agent"
    tested = ("0.74.2", "1.12.0")
    marks = ("PI_CODING_AGENT",)
    folder = ".pi/agent"
    folder_variable = "PI_CODING_AGENT_DIR"
    secret_files = ("auth.json", "mcp-auth.json")
    # A key in models.json can be a command, mcp.json starts commands, and bin is on the PATH of every command.
    folder_settings = ("settings.json", "models.json", "mcp.json", "extensions", "git", "bin", "hivemesh")
    settings_paths = (
        *(f"~/.pi/agent/{name}" for name in folder_settings),
        *(f"**/.pi/{name}" for name in ("settings.json", "mcp.json", "extensions", "git", "npm")),
    )
    settings_commands = ("pi install|remove|uninstall|config", "pi mcp add")
    hookless_commands = ("pi --no-extensions", "pi -ne")
    prompt_command = "[!/]"
    prompt_mention = ""  # Only an argument that begins with @ is a file, and its terminal puts a space first.
    instruction_files = ("AGENTS.md", "AGENTS.override.md", "CLAUDE.md")
    project_paths = (".pi/",)


AGENT = _Pi()
