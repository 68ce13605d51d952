"""Data, states and rules of links and mirror topics.

Nothing here uses the network or reads a clock. Only `specs.check_certificates` does I/O: it builds a
TLS context, which loads the certificates of the system and writes a memory file or a temporary file.
"""
