"""Relay on loopback that connects librdkafka to clusters which it cannot reach by itself.

The Python package of librdkafka has no proxy setting and no Kerberos, and trusts only chains that end
at a root CA. The relay makes these connections for it. It replaces the addresses of brokers by its
own, and passes everything else on unchanged. It shares no protocol code with `wire`, so `verify` stays
independent of the code that copies.
"""
