"""Commands `clusterlink link group`: show the consumer groups whose offsets a link copies."""

import argparse
from typing import Any

import grpc

from clusterlink_engine.base.printable import counted, duration
from clusterlink_engine.cli.shared.common import ask, verb
from clusterlink_engine.cli.shared.output import is_for_scripts, number, show
from clusterlink_proto import v1


def add(group: Any) -> None:
    """Add the commands."""
    parser = verb(group, "list", "list the consumer groups of a link, with the offsets that were copied", _list)
    parser.add_argument("name", metavar="LINK")
    parser.add_argument("--topic", default="", metavar="MIRROR_TOPIC", help="only groups with offsets on this topic")


def _list(channel: grpc.Channel, options: argparse.Namespace) -> int:
    request = v1.ListConsumerGroupsRequest(link=options.name, mirror_topic=options.topic)
    response: v1.ListConsumerGroupsResponse = ask(channel, request)
    rows = [
        (
            group.name,
            offset.mirror_topic,
            str(offset.partition),
            str(offset.committed_offset),
            number(offset.lag),
            _age(group),
        )
        for group in response.groups
        for offset in group.offsets
    ]
    show(options, response, ("GROUP", "MIRROR TOPIC", "PARTITION", "OFFSET", "LAG", "AGE"), rows)
    others = response.group_count - len(response.groups)
    if others and not is_for_scripts(options):
        print(f"{counted(others, 'more group')}; name a topic with --topic to see its groups.")
    return 0


def _age(group: v1.ConsumerGroup) -> str:
    age = duration(group.offsets_age_ms / 1000) if group.offsets_age_ms >= 0 else "unknown"
    return f"{age}, may skip records" if group.may_skip_records else age
