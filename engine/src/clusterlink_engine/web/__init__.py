"""HTTP endpoints: the console, the API as JSON, Kafka REST v3, metrics and health checks."""
