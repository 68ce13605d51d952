"""The commands and events of README.md, for adapters in Python. It imports no client library."""

import itertools
import json
import os
import sys
import threading
import traceback

PARTITIONS = 2
PAUSE_SECONDS = 0.1
RECORDS_IN_TRANSACTION = 3
ABORTS_EVERY = 5
CHANGE_SECONDS = 1
WORK_SECONDS = 1
CREATED, ALTERED, INCREMENTED = "1000000000", "2000000000", "3000000000"  # Values of retention.ms.

_CHANGES = ("create_topic", "alter_configs", "incremental_alter_configs")
_printing = threading.Lock()


class Member:
    """Client that a command has started.

    Attributes:
        task: Values of the command by their keys.
        closing: Event that the command `close` sets.
    """

    def __init__(self, name, task):
        self.name, self.task = name, task
        self.bootstrap, self.user, self.password = sys.argv[1:]
        self.closing = threading.Event()
        self._numbers = itertools.count()

    def say(self, event, **fields):
        with _printing:
            sys.stdout.write(json.dumps({"member": self.name, "event": event, **fields}) + "\n")
            sys.stdout.flush()

    def say_record(self, event, partition, offset, value):
        offset = -1 if offset is None else offset
        self.say(event, partition=partition, offset=offset, value=(value or b"").decode("latin-1"))

    def take(self, offset, key, value, timestamp):
        """Report a record of the command `read`, and return whether more are wanted."""
        key, value = (None if part is None else part.decode("latin-1") for part in (key, value))
        self.say("record", offset=offset, key=key, value=value, timestamp=timestamp)
        return next(self._numbers) + 1 < int(self.task["most"]) and offset < int(self.task["last"])

    def next_record(self):
        """Return the partition and the value of the next record to send."""
        number = next(self._numbers)
        return number % PARTITIONS, f"{self.name}:{number}".encode()

    def call(self, name, function):
        """Make an admin call, and report its result."""
        try:
            value = function()
        except Exception as error:
            self.say("result", call=name, error=repr(error))
        else:
            self.say("result", call=name, value=True if name in _CHANGES else value)
        if name in _CHANGES:
            self.closing.wait(CHANGE_SECONDS)


def serve(**works):
    """Run each command in a thread, with the function of its name. The function takes the member."""
    members = {}
    for line in sys.stdin:
        work, name, *pairs = line.split()
        if work == "close":
            members[name].closing.set()
        else:
            members[name] = Member(name, dict(pair.split("=", 1) for pair in pairs))
            threading.Thread(target=_run, args=(works[work], members[name])).start()
    os._exit(0)  # Members that are stuck in their library must not keep the process.


def _run(work, member):
    try:
        work(member)
    except Exception as error:
        traceback.print_exc()
        member.say("closed", error=repr(error))
    else:
        member.say("closed")
