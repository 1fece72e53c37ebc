"""Gives every reading of a workflow the same directory listings.

The order of a directory depends on its file system, and its content changes while the
workflow runs. Functions such as glob_wildcards pass both on to the rules.
"""

from __future__ import annotations

import glob
import os
import pathlib
from collections.abc import Callable, Iterator
from typing import Any

from plan_text import digest


class Scan:
    """Stands for the result of os.scandir."""

    def __init__(self, entries: list[Any]) -> None:
        self._entries = iter(entries)

    def __iter__(self) -> Iterator[Any]:
        return self

    def __next__(self) -> Any:  # noqa: ANN401
        return next(self._entries)

    def __enter__(self) -> Iterator[Any]:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def close(self) -> None:
        self._entries = iter(())


class Listings:
    """Records what os.listdir and os.scandir return, and repeats an earlier record.

    A record has the digests of each directory's names, so that it does not reveal
    ignored files.
    """

    def __init__(self, earlier: dict[str, list[str]]) -> None:
        self.earlier = earlier
        self.hides_new_names = True
        self.seen: dict[str, dict[str, None]] = {}
        self._listdir = os.listdir
        self._scandir = os.scandir
        vars(os).update(listdir=self.listdir, scandir=self.scandir)
        os.supports_fd.update([os.listdir, os.scandir])
        # In some versions of Python, pathlib and glob keep the functions in a class.
        for kind in [*vars(pathlib).values(), *vars(glob).values()]:
            for name, real in ("listdir", self._listdir), ("scandir", self._scandir):
                if isinstance(kind, type) and getattr(kind, name, None) is real:
                    setattr(kind, name, getattr(os, name))

    def take_record(self) -> dict[str, list[str]]:
        record = {directory: list(names) for directory, names in self.seen.items()}
        self.seen = {}
        return record

    def listdir(self, path: Any = None) -> list[Any]:  # noqa: ANN401
        return self._arrange(path, self._listdir(path), lambda name: name)

    def scandir(self, path: Any = None) -> Scan:  # noqa: ANN401
        return Scan(self._arrange(path, list(self._scandir(path)), lambda e: e.name))

    def _arrange(
        self,
        path: Any,  # noqa: ANN401
        entries: list[Any],
        name_of: Callable[[Any], Any],
    ) -> list[Any]:
        if isinstance(path, int):
            return entries
        directory = os.path.realpath(os.fsdecode(path or "."))
        found = {digest(os.fsdecode(name_of(entry))): entry for entry in entries}
        if directory in self.earlier:
            known = {key: found[key] for key in self.earlier[directory] if key in found}
            found = known if self.hides_new_names else {**known, **found}
        self.seen.setdefault(directory, {}).update(dict.fromkeys(found))
        return list(found.values())
