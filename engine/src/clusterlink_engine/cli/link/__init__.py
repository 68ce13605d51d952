"""Commands `clusterlink link`."""
