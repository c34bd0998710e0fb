"""Model Context Protocol (MCP) for the index of one project: a pure core, and its transports stdio and HTTP."""
