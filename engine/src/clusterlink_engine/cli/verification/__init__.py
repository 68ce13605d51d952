"""Command `clusterlink verify`."""
