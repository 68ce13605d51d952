"""Each destructive command keeps the last copies, through each entry: command line, API, Kafka REST, Terraform, console.

A record arrives, another caller looks, and the engine restarts, between each preview and its command. The entries that
cannot name their preview go on. The others have shown theirs themselves, right before.
"""

import json
from contextlib import ExitStack

import pytest

from clusterlink_proto import v1
from tests.acceptance.resident import ResidentProvider
from tests.acceptance.terraform import Terraform, find_binary
from tests.acceptance.test_actions import action
from tests.support import produce, set_aside
from tests.support.cutover import linked, wait_for_state
from tests.support.rest import Rest
from tests.support.set_aside import in_topic
from tests.support.waiting import MAX_WAIT, wait_until

pytestmark = pytest.mark.change


_UNDO, _REPAIR = v1.MIRROR_TOPIC_ACTION_UNDO_FAILOVER, v1.MIRROR_TOPIC_ACTION_REPAIR
_RESTORE = v1.MIRROR_TOPIC_ACTION_TRUNCATE_AND_RESTORE


class _Entry:
    """Gives the commands that it has as methods. Each method calls `meanwhile` after the preview that its user sees."""

    def __init__(self, engine, name, meanwhile, **others):
        self.engine, self.name, self.meanwhile = engine, name, meanwhile
        vars(self).update(others)


class _CommandLine(_Entry):
    def _run(self, *words):
        self.meanwhile()
        self.engine.run(*words, "--yes")

    def failback(self):
        self._run("failback", "link")

    def restore(self):
        self._run("mirror", "truncate-and-restore", self.name)

    def undo(self):
        self._run("failover", "link", "--undo")

    def trim(self):
        self._run("mirror", "repair", self.name, "--differences", "trim")

    def rebuild(self):
        self._run("mirror", "rebuild", self.name)


class _BulkCalls(_Entry):
    def _change(self, code, **options):
        request = v1.ChangeMirrorTopicsRequest(action=code, names=[self.name], validate_only=True, **options)
        self.engine.mirror_topics.ChangeMirrorTopics(request, timeout=MAX_WAIT)
        self.meanwhile()
        request.validate_only = False
        (result,) = self.engine.mirror_topics.ChangeMirrorTopics(request, timeout=MAX_WAIT).results
        assert not result.reason, result.message

    def restore(self):
        self._change(_RESTORE)

    def undo(self):
        self._change(_UNDO, differences="trim")  # Only an operation deletes the topic of a drill.

    def trim(self):
        self._change(_REPAIR, differences="trim")

    def rebuild(self):
        self._change(v1.MIRROR_TOPIC_ACTION_REBUILD)


class _KafkaRest(_Entry):
    def restore(self):
        route, body = "POST /links/link/mirrors:truncate-and-restore", {"mirror_topic_names": [self.name]}
        Rest(self.engine.http_address, self.old.cluster_id).ok(f"{route}?validate_only=true", body)
        self.meanwhile()
        (result,) = Rest(self.engine.http_address, self.old.cluster_id).ok(route, body)["data"]
        assert not result["error_code"], result


class _Terraform(_Entry):
    def _apply(self, text, *options):
        reattach = self.stack.enter_context(ResidentProvider()).reattach
        terraform = Terraform(
            self.folder / "work", self.folder / "none", self.engine.endpoint, reattach, find_binary((1, 14))
        )
        terraform.write(text)
        terraform.run("plan", "-out=saved.tfplan", *options)
        self.meanwhile()
        terraform.run("apply", "saved.tfplan")

    def _invoke(self, kind, **attributes):
        self._apply(action(kind, link="link", **attributes), f"-invoke=action.clusterlink_{kind}.it")

    def failback(self):
        self._invoke("failback")

    def restore(self):
        self._invoke("truncate_and_restore", direction="LOCAL_TO_REMOTE", all=True)

    def undo(self):
        self._invoke("undo_failover")

    def trim(self):
        self._invoke("repair", differences="trim")

    def replay(self):
        for folder in (self.folder / "first", self.folder / "again"):
            self.folder = folder
            self._invoke("replay", mirror_topics=[self.name])

    def rebuild(self):
        self._apply(f"""
            import {{
              to = clusterlink_mirror_topic.it
              id = "link/{self.name}"
            }}
            resource "clusterlink_mirror_topic" "it" {{
              link         = "link"
              source_topic = {json.dumps(self.name)}
              on_failed    = "REBUILD"
            }}""")


class _Console(_Entry):
    def _confirm(self, page, button, confirmation, *options):
        self.meanwhile()
        self.browser.open(f"{self.engine.http_address}/#/links/link{page}")
        if button == "Rebuild":
            self.browser.click("Other commands")
        self.browser.click(f"{button} …")
        for option in options:
            label = f"[...document.querySelectorAll('label')].find((one) => one.textContent.startsWith('{option}'))"
            wait_until(lambda label=label: self.browser.evaluate(f"return !!{label}"), option)
            self.browser.evaluate(f"{label}.click()")
        if button == "Truncate and restore":
            self.browser.click("Preview")
        self.browser.wait_for("loses all records" if options else "They are set aside: ")
        self.browser.click(confirmation)

    def failback(self):
        self._confirm("", "Fail back", "Fail back")

    def restore(self):
        self._confirm(f"/topics/{self.name}", "Truncate and restore", "Restore 1 mirror topic")

    def undo(self):
        self._confirm(f"/topics/{self.name}", "Undo the failover", "Undo the failover of 1 mirror topic")

    def trim(self):
        self._confirm(f"/topics/{self.name}", "Repair", "Repair 1 mirror topic", "Delete all records")

    def rebuild(self):
        self._confirm(f"/topics/{self.name}", "Rebuild", "Delete the topic and rebuild it")

    def replay(self):
        self.browser.open(self.engine.http_address)
        self.browser.click("Replay …")
        self.browser.wait_for("3 records are appended to")
        self.browser.click("Replay the records")
        self.browser.wait_for("Replayed: 3 records of 1 topic.")


_CASES = {
    f"{command}-{entry.__name__.strip('_')}": (entry, command)
    for entry in _Entry.__subclasses__()
    for command in ("failback", "restore", "undo", "trim", "rebuild")
    if hasattr(entry, command)
}


@pytest.mark.nightly(but="failback-Terraform|restore-KafkaRest")
@pytest.mark.parametrize("case", _CASES)
def test_each_command_through_each_entry(
    source_cluster, destination_cluster, start_engine, topic_name, browser, tmp_path, case
):
    (entry, command), old, new, name = _CASES[case], source_cluster, destination_cluster, topic_name
    engine = linked(old, start_engine(), name, [name], mode=v1.LINK_MODE_BIDIRECTIONAL)
    losing, other = (old, new) if command in ("failback", "restore") else (new, old)
    only_there = set()

    def write(seed):
        produce.write(losing.bootstrap_servers, name, produce.random_bytes(3, 100, 1, seed))
        only_there.update(in_topic(losing, name) - in_topic(other, name))

    def meanwhile():
        write(seed=2)
        look = {"failback": _RESTORE, "restore": _RESTORE, "undo": _UNDO}.get(command, _REPAIR)
        request = v1.ChangeMirrorTopicsRequest(action=look, names=[name], validate_only=True)
        engine.mirror_topics.ChangeMirrorTopics(request, timeout=MAX_WAIT)
        engine.kill()
        engine.start()

    if command in ("trim", "rebuild"):
        write(seed=1)
        wait_for_state(engine, [name], "FAILED")
    else:
        engine.run("failover", "link", "--yes")
    with ExitStack() as stack:
        getattr(entry(engine, name, meanwhile, old=old, stack=stack, folder=tmp_path, browser=browser), command)()
        wait_until(lambda: not only_there & in_topic(losing, name), "the records to give up their offsets")
    assert set_aside.aside(engine, new, name) == only_there != set()


def test_the_console_shows_downloads_and_drops_a_set(
    source_cluster, destination_cluster, start_engine, topic_name, browser, tmp_path
):
    engine = linked(source_cluster, start_engine(), topic_name, [topic_name])
    engine.run("failover", "link", "--yes")
    produce.write(destination_cluster.bootstrap_servers, topic_name, produce.random_bytes(3, 100))
    engine.run("failover", "link", "--undo", "--yes")
    browser.open(engine.http_address)
    browser.wait_for("These records were taken out of their topics")
    browser.driver.execute_cdp_cmd("Browser.setDownloadBehavior", {"behavior": "allow", "downloadPath": str(tmp_path)})
    browser.click("Download …")
    browser.click("Download")
    file = tmp_path / f"{topic_name}.jsonl"
    wait_until(file.exists, "the download")
    assert len(file.read_text().splitlines()) == 3
    browser.wait_for("The records are downloaded.")
    browser.click("Drop …")
    browser.click("Drop them for good")
    wait_until(lambda: not engine.status().record_sets, "the set to be dropped")


@pytest.mark.nightly
@pytest.mark.parametrize("entry", [_Terraform, _Console])
def test_a_replay(source_cluster, destination_cluster, start_engine, topic_name, browser, tmp_path, entry):
    old, new, name = source_cluster, destination_cluster, topic_name
    engine = linked(old, start_engine(), name, [name], mode=v1.LINK_MODE_BIDIRECTIONAL)
    engine.run("failover", "link", "--yes")
    produce.write(old.bootstrap_servers, name, produce.random_bytes(3, 100))
    lost = sorted(in_topic(old, name) - in_topic(new, name))
    engine.run("failback", "link", "--yes")
    with ExitStack() as stack:
        entry(engine, name, lambda: None, stack=stack, folder=tmp_path, browser=browser).replay()
    assert set_aside.replayed(old, name) == lost
