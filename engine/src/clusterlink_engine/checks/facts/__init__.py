"""What the rules know: its types, and how it is read."""
