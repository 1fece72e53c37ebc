"""Keeps Dask from relying on local directories, which tasks do not share."""

import contextlib
import itertools
import os
import sys
import threading
from collections.abc import Iterator, Sequence
from pathlib import PurePosixPath
from typing import Any

from ._errors import HoldfastError

_lock = threading.Lock()  # guards the next two
_executors = 0
_changes = contextlib.ExitStack()


def _setting() -> str:
    """Return the name of the shuffle's setting, which Dask has changed twice."""
    renamed = getattr(sys.modules.get("dask.config"), "deprecations", {})
    name = "shuffle"
    while renamed.get(name):
        name = renamed[name]
    return name


@contextlib.contextmanager
def shuffling_with_tasks() -> Iterator[None]:
    """Change Dask's default, if it is imported, until the last executor has ended."""
    global _executors
    with _lock:
        _executors += 1
        config = sys.modules.get("dask.config")
        if config and config.get(_setting(), None) is None:
            _changes.enter_context(config.set({_setting(): "tasks"}))
    try:
        yield
    finally:
        with _lock:
            _executors -= 1
            if _executors == 0:
                _changes.close()


def refuse_local_store(kind: type) -> None:
    """Refuse to send a store of partd: each task would fill a copy of its own."""
    if str(kind.__module__).startswith("partd."):
        raise HoldfastError(
            "this Dask graph shuffles through a local directory, which tasks do not "
            "share, so it would lose its rows: before you build the graph, call "
            f'dask.config.set({{"{_setting()}": "tasks"}}), and do not ask for "disk"'
        )


def mount_points(flags: Sequence[str]) -> list[str]:
    """Return where --mount and --volume, as SOURCE[:/target][:mode], put something."""
    words = [word for flag in flags for word in flag.split("=", 1)]
    points = []
    for flag, value in itertools.pairwise(words):
        if flag in ("--mount", "--volume"):
            source, *rest = value.split(":")
            targets = (part for part in rest if part.startswith("/"))
            points.append(next(targets, os.path.abspath(source)))
    return points


def refuse_lost_file(obj: Any, mounts: list[str]) -> None:  # noqa: ANN401
    """Refuse a file that to_csv or to_textfiles would write inside a task's sandbox."""
    core = sys.modules.get("fsspec.core")
    if core is None or not isinstance(obj, core.OpenFile) or "r" in obj.mode:
        return
    is_mounted = any(PurePosixPath(obj.path).is_relative_to(top) for top in mounts)
    if getattr(obj.fs, "local_file", False) and not is_mounted:
        raise HoldfastError(
            f"a task would write {obj.path} in its own sandbox, which is deleted: "
            "compute the result, and write it in this process"
        )
