"""Records that are set aside in a topic of the engine, because they must give up their offsets."""
