"""Configurations as Kafka's clients and Cluster Linking write them, and what they mean here.

Only `text`, `java_properties.read` and `files` open files or read variables. So a server may give the text of a caller to
the other modules.
"""
