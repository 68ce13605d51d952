"""The gateway: a process between Kafka clients and the active cluster of a route, which can move them to the other one.

Nothing that mirrors records imports this package. `rules` has the protocol rules, without any I/O.
"""
