"""The two forms in which users read findings. Pure."""
