"""Exchange of session records between the owner's machines."""
