"""Routes: their commands, the reports of their gateways, and their switchovers."""
