"""opencode, in its versions 1 and 2."""

from node.base.agents.record import Agent


class _Opencode(Agent):
    name = "opencode"
    title = "opencode"
    program = "opencode"
    install = "npm install -g @opencode/cli"
    tested = ("1.19.6", "2.2.5")
    marks = ("OPENCODE",)
    folder = ".local/share/opencode"
    folder_variable = "XDG_DATA_HOME"
    folder_in_variable = "opencode"
    variable_prefixes = ("OPENCODE",)
    secret_files = ("auth.json", "mcp-auth.json", "opencode.db", "opencode.db-wal")
    settings_paths = (
        "~/.config/opencode",
        "**/.opencode/plugin*",
        "**/opencode.json*",
        "**/opencode/plugins/hivemesh.js",
    )
    settings_commands = ("opencode mcp|plugin add|remove",)
    hookless_commands = ("opencode --pure",)
    instruction_files = ("AGENTS.md",)
    project_paths = (".opencode/", "opencode.json*")


AGENT = _Opencode()
