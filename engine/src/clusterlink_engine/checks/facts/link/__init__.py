"""What the link check observes on both clusters of a link."""
