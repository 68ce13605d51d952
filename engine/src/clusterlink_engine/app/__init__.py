"""Composition root: `process` builds and runs an engine process, `follower` follows the leader, `metrics` describes it."""
