"""What the estimate of a copy needs to know of the source."""
