"""The command of `make bench`: run cases, print their tables, and optionally store them."""

import argparse
import sys
import time
from collections.abc import Callable
from dataclasses import fields

from benchmarks import report
from benchmarks.cases.alone import alone
from benchmarks.cases.clients import clients
from benchmarks.cases.cutover import cutover
from benchmarks.cases.failback import failback, set_aside
from benchmarks.cases.failover import failover
from benchmarks.cases.gaps import gaps
from benchmarks.cases.gateway import gateway
from benchmarks.cases.grown import SHAPES, grown, grown_far, grown_far_replicas, grown_replicas
from benchmarks.cases.headline import headline
from benchmarks.cases.inbound import inbound
from benchmarks.cases.life import life
from benchmarks.cases.live import commits, latency, many
from benchmarks.cases.peer import CELLS, peer
from benchmarks.cases.pipelining import pipelining
from benchmarks.cases.provider import provider
from benchmarks.cases.proxies import proxies
from benchmarks.cases.remote_site import remote_site
from benchmarks.cases.round_trip import far
from benchmarks.cases.scale import scale
from benchmarks.cases.switchover import disaster, switchover
from benchmarks.cases.synchronous import synchronous
from benchmarks.cases.syncs import syncs
from benchmarks.cases.throughput import compressed, large, tiny
from benchmarks.cases.tls import tls
from benchmarks.results import HEADLINE, Result
from benchmarks.running import Options

CASES: dict[str, Callable[[Options], Result]] = {
    HEADLINE: headline,
    "w1": large,
    "w2": compressed,
    "w3": tiny,
    "w4": commits,
    "w5": latency,
    "w6": many,
    "w7": far,
    "w8": tls,
    "grown": grown,
    "grown_far": grown_far,
    "grown_replicas": grown_replicas,
    "grown_far_replicas": grown_far_replicas,
    "peer": peer,
    "alone": alone,
    "clients": clients,
    "gaps": gaps,
    "syncs": syncs,
    "cutover": cutover,
    "failover": failover,
    "failback": failback,
    "set_aside": set_aside,
    "life": life,
    "remote_site": remote_site,
    "inbound": inbound,
    "scale": scale,
    "gateway": gateway,
    "pipelining": pipelining,
    "proxies": proxies,
    "switchover": switchover,
    "disaster": disaster,
    "synchronous": synchronous,
    "provider": provider,
}


def main() -> None:
    """Run the command. The exit code is 1 if a measurement failed."""
    given_up = False
    options = _parse(sys.argv[1:])
    chosen = Options(**{field.name: getattr(options, field.name) for field in fields(Options)})
    for case in options.cases or [name for name in CASES if name == HEADLINE or name.startswith(("w", "grown"))]:
        began = time.monotonic()
        print(f"{case}: {CASES[case].__doc__}", file=sys.stderr, flush=True)
        result = CASES[case](chosen)
        print("\n".join(["", f"## {result.title}", "", result.setup, "", *result.tables(), ""]), flush=True)
        print(f"{case} took {time.monotonic() - began:.0f} s", file=sys.stderr, flush=True)
        if options.save:
            report.store(result)
        given_up |= bool(result.failures)
    sys.exit(int(given_up))


def _parse(arguments: list[str]) -> argparse.Namespace:
    described = [f"  {name:16}{(case.__doc__ or '').strip()}" for name, case in CASES.items()]
    parser = argparse.ArgumentParser(
        prog="make bench CASE=... ARGS=...",
        description="Compares the engine with MirrorMaker 2, a loop of two clients, and the limits of the machine.\n\n"
        + "\n".join(described),
        formatter_class=argparse.RawDescriptionHelpFormatter,
    )
    default = Options()
    parser.add_argument(
        "cases", nargs="*", type=str.lower, metavar="CASE", help="cases to run; default: headline, w1 to w8 and grown*"
    )
    parser.add_argument("--kafka", default=default.kafka, help=f"version of Kafka (default: {default.kafka})")
    parser.add_argument("--runs", type=int, default=default.runs, help=f"runs of each job (default: {default.runs})")
    parser.add_argument(
        "--gigabytes", type=float, default=default.gigabytes, help=f"size of a backlog (default: {default.gigabytes})"
    )
    parser.add_argument(
        "--records", type=int, default=default.records, help=f"records in w3 (default: {default.records})"
    )
    parser.add_argument(
        "--seconds",
        type=float,
        default=default.seconds,
        help=f"duration of the load in w4, w5 and w6, and of a slow copy in grown (default: {default.seconds:.0f})",
    )
    parser.add_argument(
        "--rates", type=_numbers, default=default.rates, help="commits per second in w4 (default: 10,100,1000)"
    )
    parser.add_argument(
        "--partitions",
        type=_numbers,
        default=default.partitions,
        help="numbers of partitions in w6 (default: 1000,10000)",
    )
    parser.add_argument(
        "--start-only", action="store_true", help="measure only the start in w6, and no tuned MirrorMaker 2"
    )
    parser.add_argument(
        "--groups", type=int, default=default.groups, help=f"consumer groups in syncs (default: {default.groups})"
    )
    parser.add_argument(
        "--topics",
        type=int,
        default=default.topics,
        help=f"mirror topics in syncs and failover (default: {default.topics})",
    )
    parser.add_argument(
        "--plans", type=_numbers, default=default.plans, help="numbers of resources in provider (default: 1,300,1000)"
    )
    parser.add_argument("--sizes", type=_numbers, default=default.sizes, help="topics in life (default: 200,2000)")
    parser.add_argument(
        "--delays", type=_numbers, default=default.delays, help="round trips in life, ms (default: 0,60)"
    )
    parser.add_argument(
        "--no-mirror-maker", action="store_false", dest="mirror_maker", help="do not measure MirrorMaker 2"
    )
    parser.add_argument(
        "--baseline",
        default="",
        metavar="COMMIT",
        help="compare with this commit in headline, w* and gateway; life measures only it",
    )
    parser.add_argument("--shapes", nargs="+", choices=SHAPES, default=(), help="topics to copy in grown")
    parser.add_argument("--cells", nargs="+", choices=CELLS, default=(), help="topics to copy in peer")
    parser.add_argument(
        "--copy-seconds",
        type=float,
        default=default.copy_seconds,
        help=f"time of the fastest copy in headline and peer (default: {default.copy_seconds:.0f})",
    )
    parser.add_argument("--save", action="store_true", help="store the tables and the picture in docs/ and README.md")
    options = parser.parse_args(arguments)
    unknown = sorted(set(options.cases) - set(CASES))
    if unknown:
        parser.error(f"unknown case {', '.join(unknown)}; use one of {', '.join(CASES)}")
    return options


def _numbers(text: str) -> tuple[int, ...]:
    return tuple(int(part) for part in text.split(","))


if __name__ == "__main__":
    main()
