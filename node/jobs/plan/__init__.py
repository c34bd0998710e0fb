"""Plans and the other files that people and agents write for a job: their values, grammar and checks."""
