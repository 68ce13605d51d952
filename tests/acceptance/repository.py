"""A repository with one link and its mirror topics, for tests with a real engine of their own."""

import json

import pytest

from tests.acceptance.terraform import Terraform, program
from tests.support import programs, topics
from tests.support.cutover import add_records

LINK, MIRROR = "clusterlink_link.it", "clusterlink_mirror_topic.it"
OPERATORS = 'failover_managed_by = "OPERATORS"\n'

# The Terraform on the path has no identities, because it is older than 1.12.
PROGRAMS = [
    "terraform",
    *(pytest.param(name, marks=pytest.mark.nightly) for name in ("terraform-with-actions", "tofu")),
]


class Repository(Terraform):
    """Terraform for the link "link" to a source cluster, and for the mirror of one topic."""

    def __init__(self, directory, engine, resident, source, name, tool="terraform"):
        binary = program().path if tool == "terraform" else programs.require(tool)
        super().__init__(directory, directory / "no-plugins", engine.endpoint, resident.reattach, binary)
        self.engine, self.source, self.name = engine, source, name
        self.remote = f"bootstrap_servers = {json.dumps([source.bootstrap_servers])}"

    def declare(self, link="", mirror=""):
        """Write both resources with further attributes. None leaves one out."""
        text = ""
        if link is not None:
            text += f'resource "clusterlink_link" "it" {{\nname = "link"\nremote_cluster = {{\n{self.remote}\n}}\n{link}\n}}\n'
        if mirror is not None:
            owner = '"link"' if link is None else f"{LINK}.name"
            text += f'resource "clusterlink_mirror_topic" "it" {{\nlink = {owner}\nsource_topic = "{self.name}"\n{mirror}\n}}\n'
        self.write(text)

    def create(self, link="", mirror=""):
        """Create a source topic with records, and mirror it."""
        topics.create(self.source.bootstrap_servers, self.name, is_empty=True)
        add_records(self.source, self.name, 20)
        self.declare(link, mirror)
        self.apply()
        self.engine.wait_until_caught_up(self.name, self.source)
        return self

    def warnings(self, title, *arguments):
        """Plan, and return the texts of the warnings with a title."""
        return [found["detail"] for found in self.plan(*arguments).diagnostics("warning") if title in found["summary"]]


@pytest.fixture
def repository(tmp_path, resident, source_cluster, start_engine, topic_name):
    """Return a function that makes a repository. All share one engine, unless they get another."""
    shared, made = [], []

    def make(tool="terraform", *, engine=None, source=source_cluster, name=topic_name):
        if engine is None and not shared:
            shared.append(start_engine())
        made.append(Repository(tmp_path / f"work-{len(made)}", engine or shared[0], resident, source, name, tool))
        return made[-1]

    return make
