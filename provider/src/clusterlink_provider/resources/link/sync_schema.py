"""The attributes of `clusterlink_link` for synchronizing settings, offsets, ACLs and new topics."""

from clusterlink_provider.framework import cty
from clusterlink_provider.framework.schema import Attribute, Nesting, Validator
from clusterlink_provider.resources import validators as checks

DEFAULT_INTERVAL_MS = 5000
DEFAULT_OFFSET_INTERVAL_MS = 30_000
# Lower limit of every engine. An engine can be configured with a higher one.
MIN_INTERVAL_MS = 1000

TOPIC_CONFIG_SYNC = {
    "interval_ms": Attribute(
        description="Interval between two runs, in milliseconds; at least 1000. Default 5000. A change is made in place.",
        type=cty.NUMBER,
        optional=True,
        computed=True,
        default=DEFAULT_INTERVAL_MS,
        validators=(checks.at_least(MIN_INTERVAL_MS, " ms"),),
    ),
    "include": Attribute(
        description="Names of the topic settings to copy. Default: the engine's list. A change is made in place; removing the "
        "attribute restores the engine's list.",
        type=cty.set_of(cty.STRING),
        optional=True,
        validators=(checks.not_empty,),
    ),
}

_NAME_FILTER = {
    "name": Attribute(
        description="Name, prefix or regular expression to match; `*` with `LITERAL` matches every name. A change is made "
        "in place.",
        type=cty.STRING,
        required=True,
        validators=(checks.not_blank,),
    ),
    "pattern_type": Attribute(
        description="`LITERAL` (match the whole name), `PREFIXED` (match the beginning) or `REGEX` (match the whole name "
        "with a regular expression in the syntax of RE2). A change is made in place.",
        type=cty.STRING,
        required=True,
        validators=(checks.one_of("LITERAL", "PREFIXED", "REGEX"),),
    ),
    "filter_type": Attribute(
        description="`INCLUDE` or `EXCLUDE`. `EXCLUDE` takes precedence. A change is made in place.",
        type=cty.STRING,
        required=True,
        validators=(checks.one_of("INCLUDE", "EXCLUDE"),),
    ),
}


def _acl_part(description: str, *validators: Validator) -> Attribute:
    return Attribute(
        description=f"{description} A change is made in place.", type=cty.STRING, required=True, validators=validators
    )


_ACL_FILTER = {
    "resource_type": _acl_part(
        "Type of the resource, such as `TOPIC` or `GROUP`; `ANY` matches all.", checks.kafka_name
    ),
    "resource_name": _acl_part("Name of the resource, as in the ACL; an empty string matches all."),
    "pattern_type": _acl_part("Pattern type of the ACL: `LITERAL`, `PREFIXED` or `ANY`.", checks.kafka_name),
    "principal": _acl_part("Principal, such as `User:app`; an empty string matches all."),
    "host": _acl_part("Host of the client, as in the ACL; an empty string matches all."),
    "operation": _acl_part("Operation, such as `READ` or `WRITE`; `ANY` matches all.", checks.kafka_name),
    "permission_type": _acl_part("Permission of the ACL: `ALLOW`, `DENY` or `ANY`.", checks.kafka_name),
}

ACL_SYNC = {
    "enable": Attribute(
        description="Whether to copy ACLs. Not allowed with `topic_prefix`, or with a mirror topic that has another name than "
        "its source. Default false. A change is made in place, and existing copies are kept.",
        type=cty.BOOL,
        optional=True,
        computed=True,
        default=False,
    ),
    "interval_ms": Attribute(
        description="Interval between two runs, in milliseconds; at least 1000. Default 5000. A change is made in place.",
        type=cty.NUMBER,
        optional=True,
        computed=True,
        default=DEFAULT_INTERVAL_MS,
        validators=(checks.at_least(MIN_INTERVAL_MS, " ms"),),
    ),
    "filters": Attribute(
        description="ACLs to copy. An ACL is copied if at least one filter matches it. Required with `enable`. Default: none. "
        "A change is made in place.",
        nested=_ACL_FILTER,
        nesting=Nesting.SET,
        optional=True,
        validators=(checks.not_empty,),
    ),
}

AUTO_CREATE = {
    "enable": Attribute(
        description="Whether to create mirror topics automatically. Default false. A change is made in place, and existing "
        "mirror topics are kept.",
        type=cty.BOOL,
        optional=True,
        computed=True,
        default=False,
    ),
    "filters": Attribute(
        description="Source topics to mirror. Topics whose names begin with `_` are internal: `*` does not match them, and "
        "they cannot be included. Required with `enable`. Default: none. A change is made in place.",
        nested=_NAME_FILTER,
        nesting=Nesting.SET,
        optional=True,
        validators=(checks.not_empty,),
    ),
}

CONSUMER_OFFSET_SYNC = {
    "enable": Attribute(
        description="Whether to copy the offsets of consumer groups. Default false. A change is made in place, and offsets "
        "that were committed are kept.",
        type=cty.BOOL,
        optional=True,
        computed=True,
        default=False,
    ),
    "interval_ms": Attribute(
        description="Interval between two runs, in milliseconds; at least 1000. Default 30000. A change is made in place.",
        type=cty.NUMBER,
        optional=True,
        computed=True,
        default=DEFAULT_OFFSET_INTERVAL_MS,
        validators=(checks.at_least(MIN_INTERVAL_MS, " ms"),),
    ),
    "group_prefix": Attribute(
        description="Whether consumer groups get the `topic_prefix` of the link on the local cluster. Default false. A change "
        "is made in place, and groups with the previous names are kept.",
        type=cty.BOOL,
        optional=True,
        computed=True,
        default=False,
    ),
    "group_filters": Attribute(
        description="Consumer groups to copy. Required with `enable`. Default: none. A change is made in place.",
        nested=_NAME_FILTER,
        nesting=Nesting.SET,
        optional=True,
        validators=(checks.not_empty,),
    ),
}
