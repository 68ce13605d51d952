"""Kafka REST v3: Confluent's routes for links and mirror topics, as a translation onto the API.

`app` has the table of routes. Their functions are in `links` and `mirrors`, and reach the engine only
through `call`. The other modules are pure.
"""
