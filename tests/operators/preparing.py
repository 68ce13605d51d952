"""Steps that bring a play into a state. Each generator sees the snapshot that its previous step has left."""

from tests.operators.snapshot import LINK, LOCAL, REMOTE, ROUTE


class Preparer:
    """Steps toward the needs of moves, and toward circumstances. They give up if the product refuses."""

    def __init__(self, play):
        self._play = play

    @property
    def _snapshot(self):
        return self._play.snapshot

    def _mirror(self, name):
        return self._snapshot.mirrors.get(name)

    def meet(self, need, name):
        """Yield steps after which the mirror topic of this name has a need of `repertoire.NEEDS`."""
        if self._mirror(name):
            yield from getattr(self, f"_{need.replace(' ', '_')}")(name)

    def remove_obstacles(self, *, but=""):
        """Yield steps after which the link works again."""
        if REMOTE not in self._snapshot.running:
            yield "start remote"
        if self._snapshot.is_cut and but != "network is cut":
            yield "mend network"
        if self._snapshot.link.paused and but != "cluster.link.paused":
            yield f"clusterlink link resume {LINK}"

    def _nothing(self, _):
        yield from ()

    def _copying(self, name):
        if self._mirror(name).is_pending:
            yield f"clusterlink mirror promote {name} --cancel"
        if self._mirror(name).is_stopped and self._snapshot.link.topic_prefix:
            yield f"clusterlink failover {LINK} --undo --yes"
        elif self._mirror(name).is_stopped:
            yield from self._bidirectional()
            yield f"clusterlink mirror truncate-and-restore {name} --yes"
        if self._mirror(name).message.paused:
            yield f"clusterlink mirror resume {name}"
        if self._mirror(name).state == "FAILED":
            yield f"clusterlink mirror rebuild {name} --yes"

    def _bidirectional(self):
        if self._snapshot.properties["link.mode"] != "BIDIRECTIONAL" and not self._snapshot.link.topic_prefix:
            yield f"clusterlink link update {LINK} --mode BIDIRECTIONAL"

    def _reversible(self, name):
        yield from self._copying(name)
        yield from self._bidirectional()

    def _paused(self, name):
        if not self._mirror(name).message.paused:
            yield from self._copying(name)
            yield f"clusterlink mirror pause {name}"
            yield f"write {self._mirror(name).source}"

    def _failed(self, name):
        if self._mirror(name).state != "FAILED":
            yield from self._copying(name)
            if self._mirror(name).is_copying:
                yield f"write {self._mirror(name).place}"

    def _degraded(self, name):
        if not self._mirror(name).message.warnings:
            yield from self._copying(name)
            if self._mirror(name).is_copying:
                yield f"set {self._mirror(name).place} message.timestamp.type=LogAppendTime"

    def _waiting(self, name):
        yield from self._copying(name)
        yield f"clusterlink mirror promote {name} --quiet-for 1h"

    def _stopped(self, name):
        if not self._mirror(name).is_stopped:
            yield f"clusterlink mirror failover {name}"

    def _restorable(self, name):
        yield from self._stopped(name)
        yield from self._bidirectional()

    def _left_behind(self, name):
        yield from self._stopped(name)
        yield f"write {self._mirror(name).source}"

    def _blocked(self, name):
        if not self._mirror(name).message.producers_blocked:
            yield from self._copying(name)
            yield f"clusterlink mirror promote {name} --block-producers"

    def _all_stopped(self, name):
        yield from self._no_route(name)
        if not all(mirror.is_stopped for mirror in self._snapshot.mirrors.values()):
            yield f"clusterlink mirror failover --link {LINK} --all --yes"

    def _paused_link(self, name):
        yield from self.pause_link(name)

    def _no_route(self, _):
        yield from self.end_route()
        yield from self._bidirectional()

    def _route(self, name):
        yield from self._reversible(name)
        if self._snapshot.route is None:
            yield f"clusterlink route create {ROUTE} --link {LINK} --advertise $GATEWAY --topic {name}"

    def _gateway(self, name):
        route, mirror = self._snapshot.route, self._mirror(name)
        if route and list(route.topics) != [name]:
            yield from self.end_route()
        if self._snapshot.route is None and mirror.is_reversed:  # The clients of a new route are on the remote cluster.
            yield from self._reversible(name)
            if self._mirror(name).is_reversed:
                yield f"clusterlink mirror reverse-and-start {name} --direction REMOTE_TO_LOCAL"
        yield from self.serve_route(name)

    def _imported(self, name):
        terraform = self._play.stage.terraform
        if terraform is None or not any(one.get("name") == name for one in terraform.state.values()):
            yield "import into terraform"

    def end_route(self):
        if self._play.stage.has_gateway:
            yield "stop gateway"
        if self._snapshot.route:
            yield f"clusterlink route delete {ROUTE}"

    # Circumstances, as `repertoire.OPTIONS` names them.

    def write_untimed(self, name):
        yield f"write {self._mirror(name).source} untimed"

    def reverse(self, name):
        yield from self._reversible(name)
        if self._mirror(name).source.side != LOCAL:
            yield f"clusterlink mirror reverse-and-start {name}"
            yield f"write {self._mirror(name).source}"

    def serve_route(self, name):
        yield from self._route(name)
        if self._snapshot.route and not self._play.stage.has_gateway:
            yield "start gateway"

    def pause_link(self, _):
        if not self._snapshot.link.paused:
            yield f"clusterlink link pause {LINK}"

    def cut_network(self, name):
        yield "cut network"
        yield f"write {self._mirror(name).source}"

    def build_remote(self, _):
        yield "build remote again"

    def recreate_source(self, name):
        source = self._mirror(name).source
        yield f"delete {source}"
        yield f"create {source} empty"
        yield f"write {source}"
