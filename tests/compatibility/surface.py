"""The surface of the product, as one line for each fact that a program can notice. See `freeze`.

A list of what is *required* is one fact, because a new entry breaks programs too.
"""

import argparse
import asyncio
import json
import re
from types import SimpleNamespace
from unittest import mock

import grpc
import pytest
import yaml
from google.protobuf.descriptor_pb2 import FieldDescriptorProto, FileDescriptorProto

import generate
from clusterlink_engine.api.errors import FailedCall
from clusterlink_engine.checks.selection import RULES
from clusterlink_engine.cli.main import make_parser
from clusterlink_engine.cli.verification import command as verify
from clusterlink_engine.gateway.rules.requests import APIS
from clusterlink_engine.gateway.settings import GatewaySettings
from clusterlink_engine.model.properties import ATTRIBUTES, PROPERTIES
from clusterlink_engine.settings import Http, Settings
from clusterlink_engine.verify.comparing import Difference, PartitionReport
from clusterlink_engine.verify.reading import Bounds
from clusterlink_engine.web.rest import app as rest
from clusterlink_engine.web.rest import bodies, mirrors
from clusterlink_engine.web.site import Site
from clusterlink_proto import v1
from clusterlink_provider.framework.schema import NO_DEFAULT
from clusterlink_provider.install import cli as install
from clusterlink_provider.resources.provider import ClusterlinkProvider
from generator import errors
from generator.sources import ROOT
from tests.compatibility import scripts
from tests.compatibility.filled_engine import filled
from tests.support.provider_calls import ProviderCalls


def api():
    """Yield the facts of the descriptor, and the reasons of errors."""
    file = FileDescriptorProto.FromString(v1.DESCRIPTOR.serialized_pb)
    for service in file.service:
        for method in service.method:
            yield f"rpc {file.package}.{service.name}/{method.name} {method.input_type} {method.output_type}"
    for enum in file.enum_type:
        yield from (f"enum {enum.name}.{value.name} = {value.number}" for value in enum.value)
    for message in (one for top in file.message_type for one in (top, *top.nested_type)):
        for field in message.field:
            kind = field.type_name or FieldDescriptorProto.Type.Name(field.type)
            yield f"field {message.name}.{field.name} = {field.number} {FieldDescriptorProto.Label.Name(field.label)} {kind}"
    for reason, code in errors.every_reason():
        yield f"reason {reason} {code}".strip()


def rules():
    """Yield the codes of problems, findings and consequences."""
    yield from (f"code {code}" for rule in RULES for code in rule.codes)


def commands(parser=None):
    parser = parser or make_parser()
    parser.fill()
    actions = [action for action in parser._actions if not isinstance(action, argparse._SubParsersAction)]
    required = [
        action.option_strings[0] if action.option_strings else "ARGUMENT"
        for action in actions
        if (action.required if action.option_strings else action.nargs not in ("?", "*"))
    ]
    yield f"{parser.prog} requires {required}"
    for position, action in enumerate(one for one in actions if not one.option_strings):
        yield f"{parser.prog} takes argument {position + 1}"
        yield from [f"{parser.prog} takes more arguments"] if action.nargs in ("*", "+") else ()
    for action in actions:
        for name in action.option_strings or ["ARGUMENT"]:
            yield f"{parser.prog} {name}{'' if action.nargs == 0 else ' VALUE'}"
            yield from (f"{parser.prog} {name} {choice}" for choice in action.choices or ())
            if action.default not in (None, argparse.SUPPRESS, False, "", []):
                yield f"{parser.prog} {name} defaults to {action.default}"
    for below in parser.commands.values():
        yield from commands(below)


def json_output():
    yield from scripts.json_shapes()
    bounds, named = Bounds(0, 1), SimpleNamespace(name="x", source_topic="x")
    report = PartitionReport(0, bounds, bounds, [(0, 1)], differences=[Difference("x", 0, "x", "x", "x")])
    printed = json.dumps(verify._as_json(named, [named], {"x": [report]}, 0, False, 0.5))
    yield from (f"verify --config: {line}" for line in scripts.shape(json.loads(printed)))


def settings():
    """Yield the settings of the engine, the values of its chart, and the properties of links."""
    schema = Settings.model_json_schema()
    yield from _of_schema("setting ", schema, schema["$defs"])
    chart = ROOT / "engine/deploy/chart"
    yield from (f"helm {line}" for line in scripts.shape(yaml.safe_load((chart / "values.yaml").read_text())))
    yield from (f"link property {name} defaults to {entry.default}" for name, entry in PROPERTIES.items())
    yield from (f"link property {name} is {attribute}" for name, attribute in ATTRIBUTES.items())


def gateway():
    """Yield the settings of a gateway with their ranges, and the requests that it offers to Kafka's clients."""
    schema = GatewaySettings.model_json_schema()
    yield from _of_schema("setting ", schema, schema["$defs"])
    yield from _ranges("setting ", schema)
    for key, offered in APIS.items():
        yield from (f"request {key} version {version}" for version in range(offered.lowest, offered.highest + 1))


def _of_schema(path, schema, definitions):
    if "$ref" in schema:
        yield from _of_schema(path, definitions[schema["$ref"].rpartition("/")[2]], definitions)
    for choice in schema.get("anyOf", ()):
        yield from _of_schema(path, choice, definitions)
    if "items" in schema:
        yield from _of_schema(f"{path}[]", schema["items"], definitions)
    if "properties" in schema:
        yield f"{path} requires {sorted(schema.get('required', ()))}"
        for name, entry in schema["properties"].items():
            yield from _of_schema(f"{path}.{name}", entry, definitions)
    yield from (f"{path} may be {value}" for value in schema.get("enum", ()))
    for key in ("type", "default"):
        if key in schema and not isinstance(schema[key], dict):
            yield f"{path} has the {key} {json.dumps(schema[key])}"


def metrics():
    for family in (*asyncio.run(generate._families()), *generate._gateway_families()):
        yield f"{family.name} {family.type} {','.join(family._labelnames)}".strip()
    alerts = (ROOT / "engine/deploy/chart/files/alerts.yaml").read_text()
    yield from (f"alert {name}" for name in re.findall(r"alert: (\w+)", alerts))


def routes():
    return asyncio.run(_routes())


def _site(refusals, values=None):
    """Return the HTTP server of an engine that responds with the last of `refusals`, or else with a filled message."""

    async def execute(service, method, _request):
        kind = v1.DESCRIPTOR.services_by_name[service].methods_by_name[method].output_type
        return refusals.pop() if refusals else filled(kind, values)

    loaded = Settings.model_validate(
        {"local_cluster": {"bootstrap_servers": ["b:1"]}, "api": {"max_calls_per_second": 999}}
    )
    return Site(loaded, execute, lambda: asyncio.sleep(0, ""), lambda: asyncio.sleep(0, True), lambda *_: None).app


async def _routes():
    refusals = []
    app = _site(refusals)
    facts = [
        f"GET {path}: {(await _request(app, 'GET', path))[0]}" for path in ("/", "/metrics", "/healthz", "/readyz")
    ]
    for service in v1.DESCRIPTOR.services_by_name.values():
        for method in service.methods:
            head, body = await _request(app, "POST", f"/api/{service.name}/{method.name}")
            facts.append(f"POST /api/{service.name}/{method.name}: {head}")
            if method.name.startswith("Get"):  # All messages are converted by the same rules.
                facts += (f"{service.name}/{method.name}: {line}" for line in scripts.shape(json.loads(body)))
    for code in grpc.StatusCode:
        refusals.append(FailedCall(code, "Refused.", ()))
        head, body = await _request(app, "POST", "/api/LinkService/GetLink")
        facts += (f"{code.name}: {line}" for line in (head, *scripts.shape(json.loads(body))))
    return facts


# Body of each route of REST v3 that needs one, by its method and a part of its path. The first match applies.
_REST_BODIES = {
    ("POST", "/mirrors:"): {"mirror_topic_names": ["x"]},
    ("POST", "/mirrors"): {"source_topic_name": "x"},
    ("POST", "/links"): {"configs": [{"name": "bootstrap.servers", "value": "b:1"}]},
    ("PUT", ":alter"): {"data": [{"name": "acl.sync.ms", "value": "5000"}]},
    ("PUT", "/configs"): {"value": "5000"},
}
_REST_QUERY = (
    b"link_name=x&include_tasks=true&include_state_transition_errors=true&include_partition_level_truncation_data=true"
)


def rest_v3():
    """Yield the routes of Kafka REST v3 with the shapes of their requests, responses and errors."""
    for kind in (bodies.NewLink, bodies.NewMirror, bodies.Selection, bodies.ConfigValue, bodies.Alterations):
        schema = kind.model_json_schema()
        yield from _of_schema(f"body {kind.__name__}", schema, schema.get("$defs"))
        yield from _ranges(f"body {kind.__name__} ", schema)
    with mock.patch.object(mirrors, "_check_deletion"):  # It would refuse the filled link as invalid.
        yield from asyncio.run(_rest_v3())


async def _rest_v3():
    refusals, facts = [], []
    app = _site(refusals, {"Link.link_id": "0" * 32})

    async def call(name, method, path):
        body = next((body for (verb, part), body in _REST_BODIES.items() if verb == method and part in path), {})
        path = path.format(cluster="x", link="x", topic="x", name="acl.sync.ms")
        head, response = await _request(app, method, f"/kafka/v3{path}", body, _REST_QUERY)
        document = json.loads(response or "{}")
        facts.extend(f"{name}: {line}" for line in (head, *scripts.shape(document)))
        facts.extend(f"{name}: {key} is {document[key]}" for key in ("kind", "error_code") if key in document)

    for route in rest.routes(Http()):
        await call(route, *route.split())
    for code in grpc.StatusCode:
        refusals.append(FailedCall(code, "Refused.", ()))
        await call(code.name, "GET", "/clusters")
    return facts


async def _request(app, method, path, body=None, query=b""):
    """Return status and media type of a response, and its body."""
    sent = []
    pending = [{"type": "http.request", "body": json.dumps(body or {}).encode()}]

    async def receive():
        return pending.pop() if pending else await asyncio.Future()

    async def send(message):
        sent.append(message)

    headers = [(b"host", b"127.0.0.1"), (b"content-type", b"application/json")]
    scope = {
        "type": "http",
        "method": method,
        "path": path,
        "headers": headers,
        "query_string": query,
        "state": {"names": ()},
    }
    await app({**scope, "client": ("127.0.0.1", 1), "scheme": "http", "server": ("127.0.0.1", 80)}, receive, send)
    kind = dict(sent[0]["headers"]).get(b"content-type", b"empty").decode().partition(";")[0]
    return f"{sent[0]['status']} {kind}", b"".join(message.get("body", b"") for message in sent)


def provider():
    calls = ProviderCalls(ClusterlinkProvider({}))
    schemas = calls.call("GetProviderSchema")
    yield from _of_attributes("provider", schemas.provider.block.attributes)
    for kind in ("resource", "data_source", "list_resource", "action"):
        for name, schema in getattr(schemas, f"{kind}_schemas").items():
            yield from _of_attributes(f"{kind} {name}", getattr(schema, "schema", schema).block.attributes)
    for name, identity in calls.call("GetResourceIdentitySchemas").identity_schemas.items():
        yield f"identity {name} requires {[one.name for one in identity.identity_attributes if one.required_for_import]}"
        yield from (f"identity {name}.{one.name}" for one in identity.identity_attributes)


def _of_attributes(path, attributes):
    required = sorted(one.name for one in attributes if one.required)
    yield f"{path} requires {required}"
    for one in attributes:
        at = f"{path}.{one.name}"
        yield f"{at} is {one.type.decode() or f'nested {one.nested_type.nesting}'}"
        yield from [f"{at} can be set"] if one.required or one.optional else ()
        yield from (f"{at} is {flag}" for flag in ("computed", "write_only") if getattr(one, flag))
        # Terraform refuses an output that begins to show a sensitive value, and would print one that was hidden.
        yield f"{at} is {'sensitive' if one.sensitive else 'not sensitive'}"
        if not one.type:
            yield from _of_attributes(at, one.nested_type.attributes)


def provider_rules():
    """Yield what a plan does with an attribute that is left out or changed."""
    provider = ClusterlinkProvider({})
    for kind in ("resources", "data_sources", "actions"):
        for name, one in getattr(provider, kind).items():
            yield from _of_rules(f"{kind} {name}", one.schema.attributes)


def _of_rules(path, attributes):
    for name, one in attributes.items():
        yield from [] if one.default is NO_DEFAULT else [f"{path}.{name} defaults to {one.default!r}"]
        yield from [] if one.replace else [f"{path}.{name} forces no replacement"]
        yield from _of_rules(f"{path}.{name}", one.nested or {})


def provider_commands():
    stop = mock.patch.object(argparse.ArgumentParser, "parse_args", autospec=True, side_effect=SystemExit)
    with stop as parse, pytest.raises(SystemExit):
        install.run([])
    (below,) = (action for action in parse.call_args.args[0]._actions if isinstance(action, argparse._SubParsersAction))
    for parser in below.choices.values():
        yield f"{parser.prog} requires {[action.dest for action in parser._actions if action.required]}"
        yield from (f"{parser.prog} {name}" for action in parser._actions for name in action.option_strings)


def environment():
    """Yield the environment variables that each program names. Those of settings follow from their paths."""
    for program in ("engine", "provider"):
        for file in (ROOT / program / "src").rglob("*.py"):
            yield from (f"{program} reads {name}" for name in re.findall(r'"(CLUSTERLINK_\w*)"', file.read_text()))


def _ranges(prefix, schema):
    for group, entry in {"": schema, **schema.get("$defs", {})}.items():
        for name, field in entry.get("properties", {}).items():
            for key, value in (item for choice in (field, *field.get("anyOf", ())) for item in choice.items()):
                if key in _BOUNDS:
                    yield f"{prefix}{group}.{name} {key} {_BOUNDS[key]} {value}"


def limits():
    """Yield the ranges of accepted values. They may become wider."""
    yield from _ranges("setting ", Settings.model_json_schema())
    for name, entry in PROPERTIES.items():
        if isinstance(entry.default, int):
            yield from (
                f"link property {name} {DOWN_TO} {entry.minimum}",
                f"link property {name} {UP_TO} {entry.maximum}",
            )


UP_TO, DOWN_TO = "can be up to", "can be down to"
_BOUNDS = {
    **dict.fromkeys(("maximum", "exclusiveMaximum", "maxLength", "maxItems"), UP_TO),
    **dict.fromkeys(("minimum", "exclusiveMinimum", "minLength", "minItems"), DOWN_TO),
}

PARTS = {
    "api": api,
    "rules": rules,
    "commands": commands,
    "exit-codes": scripts.exit_codes,
    "json": json_output,
    "settings": settings,
    "metrics": metrics,
    "routes": routes,
    "provider": provider,
    "provider-rules": provider_rules,
    "provider-commands": provider_commands,
    "environment": environment,
    "limits": limits,
    "gateway": gateway,
    "rest-v3": rest_v3,
}
