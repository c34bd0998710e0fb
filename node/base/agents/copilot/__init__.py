"""GitHub's Copilot CLI."""

from node.base.agents.record import Agent


class _Copilot(Agent):
    name = "copilot"
    title = "Copilot CLI"
    program = "copilot"
    install = "npm install -g @github/copilot"
    tested = ("1.0.102",)
    marks = ("COPILOT_CLI",)
    folder = ".copilot"
    folder_variable = "COPILOT_HOME"
    secret_files = ("config.json",)
    folder_settings = ("hooks", "hivemesh", "settings.json", "mcp-config.json", "extensions", "installed-plugins")
    settings_paths = (
        *(f"~/.copilot/{name}" for name in folder_settings),
        "**/.github/hooks/*.json",
        "**/.github/copilot/settings*.json",
    )
    settings_commands = ("copilot plugin|mcp install|add",)
    prompt_mention = ""  # Its model gets only the path of a mentioned text file, and a backslash changes nothing.
    instruction_files = ("AGENTS.md", "copilot-instructions.md")
    project_paths = (
        ".github/hooks/",
        ".github/copilot/",
        ".github/extensions/",
        ".github/mcp.json",
        ".github/lsp.json",
    )


AGENT = _Copilot()
