"""Brings back the files that calls write."""

import os
import pickle
import shutil
import sys
import tarfile
import tempfile
from pathlib import Path, PurePath

from . import _runner
from ._errors import HoldfastError

_SHOWN = 5  # names in a warning


class Outputs:
    """Copies the outputs of an executor's tasks into a directory, from one thread."""

    def __init__(self, directory: Path) -> None:
        self._directory = directory
        self._copied: set[str] = set()
        self._warned: set[str] = set()

    def receive(self, path: Path, task_id: str) -> None:
        """Copy what a task wrote out of the tar of its outputs.

        Unchanged inputs among them are left, as they could replace newer results.
        """
        with tarfile.open(path, "r:") as archive:
            entries = {entry.name: entry for entry in archive}
            if _runner.CHANGES not in entries:
                return
            changes = archive.extractfile(_runner.CHANGES)
            assert changes
            changed = set(pickle.load(changes))
            copied = changed & entries.keys()
            for name in sorted(copied):
                try:
                    self._copy(archive, entries[name])
                except (OSError, ValueError) as error:
                    raise HoldfastError(
                        f"cannot copy back {name!r}: {error}: "
                        f"try holdfast files {task_id} --to DIR"
                    ) from error
        self._warn_once(
            "changed files that are not copied back: {}. To keep a file, write it "
            "below the current directory and name it in outputs=",
            task_id,
            changed - copied,
        )
        self._warn_once(
            "replaced the output of another task: {}. Tasks do not see each other's "
            "files, so give each call a file of its own",
            task_id,
            copied & self._copied,
        )
        self._copied |= copied

    def _copy(self, archive: tarfile.TarFile, entry: tarfile.TarInfo) -> None:
        """Replace a file at once. A link arrives as a copy of its target."""
        name = PurePath(entry.name)
        if name.anchor or ".." in name.parts:
            raise ValueError("it is outside the directory")
        try:
            content = archive.extractfile(entry)
        except (KeyError, RecursionError):  # a broken link
            content = None
        if content is None:
            raise ValueError("it is neither a file nor a link to one")
        target = self._directory / name
        target.parent.mkdir(parents=True, exist_ok=True)
        with tempfile.TemporaryDirectory(
            prefix=".holdfast-", dir=target.parent
        ) as temp:
            fresh = Path(temp, "file")
            fresh.touch(0o666 if entry.issym() else entry.mode & 0o777 | 0o600)
            with fresh.open("wb") as file:
                shutil.copyfileobj(content, file)
            os.replace(fresh, target)

    def _warn_once(self, message: str, task_id: str, names: set[str]) -> None:
        if not names or message in self._warned:
            return
        self._warned.add(message)
        shown = ", ".join(map(repr, sorted(names)[:_SHOWN]))
        if len(names) > _SHOWN:
            shown += f" and {len(names) - _SHOWN} others"
        sys.stderr.write(f"holdfast: task {task_id} {message.format(shown)}\n")
