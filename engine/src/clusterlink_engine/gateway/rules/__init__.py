"""Protocol rules of the gateway, one file for each subject. They are generators without I/O; see `gateway.exchange`."""
