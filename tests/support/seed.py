"""Seed of the long random tests. The nightly workflow sets another one for each run, so that they find new cases."""

import os

SEED = int(os.environ.get("CLUSTERLINK_TEST_SEED", "1"))
