"""Jobs: steps that run as tasks, and are checked, reviewed and merged by a deterministic engine."""
