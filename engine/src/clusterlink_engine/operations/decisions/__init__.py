"""Pure functions from a request and facts to a plan. A refusal is an error, and has its own message."""
