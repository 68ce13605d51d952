"""A demo that keeps running says when one of its processes ends."""

from pathlib import Path

from clusterlink_engine.devkit.stage import Background, report_ends


def test_each_end_is_reported_once(tmp_path: Path) -> None:
    engine, broker = (
        Background(name, ["timeit", "-n1", "import signal; signal.pause()"], tmp_path) for name in ("engine", "broker")
    )
    try:
        messages = report_ends([engine, broker])
        broker.kill()
        assert next(messages).startswith(f'The process "broker" has ended; see {broker.log_file}.')
        engine.kill()
        assert next(messages).startswith('The process "engine" has ended')
    finally:
        engine.kill()
        broker.kill()
