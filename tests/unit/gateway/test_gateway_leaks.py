"""No offered response shows a leader epoch, a real address or a real id. The schemas are those of kio.

Each response has all its fields, also the tagged ones, with telltale values in those that a client must not see. So a
newly offered request or version fails here until it has a rule.
"""

import dataclasses
import datetime
import io
import re
import struct
import typing
from uuid import UUID

import pytest
from kio.index import load_request_schema, load_response_schema
from kio.schema.errors import ErrorCode
from kio.schema.index import api_key_map, schema_name_map
from kio.serial import entity_reader, entity_writer

from clusterlink_engine.gateway.clients import Client
from clusterlink_engine.gateway.exchange import Reply, Request
from clusterlink_engine.gateway.rules.requests import APIS, NOT_OFFERED, exchange_of
from tests.support.gateway import ACTIVE, SHOWN, batch, route_with

_EPOCH, _PORT, _PRODUCER_ID, _CLUSTER_ID = 0x01020304, 0x7654, 0x0506070809, "second"
_TELLTALES = {
    "leader epoch": struct.pack(">i", _EPOCH),
    "host": b"real-host",
    "port": struct.pack(">H", _PORT),
    "cluster id": _CLUSTER_ID.encode(),
    "topic id": ACTIVE.bytes,
    "producer id": struct.pack(">q", _PRODUCER_ID),
}
_BY_NAME = {
    r"(?!(producer|member|group|assignment)_epoch).*epoch": _EPOCH,
    r".*(host|address|endpoint)": "real-host",
    r"(.*_)?port": _PORT,
    r"cluster_id": _CLUSTER_ID,
    r".*producer_id": _PRODUCER_ID,
}
_BY_TYPE = {
    "string": "t",
    "bytes": b"t",
    "records": batch(-1, leader_epoch=_EPOCH),
    "uuid": ACTIVE,
    "bool": False,
    "float64": 1.0,
    "error_code": ErrorCode.none,
    "timedelta_i32": datetime.timedelta(seconds=1),
    "timedelta_i64": datetime.timedelta(seconds=1),
    "datetime_i64": datetime.datetime.fromtimestamp(1, datetime.UTC),
}

# Fields with such a name that pass. The hosts are those of clients. Aborted transactions must match the fetched batches.
_PASSING = {
    "DescribedGroupMember.client_host",
    "Member.client_host",
    "AclDescription.host",
    "DeleteAclsMatchingAcl.host",
    "AbortedTransaction.producer_id",
}

# Requests that only brokers and controllers send.
_INTERNAL = {52, 53, 54, 56, 58, 59, 62, 63, 67, 70, 73, 82, 83, 84, 85, 86, 87}


def _versions(key):
    """Return the offered versions, without the oldest ones, which Kafka 4 has removed."""
    known = schema_name_map[api_key_map[key]]
    assert APIS[key].highest in known
    return [version for version in known if APIS[key].lowest <= version <= APIS[key].highest]


def _filled(kind, *, is_response):
    def value(field, hint):
        inner = next(iter(typing.get_args(hint)), None)
        if typing.get_origin(hint) is tuple:
            return (value(field, inner),) * 2
        if inner is not None:
            return value(field, inner)
        if dataclasses.is_dataclass(hint):
            return _filled(hint, is_response=is_response)
        if hint is UUID and not is_response:
            return SHOWN
        if is_response and f"{kind.__name__}.{field.name}" not in _PASSING:
            for pattern, telltale in _BY_NAME.items():
                if re.fullmatch(pattern, field.name):
                    return telltale
        return _BY_TYPE.get(field.metadata["kafka_type"], 1)

    hints = typing.get_type_hints(kind)
    return kind(**{field.name: value(field, hints[field.name]) for field in dataclasses.fields(kind)})


def _frame(head, kind, *, is_response):
    body = io.BytesIO()
    entity_writer(kind)(body, _filled(kind, is_response=is_response))
    content = head + b"\0" * kind.__header_schema__.__flexible__ + body.getvalue()
    return len(content).to_bytes(4) + content


def _passed(key, version, chunk_size):
    """Return the request that the broker gets, its response, and the response that the client gets."""
    asked = _frame(struct.pack(">hhih", key, version, 7, -1), load_request_schema(key, version), is_response=False)
    real = _frame(struct.pack(">i", 7), load_response_schema(key, version), is_response=True)
    exchange = exchange_of(Request(bytearray(asked), 100), route_with(), Client(""))
    step = next(exchange)
    chunks = [real[at : at + chunk_size] for at in range(0, len(real), chunk_size)]
    rewritten = b"".join(map(step.rewrite or bytes, chunks))
    with pytest.raises(StopIteration) as end:
        exchange.send(rewritten if step.reply is Reply.READ else b"")
    return bytes(step.frame), real, bytes(end.value.value or rewritten)


@pytest.mark.parametrize("key", APIS, ids=api_key_map.get)
def test_no_response_shows_what_differs_between_the_clusters(key):
    for version in _versions(key):
        sent, _, shown = _passed(key, version, 1 << 20)
        assert [name for name, telltale in _TELLTALES.items() if telltale in shown] == [], version
        assert SHOWN.bytes not in sent, version
        assert _passed(key, version, 1)[2] == shown, version
        kind = load_response_schema(key, version)
        body = shown[8 + kind.__header_schema__.__flexible__ :]
        assert entity_reader(kind)(body, 0)[1] == len(body), version


def test_the_responses_of_the_broker_have_each_telltale():
    responses = b"".join(_passed(key, APIS[key].highest, 1 << 20)[1] for key in APIS)
    assert [name for name, telltale in _TELLTALES.items() if telltale not in responses] == []


def test_each_request_of_clients_is_offered_or_has_a_reason():
    left_out = [key for keys in NOT_OFFERED for key in keys]
    assert sorted([*APIS, *left_out]) == sorted(api_key_map.keys() - _INTERNAL)
