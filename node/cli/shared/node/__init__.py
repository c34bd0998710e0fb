"""Starting and stopping this machine's node, and changing its settings while it is down."""
