"""Status of links and mirror topics: states, lags, their history, and events. Nothing here changes the state."""
