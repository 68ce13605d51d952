"""Print offset, key and value of each record that kafka-python returns, up to an end offset.

Arguments: bootstrap server, topic with one partition, group, end offset.
"""
# ruff: noqa: T201 - the records are its output

import sys

import six

if __name__ == "__main__":
    # From Python 3.12 on, kafka-python 2.0.2 cannot import this module of its own copy of six.
    sys.modules["kafka.vendor.six.moves"] = six.moves
    from kafka import KafkaConsumer

    bootstrap, topic, group, end = sys.argv[1:]
    consumer = KafkaConsumer(
        topic, bootstrap_servers=bootstrap, group_id=group, auto_offset_reset="earliest", enable_auto_commit=False
    )
    for message in consumer:
        print(message.offset, (message.key or b"").hex(), (message.value or b"").hex(), sep=",")
        if message.offset >= int(end) - 1:
            break
    consumer.close()
