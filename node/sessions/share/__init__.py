"""Projects that are shared with other people, and questions to the indexes of other machines."""
