"""The user's invariant, judged by what the clusters hold and what the groups have processed."""

from collections import Counter

from tests.operators.snapshot import Violation

INVARIANT = 9
_MAX_SHOWN = 8


def violation(kind, detail):
    return Violation(INVARIANT, kind, detail)


def missing(sites, applications):
    """Return the acknowledged records that their active topics lack."""
    owed = applications.owed()  # First, because producers go on writing.
    present = {(record.value, name) for name, log in sites.logs(applications.site).items() for record in log.records}
    return {value for value, topic in owed.items() if (value, topic) not in present}


def of_production(sites, applications):
    """Yield what is wrong with the active topics, and what no later step can repair."""
    for name, log in sites.logs(applications.site).items():
        counts = Counter(record.value for record in log.records)
        if twice := [value for value, count in counts.items() if count > 1]:
            yield violation("records are there twice", f"{name} at {applications.site} has {some(twice)}")
        if tests := counts.keys() & set(applications.test_records):
            yield violation("test records reach production", f"{name} at {applications.site} has {some(tests)}")


def of_a_healthy_state(sites, applications):
    """Yield what contradicts a healthy `status`, unless it passes by itself."""
    if lacking := missing(sites, applications):
        yield violation("healthy although records are missing", f"{applications.site} lacks {some(lacking)}")
    found = {site: sites.logs(site) for site in {*sites.sources, *sites.sources.values()}}
    for name, count in applications.partitions.items():
        log = found[applications.site].get(name)
        if log is None or len(log.ends) < count:
            yield violation("production loses partitions", f"{name} had {count}, and has {log and len(log.ends)}")
    for flow in (flow for site in sites.engines for flow in sites.flows(site) if not flow.is_stopped):
        if differing := _differences(found[flow.source].get(flow.topic), found[flow.standby].get(flow.topic)):
            detail = f"{flow.topic} at {flow.source} and {flow.standby}, in {some(differing)}"
            yield violation("healthy although a mirror differs", detail)


def _differences(*pair):
    """Return the values of the records that only one of two topics has, from the offsets on that both keep."""
    source, mirror = (log.records if log else set() for log in pair)
    return {
        record.value
        for record in source ^ mirror
        if all(record.offset >= log.starts.get(record.partition, 0) for log in pair if log)
    }


def of_groups(applications):
    """Yield the groups that have read to the end, and have not processed every acknowledged record."""
    owed = applications.owed()
    for group, processed in applications.processed.items():
        if skipped := owed.keys() - processed:
            yield violation("a group misses records", f"{group} never got {some(skipped)} of {len(owed)}")


def some(values):
    """Count some records, and name the first. A value has the site at which it was written, and a running number."""
    names = sorted((value.decode() for value in values if value), key=lambda name: int(name.rpartition("-")[2]))
    return f"{len(values)} records ({', '.join(names[:_MAX_SHOWN])}{', ...' * (len(names) > _MAX_SHOWN)})"
