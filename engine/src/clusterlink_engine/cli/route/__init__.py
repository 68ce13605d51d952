"""Commands `clusterlink route`, `switchover` and `gateway`."""
