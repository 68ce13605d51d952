"""The plugin when Terraform starts it, and the command line tool when a user does."""

import gc
import os
import signal
import sys

from clusterlink_provider import COOKIE

_COMMAND = "terraform-provider-clusterlink"


def main() -> None:
    """Run the plugin or the command.

    Each imports only what it needs, because Terraform starts the plugin three times for each plan.
    """
    name, value = COOKIE
    if len(sys.argv) > 1 or os.environ.get(name) != value:
        from clusterlink_provider.install.cli import run

        sys.exit(run(sys.argv[1:]))

    # Ctrl-C reaches the whole process group, but Terraform decides what to do and calls
    # StopProvider. Ignore the signal before the imports, because they take long enough to be
    # interrupted.
    signal.signal(signal.SIGINT, signal.SIG_IGN)

    gc.disable()  # Until the server runs. All that the imports create stays, so looking for garbage only takes time.
    try:
        from clusterlink_provider.framework.server import Service
        from clusterlink_provider.plugin.parent import is_destroying
        from clusterlink_provider.plugin.process import serve
        from clusterlink_provider.resources.provider import ClusterlinkProvider

        serve(Service(ClusterlinkProvider(), is_destroying).handler())
    except Exception as error:
        # If a plugin does not start, Terraform shows only the first line of its standard output.
        line = f"the clusterlink provider cannot start ({type(error).__name__}: {error}); run: {_COMMAND} doctor\n"
        os.write(1, line.encode())
        raise


if __name__ == "__main__":
    main()
