"""Script that agents start as their MCP server: ``python -I -S start.py HOME``."""

import sys

if __name__ == "__main__":
    sys.path.append(__file__.rsplit("/", 3)[0])
    from node.base.home.paths import control_address, find_home
    from node.hooks.gate.compiled import read_compiled
    from node.hooks.mcp.server import Server, ask_machines
    from node.hooks.mcp.tools import instructions_with

    home = find_home(sys.argv[1], {})
    Server(
        lambda: control_address(home),
        instructions_with(ask_machines(control_address(home))),
        is_off=lambda: "tools_off" in (read_compiled(home.gate_dir) or {}).get("hook", ()),
    ).run()
