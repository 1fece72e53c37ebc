"""The connection to the cluster: a `holdfast task-pipe` process."""

import contextlib
import json
import queue
import subprocess
import sys
import threading
from collections.abc import Iterator, Sequence
from typing import Any

from ._errors import HoldfastError

_VERSION = 1  # of the protocol


class Pipe:
    """Sends requests without blocking, and yields the responses."""

    def __init__(self, program: str, flags: Sequence[str]) -> None:
        self._program = program
        self._connection: list[str] = []  # the flags that lead to the same cluster
        try:
            self._process = subprocess.Popen(
                [program, "task-pipe", *flags],
                stdin=subprocess.PIPE,
                stdout=subprocess.PIPE,
                stderr=subprocess.PIPE,
                encoding="utf-8",
                errors="replace",
                start_new_session=True,  # Ctrl-C is for this process to handle
            )
        except OSError as error:
            raise HoldfastError(
                f"cannot run {program}: {error.strerror}: "
                "install the holdfast command, or give its path as cli="
            ) from error
        self._requests: queue.SimpleQueue[str | None] = queue.SimpleQueue()
        self._threads = [threading.Thread(target=self._write, daemon=True)]
        self._threads[0].start()
        try:
            self._greet()
        except BaseException:
            self._process.terminate()
            self.finish()
            self.wait()
            raise
        self._threads.append(threading.Thread(target=self._relay, daemon=True))
        self._threads[1].start()

    def _greet(self) -> None:
        greeting = next(self.responses(), None)
        if greeting is None:
            assert self._process.stderr
            raise HoldfastError(self._process.stderr.read().strip())
        if greeting.get("version") != _VERSION or not greeting.get("announces"):
            raise HoldfastError(
                "the holdfast command and this package differ: "
                "install both from the same release"
            )
        self._connection = greeting.get("connection", [])

    def read_log(self, task_id: str, stderr: bool) -> str:
        """Return a task's output. It also works after the process has ended."""
        command = [self._program, "logs", *self._connection, task_id]
        if stderr:
            command.append("--stderr")
        done = subprocess.run(
            command,
            stdin=subprocess.DEVNULL,
            capture_output=True,
            encoding="utf-8",
            errors="replace",
            check=False,
        )
        if done.returncode != 0:
            raise HoldfastError(done.stderr.strip())
        return done.stdout

    def send(self, request: dict[str, Any]) -> None:
        self._requests.put(json.dumps(request) + "\n")

    def responses(self) -> Iterator[dict[str, Any]]:
        assert self._process.stdout
        for line in self._process.stdout:
            yield json.loads(line)

    def finish(self) -> None:
        """End the requests. The process cancels what is unfinished, and exits."""
        self._requests.put(None)

    def wait(self) -> int:
        """Return the exit code of the process, after finish."""
        for thread in self._threads:
            thread.join()
        for stream in self._process.stdout, self._process.stderr:
            assert stream
            stream.close()
        return self._process.wait()

    def _write(self) -> None:
        assert self._process.stdin
        # If the process has ended, the reader of its responses reports that.
        with contextlib.suppress(OSError), self._process.stdin as stdin:
            while line := self._requests.get():
                stdin.write(line)
                stdin.flush()

    def _relay(self) -> None:
        """Copy warnings to sys.stderr, which in a notebook is not descriptor 2."""
        assert self._process.stderr
        for line in self._process.stderr:
            sys.stderr.write(line)
