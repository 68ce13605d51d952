"""Messages that kafka-python does not provide.

The library generates the classes from the JSON descriptions in this folder.
"""

from kafka.protocol.api_message import ApiMessage


class ConsumerGroupDescribeRequest(ApiMessage, load_json=__name__):  # type: ignore[misc,call-arg] # kafka-python has no type hints
    """Request to describe groups of the new consumer protocol (KIP-848): API key 69, versions 0 and 1."""


class ConsumerGroupDescribeResponse(ApiMessage, load_json=__name__):  # type: ignore[misc,call-arg] # kafka-python has no type hints
    """Response with the members of the groups, and with their current and target assignments."""


class DescribeShareGroupOffsetsRequest(ApiMessage, load_json=__name__):  # type: ignore[misc,call-arg] # kafka-python has no type hints
    """Request for the start offsets of share groups (KIP-932): API key 90, versions 0 and 1."""


class DescribeShareGroupOffsetsResponse(ApiMessage, load_json=__name__):  # type: ignore[misc,call-arg] # kafka-python has no type hints
    """Response with the start offset of each partition, below which all records are processed."""


class AlterShareGroupOffsetsRequest(ApiMessage, load_json=__name__):  # type: ignore[misc,call-arg] # kafka-python has no type hints
    """Request to set the start offsets of a share group without members (KIP-932): API key 91, version 0."""


class AlterShareGroupOffsetsResponse(ApiMessage, load_json=__name__):  # type: ignore[misc,call-arg] # kafka-python has no type hints
    """Response with an error code for the group, and one for each partition."""
