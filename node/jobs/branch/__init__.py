"""The branch of a job: git objects and one ref in the user's repository."""
