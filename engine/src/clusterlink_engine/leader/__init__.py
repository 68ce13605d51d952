"""The engine leader: what runs only in the process that coordinates the others, and access to it."""
