"""Google's Gemini CLI."""

from node.base.agents.record import Agent


class _Gemini(Agent):
    name = "gemini"
    title = "Gemini CLI"
    program = "gemini"
    install = "npm install -g @google/gemini-cli"
    tested = ("0.72.0",)
    since = "0.1.0"
    marks = ("GEMINI_CLI",)
    folder = ".gemini"
    folder_variable = "GEMINI_CLI_HOME"
    folder_in_variable = ".gemini"
    instruction_files = ("GEMINI.md",)
    project_paths = (".gemini/",)


AGENT = _Gemini()
