"""Links whose connections the source opens: `clusterlink connect` there, and a hub in each engine process.

The connector parks some TLS connections at each hub. For a connection to a broker, the hub takes one and sends the
address. The connector dials it, and from then on both only pass bytes on. All messages before that are lines:

    connector: clusterlink/1 LINK CONNECTOR TOKEN
    hub:       PARKED HUB, or ENOUGH HUB, or REFUSED
    hub:       HOST:PORT
    connector: 200, or 403 if the address is not allowed, or 502

A load balancer or the kernel chooses the hub of a new connection. So a connector dials until each hub has enough.
"""

GREETING = "clusterlink/1"
PARKED, ENOUGH, REFUSED = "PARKED", "ENOUGH", "REFUSED"
PORT = 7174
