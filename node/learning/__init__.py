"""The hive at work in the node: observation of sessions, advice at the gate, lessons in prompts, and their review."""
