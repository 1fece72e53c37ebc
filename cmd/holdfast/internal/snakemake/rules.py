"""Reads a Snakefile as a job would, and writes what its rules declare as JSON.

Usage: python -c PROGRAM RESULT_FILE SNAKEMAKE_ARGUMENT...
rules.go describes the result. It runs on Python 3.7 and Snakemake 7, or later.
"""

from __future__ import annotations

import contextlib
import importlib
import json
import os
import runpy
import sys
from typing import Any

with contextlib.suppress(ImportError):  # from version 8 on, it must be imported first
    importlib.import_module("snakemake.cli")
io = importlib.import_module("snakemake.io")

PATH_MODULES = {"genericpath", "posixpath", "pathlib", "glob", "os"}

result_file = sys.argv.pop(1)
real_stat = os.stat
probed: set[str] = set()
absolute: set[str] = set()


def recording_stat(path: Any, *args: Any, **kwargs: Any) -> os.stat_result:  # noqa: ANN401
    """Record the paths that a Snakefile's own code finds, as by os.path.exists."""
    found = real_stat(path, *args, **kwargs)
    caller = sys._getframe(1)
    while caller.f_back:
        if str(caller.f_globals.get("__name__")).split(".")[0] not in PATH_MODULES:
            break
        caller = caller.f_back
    source = caller.f_code.co_filename
    in_snakefile = not source.endswith(".py") and not source.startswith("<")
    if in_snakefile and not isinstance(path, int):
        name = os.fsdecode(path)
        probed.add(os.path.abspath(name))
        if os.path.isabs(name):
            absolute.add(name)
    return found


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
        "mentions": repr([workflow.globals.get("config"), sorted(absolute)]),
    }
    with open(result_file, "w") as file:
        json.dump(result, file)
    os._exit(0)


# Snakemake calls check once it has read the Snakefile, before it plans any job.
importlib.import_module("snakemake.workflow").Workflow.check = report
setattr(os, "stat", recording_stat)  # noqa: B010
runpy.run_module("snakemake", run_name="__main__", alter_sys=True)
