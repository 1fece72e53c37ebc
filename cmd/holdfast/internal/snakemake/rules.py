"""Reads a Snakefile as a job would, and writes what its rules declare as JSON.

Usage: python -c PROGRAM RESULT_FILE SNAKEMAKE_ARGUMENT...
rules.go describes the result. It runs on Python 3.7 and Snakemake 7, or later.
"""

from __future__ import annotations

import contextlib
import glob
import importlib
import json
import os
import pathlib
import runpy
import sys
from collections.abc import Iterator
from types import FrameType
from typing import Any

with contextlib.suppress(ImportError):  # from version 8 on, it must be imported first
    importlib.import_module("snakemake.cli")
io = importlib.import_module("snakemake.io")

PATH_MODULES = {"genericpath", "posixpath", "pathlib", "glob", "os", "configparser"}
MACHINE_VARIABLES = {"PWD", "TEMP", "TMP", "TMPDIR"}  # these should differ in a task

result_file = sys.argv.pop(1)
real_stat = os.stat
probed: set[str] = set()
absolute: set[str] = set()
opened: set[str] = set()
written: set[str] = set()
variables: set[str] = set()
assigned: set[str] = set()


def called_by_snakefile(through: set[str] | None) -> bool:
    """Tell whether a Snakefile called our caller, through only these modules.

    None allows any library, but not what Snakemake or an import does by itself.
    """
    caller: FrameType | None = sys._getframe(2)
    while caller:
        source = caller.f_code.co_filename
        if not source.endswith(".py") and not source.startswith("<"):
            return True
        module = str(caller.f_globals.get("__name__")).split(".")[0]
        if through is None and module in ("snakemake", "importlib"):
            return False
        if through is not None and module not in through:
            return False
        caller = caller.f_back
    return False


def record(path: Any) -> None:  # noqa: ANN401
    name = os.fsdecode(path)
    if os.path.abspath(name) not in written:
        probed.add(os.path.abspath(name))
    if os.path.isabs(name):
        absolute.add(name)


def recording_stat(path: Any, *args: Any, **kwargs: Any) -> os.stat_result:  # noqa: ANN401
    """Record the paths that a Snakefile's own code finds, as by os.path.exists."""
    found = real_stat(path, *args, **kwargs)
    if called_by_snakefile(PATH_MODULES) and not isinstance(path, int):
        record(path)
    return found


def audit(event: str, args: tuple[Any, ...]) -> None:
    """Record the files that a Snakefile opens, and the directories that it lists."""
    if event not in ("open", "os.listdir", "os.scandir") or isinstance(args[0], int):
        return
    name = os.fsdecode(args[0] or ".")
    if event != "open":
        if called_by_snakefile(PATH_MODULES) and os.path.isdir(name):
            record(name)
            for child in os.listdir(name):
                record(os.path.join(name, child))
    elif called_by_snakefile(None):
        if args[2] & (os.O_WRONLY | os.O_RDWR):
            written.add(os.path.abspath(name))
        elif os.path.abspath(name) not in written:
            opened.add(os.path.abspath(name))
            if called_by_snakefile(PATH_MODULES):
                record(name)


def watch_glob(owner: object, name: str) -> None:
    """Record only the matches: the task may lack the rest of their directories."""
    real = getattr(owner, name)

    def recording(*args: Any, **kwargs: Any) -> Iterator[Any]:  # noqa: ANN401
        for match in real(*args, **kwargs):
            if called_by_snakefile(PATH_MODULES):
                root = kwargs.get("root_dir")
                record(os.path.join(root, match) if root else match)
            yield match

    setattr(owner, name, recording)


def watch_glob_wildcards() -> None:
    real = io.glob_wildcards

    def recording(pattern: Any, *args: Any, **kwargs: Any) -> Any:  # noqa: ANN401
        found = real(pattern, *args, **kwargs)
        for values in zip(*found):
            record(io.apply_wildcards(str(pattern), dict(zip(found._fields, values))))
        return found

    for name, module in list(sys.modules.items()):
        if name.startswith("snakemake") and vars(module).get("glob_wildcards") is real:
            vars(module)["glob_wildcards"] = recording


def watch_variables(method: str) -> None:
    """Record the variables that a Snakefile would silently do without."""
    real = getattr(type(os.environ), method)

    def recording(environ: Any, key: Any, *args: Any, **kwargs: Any) -> Any:  # noqa: ANN401
        if method == "__setitem__":
            assigned.add(key)
        elif called_by_snakefile({"os"}) and key not in assigned:
            default = args[0] if args else kwargs.get("default")
            if environ.get(key, default) != default:
                variables.add(os.fsdecode(key))
        return real(environ, key, *args, **kwargs)

    setattr(type(os.environ), method, recording)


def describe(file: Any) -> dict[str, Any]:  # noqa: ANN401
    marks = {name: f"\0{name}\0" for name in io.get_wildcard_names(file)}
    return {
        "pattern": io.apply_wildcards(str(file), marks),
        "update": io.is_flagged(file, "update"),
        "transient": any(io.is_flagged(file, f) for f in ("temp", "pipe", "service")),
    }


def describe_rule(rule: Any) -> dict[str, Any]:  # noqa: ANN401
    logs = [*rule.log, rule.benchmark] if rule.benchmark else rule.log
    return {
        "outputs": [describe(file) for file in rule.output],
        "logs": [describe(file) for file in logs],
        "checkpoint": rule.is_checkpoint,
    }


def report(workflow: Any) -> None:  # noqa: ANN401
    sources = [str(file) for file in (*workflow.linemaps, *workflow.configfiles)]
    result = {
        "rules": {rule.name: describe_rule(rule) for rule in workflow.rules},
        "sources": [os.path.abspath(file) for file in sources if os.path.isfile(file)],
        "probed": sorted(probed),
        "opened": sorted(opened),
        "written": sorted(written),
        "variables": sorted(variables - MACHINE_VARIABLES),
        "mentions": repr([workflow.globals.get("config"), sorted(absolute)]),
    }
    with open(result_file, "w") as file:
        json.dump(result, file)
    os._exit(0)


# Snakemake calls check once it has read the Snakefile, before it plans any job.
importlib.import_module("snakemake.workflow").Workflow.check = report
setattr(os, "stat", recording_stat)  # noqa: B010
watch_glob(glob, "iglob")
watch_glob(pathlib.Path, "glob")
watch_glob(pathlib.Path, "rglob")
watch_glob_wildcards()
for method in "get", "setdefault", "__contains__", "__setitem__":
    watch_variables(method)
if sys.version_info >= (3, 8):
    sys.addaudithook(audit)
runpy.run_module("snakemake", run_name="__main__", alter_sys=True)
