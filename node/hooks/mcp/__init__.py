"""The MCP server that each agent session starts; a client of the control socket that uses the standard library only."""
