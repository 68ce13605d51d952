"""Operations that the engine carries out while clients watch: failover, failback, promote, reverse and restore.

A planner derives the next steps from the stored links, mirror topics and routes, and from what the user has confirmed.
`runner` takes them. So any engine leader can go on at any time. Nothing here knows the messages of the API.
"""
