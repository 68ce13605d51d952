"""Child process with a log file, which can be stopped, killed and started again."""

import subprocess
import time
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path

_STOP_SECONDS = 40.0


class ChildProcess:
    """Base of the brokers, engines and applications that demos and tests run.

    Attributes:
        name: Name for messages.
        log_file: Log of all its runs.
    """

    def __init__(self, name: str, log_file: Path) -> None:
        self.name = name
        self.log_file = log_file
        self._process: subprocess.Popen[bytes] | None = None

    @property
    def running(self) -> bool:
        """Whether the process exists, suspended or not."""
        return self._process is not None and self._process.poll() is None

    @property
    def pid(self) -> int:
        """Process id.

        Raises:
            RuntimeError: The process is not running.
        """
        if self._process is None or not self.running:
            raise RuntimeError(f"{self.name} is not running")
        return self._process.pid

    def wait(self, deadline: float) -> int:
        """Wait at most `deadline` seconds until the process ends by itself, and return the exit code."""
        if self._process is None:
            raise RuntimeError(f"{self.name} was not started")
        return self._process.wait(deadline)

    def stop(self) -> int:
        """Stop the process with SIGTERM, or kill it if that takes too long, and return the exit code."""
        if self._process is None:
            return 0
        self._process.terminate()
        try:
            code = self._process.wait(_STOP_SECONDS)
        except subprocess.TimeoutExpired:
            self._process.kill()
            code = self._process.wait()
        self._process = None
        return code

    def kill(self) -> None:
        """Kill the process with SIGKILL and wait for its end."""
        if self._process is not None:
            self._process.kill()
            self._process.wait()
            self._process = None

    def log_tail(self, lines: int = 30) -> str:
        """Return the end of the log."""
        text = self.log_file.read_text(errors="replace") if self.log_file.exists() else ""
        return "\n".join(text.splitlines()[-lines:])

    def _spawn(
        self,
        command: Sequence[str],
        *,
        env: Mapping[str, str] | None = None,
        cwd: Path | None = None,
        output: Path | None = None,
    ) -> None:
        """Start the process. `output` gets its standard output, which by default goes to the log."""
        with self.log_file.open("ab") as log, (output or self.log_file).open("ab") as out:
            # A separate session, so that Ctrl-C in the terminal reaches only the parent, which then stops the child.
            self._process = subprocess.Popen(
                command, env=env, cwd=cwd, stdin=subprocess.DEVNULL, stdout=out, stderr=log, start_new_session=True
            )

    def _wait_until(self, is_ready: Callable[[], bool], seconds: float) -> None:
        """Wait until the process is ready.

        Raises:
            RuntimeError: It ended, or was not ready in time. The message contains the end of its log.
        """
        deadline = time.monotonic() + seconds
        while not is_ready():
            if not self.running:
                raise RuntimeError(f"{self.name} ended while starting; its log ends:\n{self.log_tail()}")
            if time.monotonic() > deadline:
                raise RuntimeError(f"{self.name} is not ready after {seconds:.0f} s:\n{self.log_tail()}")
            time.sleep(0.05)
