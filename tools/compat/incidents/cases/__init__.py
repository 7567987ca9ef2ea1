"""The incidents, by their kind of cause."""
