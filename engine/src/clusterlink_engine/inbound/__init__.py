"""Links whose connections the source opens: `clusterlink connect` there, and a hub in each engine process.

The connector parks some TLS connections at each hub. For a connection to a broker, the hub takes one and sends the
address. The connector dials it, and from then on both only pass bytes on. All messages before that are lines:

    connector: clusterlink/1 LINK CONNECTOR TOKEN
    hub:       PARKED HUB, or ENOUGH HUB, or REFUSED
    hub:       HOST:PORT
    connector: 200, or 403 if the address is not allowed, or 502

A load balancer or the kernel chooses the hub of a new connection. So a connector dials until each hub has enough.
To tell it how many hubs there are, and to see that it runs, a hub sends this on a parked connection, which stays parked:

    hub:       PING HUBS
    connector: PONG
"""

GREETING = "clusterlink/1"
PARKED, ENOUGH, REFUSED = "PARKED", "ENOUGH", "REFUSED"
PING, PONG = "PING", "PONG"
PORT = 7174

PARKED_AT_HUB = 8
"""Connections that a connector parks at each hub."""
