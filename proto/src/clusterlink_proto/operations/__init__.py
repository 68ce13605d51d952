"""The table of operations, from which the engine and all its clients take names, options and roles.

`options` and `table` need no library. `messages` converts to and from the requests of the API.
"""
