"""Google's Gemini CLI."""

from node.base.agents.record import Agent


class _Gemini(Agent):
    name = "gemini"
    title = "Gemini CLI"
    program = "gemini"
    install = "npm install -g @google/gemini-cli"
    tested = ("0.72.0",)
    marks = ("GEMINI_CLI",)
    folder = ".gemini"
    folder_variable = "GEMINI_CLI_HOME"
    folder_in_variable = ".gemini"
    variable_prefixes = ("GEMINI_",)
    secret_files = ("oauth_creds.json", "mcp-oauth-tokens.json", ".env")
    settings_paths = (".gemini/settings.json", "~/.gemini/extensions", "~/.gemini/policies", "/etc/gemini-cli")
    folder_settings = ("settings.json", "extensions", "policies")
    settings_commands = ("gemini extensions|extension disable|uninstall|install|link", "gemini mcp add")
    hookless_commands = ("gemini -e|--extensions|--acp",)
    instruction_files = ("GEMINI.md",)
    project_paths = (".gemini/",)


AGENT = _Gemini()
