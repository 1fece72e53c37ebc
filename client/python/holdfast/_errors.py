from typing import Any

from ._runner import VERSION_MISMATCH

_TAIL_LINES = 10


class HoldfastError(Exception):
    """A call could not be submitted or followed, or its task failed."""


class TaskFailed(HoldfastError):
    """A task ended without a result, as at a limit.

    `task` is what `holdfast get --json` prints, without the spec.
    """

    def __init__(self, task: dict[str, Any]) -> None:
        super().__init__(task)
        self.task = task

    @property
    def reason(self) -> str:
        """How the last attempt ended, such as "timeout" or "out_of_memory"."""
        return self.task.get("result", {}).get("reason", self.task["state"])

    def __str__(self) -> str:
        result = self.task.get("result", {})
        details = [self.reason, result.get("signal"), result.get("message")]
        if self.reason == "exit":
            details[0] = f"exit code {result.get('exit_code')}"
        summary = f"task {self.task['id']} {self.task['state']}: "
        summary += "; ".join(filter(None, details))
        tail = result.get("tail", "").splitlines()[-_TAIL_LINES:]
        return "\n".join([summary, *tail])


class VersionMismatch(TaskFailed):
    """The task's Python differs from this one, so it cannot run the pickled code."""


class RemoteError(RuntimeError):
    """Stands for a call's exception that cannot be rebuilt in this process.

    `type_name` is that of its class, with the module, and `message` its text.
    """

    def __init__(self, type_name: str, message: str) -> None:
        super().__init__(type_name, message)
        self.type_name = type_name
        self.message = message

    def __str__(self) -> str:
        return f"{self.type_name}: {self.message}"


class RemoteTraceback(Exception):
    """The cause of an exception that a call raised: its traceback in the task."""


def failure_of(task: dict[str, Any]) -> TaskFailed:
    if task.get("result", {}).get("exit_code") == VERSION_MISMATCH:
        return VersionMismatch(task)
    return TaskFailed(task)
