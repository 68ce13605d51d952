"""The Terraform provider of clusterlink: links and mirror topics as code."""

__version__ = "0.6.0"

# Terraform sets this variable when it starts a plugin. The value is public.
COOKIE = ("TF_PLUGIN_MAGIC_COOKIE", "d602bf8f470bc67ca7faa0386276bbdd4330efaf76d1a219cb4d6991ca9872b2")
