"""Call an engine: its address, the credentials, and failures in the words of an operator."""

import argparse
import os
import re
from pathlib import Path
from typing import cast

import grpc

from clusterlink_engine import __version__
from clusterlink_engine.base.errors import FailedPreconditionError
from clusterlink_engine.cli.shared import confluent
from clusterlink_engine.cli.shared.checked_channel import CheckedChannel
from clusterlink_engine.cli.shared.common import UsageError, suggestion
from clusterlink_engine.cli.shared.output import print_error
from clusterlink_engine.cli.shared.parser import (
    CA_VARIABLE,
    DEFAULT_ENDPOINT,
    DEFAULT_PORT,
    ENDPOINT_VARIABLE,
    EXIT_BAD_ARGUMENTS,
    EXIT_FAILURE,
    TOKEN_VARIABLE,
)
from clusterlink_engine.configs import text
from clusterlink_engine.configs.errors import ConfigError
from clusterlink_proto.channel import (
    COMMAND_LINE,
    PROXY_VARIABLE,
    SERVER_NAME_VARIABLE,
    CredentialsError,
    NoAddressError,
    Tls,
    addresses,
    open_channel,
    proxy_advice,
    why_refused,
    why_unreachable,
)
from clusterlink_proto.link.addresses import quoted
from clusterlink_proto.rpc import DETAILS_KEY

# The default of 4 MiB is too small for a list of some ten thousand mirror topics.
_OPTIONS = (("grpc.max_receive_message_length", -1), COMMAND_LINE)

_HOST = re.compile(r"[\w.-]+|\[[0-9A-Fa-f:.%]+\]")


def run(options: argparse.Namespace) -> int:
    """Run a command and return the exit code. An error of the engine is printed as one line on standard error."""
    # Scripts must be able to tell "unhealthy" from "unknown".
    exit_failure: int = getattr(options, "exit_failure", EXIT_FAILURE)
    try:
        with connect(options) as opened:
            channel = _with_version_check(opened, options)
            confluent.check_common_options(channel, options)
            try:
                code: int = options.run(channel, options)
            except grpc.RpcError as error:
                print_error(explain(error, options) + _suggestion(channel, error))
                return exit_failure
            return code
    except (UsageError, CredentialsError) as error:
        print_error(str(error))
        return EXIT_BAD_ARGUMENTS
    except FailedPreconditionError as error:
        print_error(str(error))
        return exit_failure
    except ConfigError as error:
        for line in error.lines():
            print_error(line)
        return EXIT_BAD_ARGUMENTS
    except grpc.RpcError as error:
        print_error(explain(error, options))
        return exit_failure
    except ValueError as error:  # A message cannot contain the argument, for example a number with 20 digits.
        print_error(f"an argument has an impossible value: {error}")
        return EXIT_BAD_ARGUMENTS
    except KeyboardInterrupt:
        print_error("interrupted; the engine continues the operation.")
        return EXIT_FAILURE


def _with_version_check(channel: grpc.Channel, options: argparse.Namespace) -> grpc.Channel:
    if not getattr(options, "checks_version", True):
        return channel
    return cast("grpc.Channel", CheckedChannel(channel, endpoint(options)))


def connect(options: argparse.Namespace) -> grpc.Channel:
    """Return a channel to the engine that the options name.

    Raises:
        UsageError: The address is a URL.
        ConfigError: A file cannot be read.
        CredentialsError: A token or certificate is unusable.
    """
    all_options = (*_OPTIONS, *getattr(options, "channel_options", ()))
    # A gateway connects again after a renewal of its certificates. A new token may not be valid yet then.
    if not hasattr(options, "first_token"):
        options.first_token = token_of(options)
    return open_channel(
        endpoint(options), token=options.first_token, tls=_tls(options), proxy=_proxy(options), options=all_options
    )


def endpoint(options: argparse.Namespace) -> str:
    """Return the addresses of the engine, with commas between. A port that is missing is the default port of the API.

    Raises:
        UsageError: An address is a URL, or the list is malformed.
    """
    given: str = options.engine or os.environ.get(ENDPOINT_VARIABLE) or DEFAULT_ENDPOINT
    if given.startswith("unix:"):
        return given
    if "://" in given or "@" in given:
        raise UsageError(
            f"{quoted(given)} is not an address of the API; write it as HOST:PORT, for example {DEFAULT_ENDPOINT}"
        )
    each = addresses(given)
    if any(re.search(r"[\s,]", address) for address in each):
        raise UsageError(
            f"{quoted(given)} is not a list of addresses; write it as HOST:PORT,HOST:PORT, with commas between"
        )
    return ",".join(map(_with_port, each))


def _with_port(given: str) -> str:
    if given.count(":") > 1 and not given.startswith("["):
        given = f"[{given}]"
    return f"{given}:{DEFAULT_PORT}" if _HOST.fullmatch(given) else given


def explain(error: grpc.RpcError, options: argparse.Namespace) -> str:
    """Return why a call failed, and what to do."""
    code, details = error.code(), error.details() or ""
    address = endpoint(options)
    if code is grpc.StatusCode.UNAUTHENTICATED and details.startswith("Authentication required"):
        return f"{details} For a token, set ${TOKEN_VARIABLE} or use --token-file."
    if any(entry.key == DETAILS_KEY for entry in error.trailing_metadata() or ()):
        return str(details)
    if isinstance(error, NoAddressError):
        advice = f"check that the engine runs, and that --engine or ${ENDPOINT_VARIABLE} has its addresses"
        return f"{details}; {advice}{_about_proxy(options)}"
    if code is grpc.StatusCode.UNAVAILABLE:
        refused = why_refused(details, _tls(options))
        if refused:
            return f"cannot connect to the engine at {address}: {refused}"
        cause = why_unreachable(details)
        return (
            f"the engine at {address} does not respond{f' ({cause})' if cause else ''}; check that it runs, and that "
            f"--engine or ${ENDPOINT_VARIABLE} is its address{_about_proxy(options)}"
        )
    if code is grpc.StatusCode.DEADLINE_EXCEEDED:
        return f"the engine at {address} did not respond in time; it may still finish what this command has started"
    if code is grpc.StatusCode.UNIMPLEMENTED:
        return (
            f"the program at {address} does not know this command; it is not an engine, or its version is not "
            f"{__version__}, as here"
        )
    if code is grpc.StatusCode.RESOURCE_EXHAUSTED and "larger than max" in details:
        return (
            f"the request is too large for the engine ({details}); use a smaller CA file or fewer filters, or raise "
            "api.max_message_bytes in the engine's settings"
        )
    if code in (grpc.StatusCode.UNKNOWN, grpc.StatusCode.INTERNAL):
        return f"the engine at {address} failed unexpectedly ({details}); its log has the details"
    return str(details)


def _suggestion(channel: grpc.Channel, error: grpc.RpcError) -> str:
    if error.code() is not grpc.StatusCode.NOT_FOUND:
        return ""
    reason, about = reason_of(error)
    return (
        suggestion(channel, about.get("name", ""), about.get("link", "")) if reason == "MIRROR_TOPIC_NOT_FOUND" else ""
    )


def reason_of(error: grpc.RpcError) -> tuple[str, dict[str, str]]:
    """Return the engine's code for an error, and the names that it is about. Both are empty for other errors."""
    from google.rpc import error_details_pb2, status_pb2  # Needed only for mistakes.

    info = error_details_pb2.ErrorInfo()
    for entry in (entry for entry in error.trailing_metadata() or () if entry.key == DETAILS_KEY):
        for detail in status_pb2.Status.FromString(entry.value).details:
            detail.Unpack(info)
    return info.reason, dict(info.metadata)


def token_of(options: argparse.Namespace) -> str:
    """Return the token in --token-file or in the environment, or nothing."""
    if options.token_file is not None:
        return text.read(options.token_file, "--token-file").strip()
    return os.environ.get(TOKEN_VARIABLE, "")


def ca_file(options: argparse.Namespace) -> Path | None:
    """Return the file with the CAs of the engine. Both --ca-file and --tls override the environment."""
    given: Path | None = options.ca_file
    if given is not None or options.tls or not (name := os.environ.get(CA_VARIABLE)):
        return given
    return Path(name)


def _tls(options: argparse.Namespace) -> Tls | None:
    file = ca_file(options)
    if file is not None and options.ca_file is None and not os.access(file, os.R_OK):
        raise CredentialsError(f'${CA_VARIABLE} is "{file}", which cannot be read; correct or remove it')
    ca, certificate = (None if path is None else text.read(path) for path in (file, options.certificate_file))
    key = None if options.key_file is None else text.read(options.key_file, "--key-file")
    if not (options.tls or options.server_name or ca or certificate or key):
        return None
    return Tls(ca, certificate, key, options.server_name or os.environ.get(SERVER_NAME_VARIABLE) or None)


def _proxy(options: argparse.Namespace) -> str:
    """Return the URL of the proxy for the engine. An empty option overrides the environment."""
    given: str | None = options.engine_proxy
    return os.environ.get(PROXY_VARIABLE, "") if given is None else given


def _about_proxy(options: argparse.Namespace) -> str:
    advice = proxy_advice(endpoint(options), _proxy(options), f"Use --engine-proxy or ${PROXY_VARIABLE}.")
    return f".{advice}" if advice else ""
