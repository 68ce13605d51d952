"""The Compose file for a first try, without Docker."""

from clusterlink_engine.cli import main
from clusterlink_engine.devkit.kafka import DEFAULT_VERSION
from clusterlink_engine.settings import load
from tests.support.tutorial import FILE, commands, services


def test_the_engine_accepts_its_settings_and_serves_only_its_own_machine() -> None:
    engine = services()["engine"]
    options = main.make_parser().parse_args(engine["command"])
    assert (options.command, options.config) == ("serve", None)
    settings = load(None, engine["environment"])
    assert settings.api.is_local
    assert settings.http.is_local


def test_the_commands_of_the_tutorial_exist() -> None:
    asked = [arguments for verb, *arguments in commands() if verb == "exec"]
    assert len(asked) == 4
    for service, program, *arguments in asked:
        assert service in services()
        if program == "clusterlink":
            main.make_parser().parse_args(arguments)


def test_files_exist_and_ports_are_open_only_to_this_machine() -> None:
    for name, service in services().items():
        for volume in service.get("volumes", ()):
            source, _, rest = volume.partition(":")
            assert (FILE.parent / source).is_file(), volume
            assert rest.endswith(":ro"), volume
        assert all(port.startswith("127.0.0.1:") for port in service.get("ports", ())), name
        assert name == "engine" or ":" in service["image"], "a version, so that it works tomorrow"
        assert "kafka" not in service["image"] or service["image"].endswith(f":{DEFAULT_VERSION}")
