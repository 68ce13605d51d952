"""Seed and size of the long random tests. The nightly workflow plays more cases, and other ones in each run."""

import os

SEED = int(os.environ.get("CLUSTERLINK_TEST_SEED", "1"))
EFFORT = int(os.environ.get("CLUSTERLINK_TEST_EFFORT", "1"))
"""Factor of the number of cases and rounds. It also selects tests by the `effort` of their marker, and switches `forks` off."""
