"""Wait for findings of the checks before a switchover, and cause one."""

import json

from kafka.protocol.consumer.group import OffsetCommitRequest, OffsetCommitResponse

from tests.support.waiting import wait_until


def finds(drill, side="local", *, refuses=None, asks=None, ignores=()):
    """Wait until the checks have findings of exactly these codes, and each code has the given texts in its messages.

    Findings with the codes of `ignores` do not count if they only ask.
    """
    wanted = {(code, True): texts for code, texts in (refuses or {}).items()}
    wanted |= {(code, False): texts for code, texts in (asks or {}).items()}

    def has_them():
        found = {}
        for one in json.loads(drill.command(side, "--dry-run", code=int(bool(refuses))).stdout)["findings"]:
            if one["refuses"] or one["code"] not in ignores:
                key = one["code"], one["refuses"]
                found[key] = f"{found.get(key, '')} {one['message']}"
        assert found.keys() == wanted.keys(), found
        assert all(text in found[key] for key, texts in wanted.items() for text in texts), found
        return True

    wait_until(has_them, f"the findings {wanted}", pause=0.5)


def commit(connection, group, topic, version):
    """Commit offset 0 with a version of OffsetCommit, and return the error code."""
    kind = OffsetCommitRequest.OffsetCommitRequestTopic
    partition = kind.OffsetCommitRequestPartition(partition_index=0, committed_offset=0, committed_metadata="")
    request = OffsetCommitRequest(group_id=group, topics=[kind(name=topic, partitions=[partition])])
    return connection.call(request, OffsetCommitResponse, version).topics[0].partitions[0].error_code
