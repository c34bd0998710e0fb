"""``self completion``: prints a completion script for a shell, and the suggestions that the script requests at each
Tab.
"""

from __future__ import annotations

import argparse

from node.cli.console import Console

BASH = """\
_hivemesh() {
    local IFS=$'\\n' found
    if found=$(hivemesh self completion bash -- "${COMP_WORDS[@]:0:COMP_CWORD+1}" 2>/dev/null); then
        COMPREPLY=($found)
    else
        compopt -o default 2>/dev/null || COMPREPLY=($(compgen -f -- "${COMP_WORDS[COMP_CWORD]}"))
    fi
}
complete -F _hivemesh hivemesh
"""
ZSH = """\
#compdef hivemesh
_hivemesh() {
    local found
    local -a lines
    found=$(hivemesh self completion zsh -- "${(@)words[1,CURRENT]}" 2>/dev/null) || { _files; return }
    [[ -n $found ]] && lines=("${(@f)found}") && _describe -V hivemesh lines
}
if [[ $funcstack[1] == _hivemesh ]]; then _hivemesh "$@"; else compdef _hivemesh hivemesh; fi
"""
FISH = """\
function __hivemesh
    set -l typed (commandline -ct)
    test -n "$typed"; or set typed ""
    set -l found (hivemesh self completion fish -- (commandline -opc) $typed 2>/dev/null)
    and printf '%s\\n' $found
    or __fish_complete_path $typed
end
complete -c hivemesh -f -k -a '(__hivemesh)'
"""
TCSH = """\
complete hivemesh 'p/*/`hivemesh self completion tcsh -- "$COMMAND_LINE"`/'
"""
SCRIPTS = {"bash": BASH, "zsh": ZSH, "fish": FISH, "tcsh": TCSH}
"""Scripts by shell. Each calls this command with ``-- WORDS``; exit code 1 means that file names are expected."""


def register(parser: argparse.ArgumentParser) -> None:
    """Declare the arguments of ``completion``."""
    parser.add_argument("shell", choices=tuple(SCRIPTS))
    parser.add_argument("words", nargs="*", help=argparse.SUPPRESS)
    parser.set_defaults(act=_completion)


def _completion(arguments: argparse.Namespace, console: Console) -> int:
    if arguments.tail is not None:
        return _suggest(arguments.shell, arguments.tail, console)
    script = SCRIPTS[arguments.shell]
    return console.show_line({"shell": arguments.shell, "script": script}, script.rstrip())


def _suggest(shell: str, words: list[str], console: Console) -> int:
    """Print the suggestions for a command line, one a line."""
    from node.cli.commands.self.suggestions import suggest

    if shell == "tcsh":
        words = words[0].split(" ") if words else []
    found = suggest(words, console.environ)
    for value, about in found or ():
        if shell == "zsh":
            value = value.replace(":", "\\:")
        separator = {"zsh": ":", "fish": "\t"}.get(shell)
        console.line(f"{value}{separator}{about}" if separator and about else value)
    return 1 if found is None else 0
