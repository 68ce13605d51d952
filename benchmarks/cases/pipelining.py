"""A producer with several requests in flight and a broker far away, through the gateway and directly."""

from benchmarks import clusters, delay_line
from benchmarks.contenders.gateway import gateway
from benchmarks.contenders.proxy import HOST
from benchmarks.results import Result, compared
from benchmarks.running import Options, Rows, rounds
from benchmarks.writing import requests_per_second
from clusterlink_engine.devkit import ports
from clusterlink_engine.devkit.settings import Listener

_LISTENER, _TOPIC = "FAR", "t"
_ROUND_TRIP_SECONDS = 0.02
_IN_FLIGHT, _BATCH_BYTES = 5, 16_000
_PART = 1 / 4


def pipelining(options: Options) -> Result:
    """Measure a producer whose broker is 20 ms away, through the gateway and directly."""
    what = (
        f"an idempotent producer with {_IN_FLIGHT} requests of {_BATCH_BYTES // 1000} KB in flight, and a round trip of "
        f"{_ROUND_TRIP_SECONDS * 1000:.0f} ms to the broker; through the gateway, compared with a direct connection"
    )
    result = options.result("pipelining", "Gateway, broker far away", what)
    port = ports.free_port()
    far = f"{HOST}:{port}"
    with (
        clusters.single(options.kafka, {_LISTENER: Listener("PLAINTEXT", advertised=far)}) as pair,
        delay_line.running(port, pair.source.nodes[0].ports[_LISTENER], _ROUND_TRIP_SECONDS),
        gateway(far, pair.source.cluster_id) as proxy,
    ):
        pair.create(pair.source, {_TOPIC: 1})
        # A cold broker would be the limit, and hide the round trip. Without the delay it warms up much sooner.
        requests_per_second(pair.source.bootstrap_servers, _TOPIC, _IN_FLIGHT, _BATCH_BYTES, options.seconds)

        def measure() -> Rows:
            rates = [
                requests_per_second(address, _TOPIC, _IN_FLIGHT, _BATCH_BYTES, options.seconds * _PART)
                for address in (proxy.address, far)
            ]
            return {"requests for each round trip": compared(*(rate * _ROUND_TRIP_SECONDS for rate in rates))}

        rounds(result, options.runs, {"producer": measure}, warm_up=["producer"])
        result.notes.append(proxy.build())
    return result
