"""Tables, ratios, the page and the plot."""

from pathlib import Path
from xml.etree import ElementTree as Xml

from benchmarks import plot, report, results
from benchmarks.clusters import Unfinished
from benchmarks.results import CLIENT_LOOP, ENGINE, FETCH_ONLY, FRANZ_GO, MM2_DEFAULT, MM2_TUNED, PRODUCE_ONLY, Result
from benchmarks.running import rounds


def _result() -> Result:
    result = Result("w1", "W1", "today")
    for rate in (100, 300, 200):
        result.add(ENGINE, {"mb_s": rate, "copier_cpu_gb": 1.5})
    result.add(FETCH_ONLY, {"mb_s": 800, "copier_cpu_gb": 0.5})
    result.add(PRODUCE_ONLY, {"mb_s": 400, "copier_cpu_gb": 0.7})
    result.add(MM2_TUNED, {"mb_s": 80, "copier_cpu_gb": 15})
    result.add(MM2_DEFAULT, {"mb_s": 40, "copier_cpu_gb": 30})
    return result


def test_a_table_has_medians_and_ranges_and_ratios_to_each_base() -> None:
    lines = _result().tables()
    assert "| engine | 200 [100-300] | 1.50 [1.50-1.50] |" in lines
    assert "| engine, MB/s | 5.00 | 2.50 | 0.50 |" in lines  # the limit of the throughput is the slower one
    assert "| engine, copier CPU-s/GB | 0.05 | 0.10 | 1.25 |" in lines  # that of the CPU time is the sum
    assert "| MirrorMaker 2, tuned, MB/s | 2.00 |  | 0.20 |" in lines


def test_the_manual_has_one_table_for_a_case_and_names_the_usual_machine_once() -> None:
    known = {case: _result() for case in ("w1", "w2", "w3")}
    for result, machine in zip(
        known.values(), ("Kafka 4, 2 cores", "Kafka 4, 2 cores", "Kafka 3, 1 core"), strict=True
    ):
        result.setup = f"today: {machine}; 8 partitions."
        result.add(ENGINE, {"source_cpu_gb": 9.0})
    page = report.fill("".join(f"<!-- results of {name} -->\n<!-- end -->\n" for name in ("machine", *known)), known)
    assert page.count("|---|---|---|\n") == page.count("| engine | 200 [100-300] | 1.50 |\n") == 3
    assert page.count("Kafka 4, 2 cores") == page.count("today: Kafka 3, 1 core; 8 partitions.") == 1


def test_rows_are_compared_within_their_group() -> None:
    result = Result("w4", "W4", "today")
    for group, base in (("10 commits/s", 10.0), ("1,000 commits/s", 100.0)):
        result.add(f"{group}: {MM2_DEFAULT}", {"p50_ms": base})
        result.add(f"{group}: {ENGINE}", {"p50_ms": 5})
    assert "| 10 commits/s: engine, p50 ms | 0.50 |  |  |" in result.tables()
    assert "| 1,000 commits/s: engine, p50 ms | 0.05 |  |  |" in result.tables()


def test_a_base_that_was_not_measured_leaves_its_ratios_out() -> None:
    result = Result("w3", "W3", "today")
    result.add(ENGINE, {"records_s": 5.0})
    assert len(result.tables()) == 3


def test_what_does_not_finish_is_noted_and_not_run_again() -> None:
    calls: list[str] = []

    def works() -> dict[str, dict[str, float]]:
        calls.append("works")
        return {"works": {"mb_s": 1.0}}

    def hangs() -> dict[str, dict[str, float]]:
        calls.append("hangs")
        raise Unfinished("7 of 9 records after 300 s")

    result = Result("w1", "W1", "today")
    rounds(result, 3, {"hangs": hangs, "works": works}, warm_up=("works",))
    assert calls == ["works", "hangs", "works", "works", "works"]
    assert result.runs == {"works": {"mb_s": [1.0, 1.0, 1.0]}}
    assert len(result.failures) == 1
    assert "7 of 9 records" in "\n".join(result.tables())


def test_the_order_of_the_jobs_alternates() -> None:
    calls: list[str] = []

    def job(name: str) -> dict[str, dict[str, float]]:
        calls.append(name)
        return {}

    rounds(Result("w1", "W1", "today"), 2, {"a": lambda: job("a"), "b": lambda: job("b")})
    assert calls == ["a", "b", "b", "a"]


def test_results_are_kept_as_they_are(tmp_path: Path) -> None:
    results.save({"w1": _result()}, tmp_path / "results.json")
    assert results.load(tmp_path / "results.json") == {"w1": _result()}


def test_a_stored_result_takes_the_place_of_the_one_before(tmp_path: Path) -> None:
    for name in report.PAGES:
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_text("before\n<!-- results of w1 -->\nold\n<!-- end -->\nafter\n")
    report.store(Result("w1", "W1", "yesterday"), tmp_path)
    report.store(_result(), tmp_path)
    for name in report.PAGES:
        text = (tmp_path / name).read_text()
        assert text.startswith("before\n<!-- results of w1 -->\ntoday\n")
        assert text.endswith("\n<!-- end -->\nafter\n")
        assert "yesterday" not in text
        assert "old" not in text


def test_pages_and_plot_are_made_of_the_results() -> None:
    known = results.load(report.ROOT / report.RESULTS)
    for name in report.PAGES:
        text = (report.ROOT / name).read_text()
        assert "<!-- results of " in text
        assert report.fill(text, known) == text
    assert (report.ROOT / report.PLOT).read_text() == plot.draw(known)


def test_the_summary_has_only_medians_of_enough_runs() -> None:
    result = _result()
    for _ in range(results.MIN_QUOTED_RUNS):
        result.add(ENGINE, {"mb_s": 200, "peak_mb": 100})
        result.add(FRANZ_GO, {"mb_s": 180, "peak_mb": 900})
    lines = results.summary({results.HEADLINE: result})
    assert lines[0] == "|  | clusterlink | franz-go copier |"
    assert lines[2].endswith("MB/s | 200 | 180 |")
    assert "| Secured link to three replicas: peak memory, MB | 100 | 900 |" in lines


def test_ratios_are_taken_within_each_round() -> None:
    result = Result("peer", "Peer", "today")
    for own, other in ((10, 20), (30, 15), (100, 50)):
        result.add(ENGINE, {"mb_s": own})
        result.add(FRANZ_GO, {"mb_s": other})
    assert result.paired(ENGINE, FRANZ_GO, "mb_s") == [0.5, 2, 2]


def test_the_plot_has_a_bar_for_each_copier() -> None:
    drawn = Xml.fromstring(plot.draw({"w1": _result()}))  # noqa: S314 - our own
    texts = [element.text for element in drawn.iter() if element.text and element.text.strip()]
    for expected in (ENGINE, MM2_TUNED, MM2_DEFAULT, "200", "80", "40"):
        assert expected in texts
    assert CLIENT_LOOP not in texts
