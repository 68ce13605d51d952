"""One `Planner` for each kind of operation. It gathers the facts of a stage, and returns what its decision makes of them."""
