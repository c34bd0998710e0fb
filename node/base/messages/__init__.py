"""Messages between nodes about tasks (tags 64 to 127)."""
