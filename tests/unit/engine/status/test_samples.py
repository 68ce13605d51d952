"""The samples has one measurement for each interval of the last hour, and a bounded size."""

from clusterlink_engine.lifecycle.status.samples import UNKNOWN, Point, Samples

STEP = 10_000


def _add(samples: Samples, number: int, at: int, points: dict[str, Point]) -> None:
    for name, point in points.items():
        samples.put(number, name, point)
    samples.complete(number, at)


def test_measurements_come_back_with_their_times() -> None:
    samples = Samples()
    _add(samples, 0, 1000, {"a": Point(5, 10, 1.5)})
    _add(samples, 1, 1000 + STEP, {"a": Point(7, 20, 0), "b": Point(1, 2, 3)})
    assert samples.of("a") == [(1000, Point(5, 10, 1.5)), (1000 + STEP, Point(7, 20, 0))]
    assert samples.of("b") == [(1000 + STEP, Point(1, 2, 3))]
    assert samples.of("c") == []


def test_a_measurement_that_was_not_taken_is_unknown() -> None:
    """The process was suspended. Its ring still has the values of the hour before."""
    samples = Samples()
    for number in range(365):
        _add(samples, number, number * STEP, {"a": Point(number, 0, 0)})
    _add(samples, 367, 367 * STEP, {"a": Point(9, 0, 0)})
    found = samples.of("a")
    assert len(found) == 360
    assert [at for at, _ in found] == [number * STEP for number in range(8, 368)]
    assert [point.lag_records for _, point in found[:357]] == list(range(8, 365))
    assert [str(point) for _, point in found[357:359]] == [str(UNKNOWN)] * 2


def test_a_deleted_series_ends() -> None:
    samples = Samples()
    _add(samples, 0, 0, {"a": Point(1, 1, 1), "b": Point(1, 1, 1)})
    _add(samples, 1, STEP, {"a": Point(1, 1, 1)})
    _add(samples, 2, 2 * STEP, {"a": Point(1, 1, 1), "b": Point(2, 2, 2)})
    assert samples.of("b") == [(2 * STEP, Point(2, 2, 2))]


def test_memory_is_bounded() -> None:
    samples = Samples()
    points = {str(number): Point(1, 1, 1) for number in range(10_001)}
    _add(samples, 0, 0, points)
    assert samples.of("9999")
    assert not samples.of("10000")
