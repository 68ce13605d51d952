"""Status of links and mirror topics: states, lags, their samples, and events. Nothing here changes the state."""
