"""HTTP endpoints: the console, the API as JSON, metrics and health checks."""
