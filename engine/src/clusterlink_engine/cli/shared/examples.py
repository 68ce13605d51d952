"""Examples of all commands. The help and the documentation show them, and tests check that each one is accepted."""

from collections.abc import Mapping

# By the words of the command.
EXAMPLES: Mapping[str, tuple[str, ...]] = {
    "status": ("clusterlink status", "clusterlink status --watch", "clusterlink status -o json"),
    "events": (
        "clusterlink events --link dr",
        "clusterlink events --mirror-topic orders --limit 20",
        "clusterlink events --follow -o json",
    ),
    "set-aside list": ("clusterlink set-aside list", "clusterlink set-aside list dr --topic orders -o json"),
    "set-aside save": ("clusterlink set-aside save dr saved/", "clusterlink set-aside save dr saved/ --topic orders"),
    "set-aside drop": ("clusterlink set-aside drop dr --topic orders", "clusterlink set-aside drop dr --all --yes"),
    "mirror list": ("clusterlink mirror list --link dr", "clusterlink mirror list -o json"),
    "mirror describe": ("clusterlink mirror describe orders",),
    "mirror create": (
        "clusterlink mirror create orders payments --link dr",
        "clusterlink mirror create eu.orders --link dr --source-topic orders",
        "clusterlink mirror create orders --link dr --adopt",
    ),
    "mirror pause": ("clusterlink mirror pause orders payments", "clusterlink mirror pause --link dr --all"),
    "mirror resume": ("clusterlink mirror resume orders payments", "clusterlink mirror resume --link dr --all"),
    "mirror promote": (
        "clusterlink mirror promote orders payments",
        "clusterlink mirror promote --link dr --all --dry-run",
        "clusterlink mirror promote --link dr --all --timeout 600 --yes",
        "clusterlink mirror promote --link dr --all --together --quiet-for 30s --block-producers",
    ),
    "mirror failover": (
        "clusterlink mirror failover orders payments",
        "clusterlink mirror failover --link dr --all --dry-run",
        "clusterlink mirror failover --link dr --all --yes",
    ),
    "mirror reverse-and-start": (
        "clusterlink mirror reverse-and-start orders",
        "clusterlink mirror reverse-and-start orders --direction REMOTE_TO_LOCAL",
    ),
    "mirror reverse-and-pause": ("clusterlink mirror reverse-and-pause orders",),
    "mirror unblock-producers": ("clusterlink mirror unblock-producers --link dr --all",),
    "mirror acknowledge": ("clusterlink mirror acknowledge orders", "clusterlink mirror acknowledge --link dr --all"),
    "mirror truncate-and-restore": (
        "clusterlink mirror truncate-and-restore orders --dry-run",
        "clusterlink mirror truncate-and-restore orders",
        "clusterlink mirror truncate-and-restore --link dr --all",
    ),
    "mirror repair": (
        "clusterlink mirror repair orders --differences recopy",
        "clusterlink mirror repair orders --differences trim",
    ),
    "mirror adopt": ("clusterlink mirror adopt orders --link dr", "clusterlink mirror adopt --link dr --all"),
    "mirror update": ("clusterlink mirror update orders --retention 90d",),
    "mirror rebuild": ("clusterlink mirror rebuild orders",),
    "mirror clear-warnings": ("clusterlink mirror clear-warnings orders",),
    "mirror state-transition-error list": ("clusterlink mirror state-transition-error list orders",),
    "mirror delete": (
        "clusterlink mirror delete orders payments",
        "clusterlink mirror delete orders --delete-topic",
        "clusterlink mirror delete --link dr --all",
    ),
    "link list": ("clusterlink link list",),
    "link describe": ("clusterlink link describe dr",),
    "link create": (
        "clusterlink link create dr --remote-bootstrap-server broker-1:9092",
        "clusterlink link create dr --config client.properties",
        "clusterlink link create dr --remote-bootstrap-server broker-1:9092 --include-topics 'shop.*'",
        "clusterlink link create dr --remote-bootstrap-server broker-1:9093 --username mirror "
        "--password-file password.txt --config security.protocol=SASL_SSL,sasl.mechanism=SCRAM-SHA-512",
    ),
    "link group list": ("clusterlink link group list dr", "clusterlink link group list dr --topic orders"),
    "link update": (
        "clusterlink link update dr --config consumer.offset.sync.ms=5000",
        "clusterlink link update dr --password-file password.txt",
    ),
    "link delete": ("clusterlink link delete dr",),
    "link pause": ("clusterlink link pause dr",),
    "link resume": ("clusterlink link resume dr",),
    "link check": (
        "clusterlink link check dr",
        "clusterlink link check new --remote-bootstrap-server broker-1:9092 --topic orders",
    ),
    "link readiness": (
        "clusterlink link readiness dr",
        "clusterlink link readiness dr --max-lag 10s --ignore QUOTAS -o json",
    ),
    "link task list": ("clusterlink link task list dr",),
    "link configuration list": ("clusterlink link configuration list dr",),
    "link configuration update": ("clusterlink link configuration update dr --config acl.sync.ms=60000",),
    "route list": ("clusterlink route list",),
    "route describe": ("clusterlink route describe apps",),
    "route clients": ("clusterlink route clients apps", "clusterlink route clients apps -o json"),
    "route create": (
        "clusterlink route create apps --link dr --advertise kafka.example.com:9192",
        "clusterlink route create shop --link dr --advertise kafka.example.com:9292 --topic orders --topic payments",
    ),
    "route update": ("clusterlink route update apps --max-pause 10s", "clusterlink route update shop --all-topics"),
    "route delete": ("clusterlink route delete apps",),
    "route failover": ("clusterlink route failover apps --dry-run", "clusterlink route failover apps --yes"),
    "failover": ("clusterlink failover dr --dry-run", "clusterlink failover dr", "clusterlink failover dr --undo"),
    "failback": (
        "clusterlink failback dr --dry-run",
        "clusterlink failback dr --differences keep",
        "clusterlink failback dr --quiet-for 30s",
    ),
    "replay": (
        "clusterlink replay dr",
        "clusterlink replay dr --topic orders --topic payments",
    ),
    "cancel": ("clusterlink cancel failback-3fa2c1",),
    "switchover": (
        "clusterlink switchover apps --to local --dry-run",
        "clusterlink switchover apps --to local --max-pause 5s",
        "clusterlink switchover apps --to remote --yes -o json",
        "clusterlink switchover apps --cancel",
    ),
    "verify": (
        "clusterlink verify dr",
        "clusterlink verify dr orders --config clusterlink.toml --sample 5",
    ),
    "health": ("clusterlink health", "clusterlink health --engine dr-engine-1:7171 --tls"),
    "serve": ("clusterlink serve --config clusterlink.toml",),
    "gateway serve": (
        "clusterlink gateway serve --route apps --listen 127.0.0.1:9192",
        "clusterlink gateway serve --route apps --name gateway-1 --config gateway.toml",
        "clusterlink gateway serve --route apps --listen 0.0.0.0:9192 --workers 4 --http-listen 0.0.0.0:9191",
    ),
    "token new": ("clusterlink token new terraform --role admin", "clusterlink token new gateways --role gateway"),
    "connect": (
        "clusterlink connect --link dc --engine engine.example.com --token-file token --allow 'broker-*.internal:9092'",
    ),
    "state-key new": ("clusterlink state-key new",),
    "convert": (
        "clusterlink convert mm2.properties > main.tf",
        "clusterlink convert source-connector.json checkpoint-connector.json > main.tf",
        "clusterlink convert link.config group-filters.json > links.tf",
        "clusterlink convert terraform.tfstate > links.tf",
    ),
    "demo": (
        "clusterlink demo",
        "clusterlink demo --keep",
        "clusterlink demo --switchover",
        "clusterlink demo --disaster",
    ),
    "completion": (
        "clusterlink completion bash > ~/.local/share/bash-completion/completions/clusterlink",
        'clusterlink completion zsh > "${fpath[1]}/_clusterlink"',
        "clusterlink completion fish > ~/.config/fish/completions/clusterlink.fish",
    ),
    "help": ("clusterlink help mirror failover",),
}
