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
    settings_paths = (
        "~/.copilot/hooks",
        "~/.copilot/settings.json",
        "~/.copilot/mcp-config.json",
        "**/.github/hooks/*.json",
    )
    instruction_files = ("AGENTS.md", "copilot-instructions.md")
    project_paths = (
        ".github/hooks/",
        ".github/copilot/",
        ".github/extensions/",
        ".github/mcp.json",
        ".github/lsp.json",
    )


AGENT = _Copilot()
