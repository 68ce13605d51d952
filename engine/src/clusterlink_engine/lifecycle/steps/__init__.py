"""Steps that bring a mirror topic from its stored phase to the next one. The reconciler runs them."""
