"""Plans for the failover and the failback of a whole link.

A plan follows from the stored state alone, and its steps are requests of the API. So an interrupted command can be repeated,
and each step is authorized and recorded like any other request.
"""
