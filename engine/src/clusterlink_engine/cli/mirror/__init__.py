"""Commands `clusterlink mirror`."""
