"""Starts Snakemake for one job, and looks at that job before it runs.

Usage: python plan.py MODE -m snakemake ARGUMENT...

resolve  On the user's machine: write what the job would do, and exit.
check    In the task: run the job only if it would do the same.
repeat   In a process that the task's Snakemake starts: only repeat the listings.

plan.go describes the JSON files, which are beside this one. It runs on Python 3.7 and
Snakemake 7, or later.
"""

from __future__ import annotations

import atexit
import contextlib
import importlib
import json
import os
import runpy
import shlex
import sys
from collections.abc import Callable, Iterator
from typing import Any, NoReturn

HERE = os.path.dirname(os.path.abspath(__file__))
sys.path.insert(0, HERE)  # an interpreter with -P or -I leaves it out

from plan_listings import Listings
from plan_text import PIECE, SOURCE_CACHE, digest, pieces_of, title_of

SHOWN = 3  # differences


def load(name: str) -> Any:  # noqa: ANN401
    with open(os.path.join(HERE, name), encoding="utf-8") as file:
        return json.load(file)


def leave(code: int) -> NoReturn:
    """Exit without an exception, which Snakemake would report as its own failure."""
    atexit._run_exitfuncs()  # removes its temporary directories
    sys.stderr.flush()
    os._exit(code)


def before(owner: Any, method: str, hook: Callable[..., None]) -> None:  # noqa: ANN401
    real = getattr(owner, method)

    def hooked(*args: Any, **kwargs: Any) -> Any:  # noqa: ANN401
        hook(*args)
        return real(*args, **kwargs)

    setattr(owner, method, hooked)


def fix_threads(threads: int, rule: str) -> None:
    """Use the planned threads, which Snakemake would fit to each machine's CPUs."""
    for at, word in enumerate(sys.argv):
        if word == "all" and sys.argv[at - 1] == "--cores":
            sys.argv[at] = str(max(threads, 1))
    if rule and threads:
        sys.argv += ["--set-threads", f"{rule}={threads}"]


def submitted_and_resolved(
    request: dict[str, Any], jobs: list[Any]
) -> Iterator[tuple[str, object, object]]:
    """Pair what the job script reveals of the plan with what this process found."""
    properties = json.loads(request["properties"])
    products = {file for job in jobs for file in (*job.output, *job.log, job.benchmark)}
    for job in jobs:
        title = title_of(job)
        if properties["type"] == "single" and properties["input"] is not None:
            yield f"input of {title}", properties["input"], job.input
        else:  # the script has one list, in which this job's files are together
            own = [file for file in job.input if file not in products]
            listed = request["inputs"] or []
            parts = (listed[at : at + len(own)] for at in range(len(listed) + 1))
            if own not in parts:
                yield f"input of {title}", listed, own
        if properties["type"] != "single":
            continue
        yield f"wildcards of {title}", properties["wildcards"], job.wildcards_dict
        yield f"log of {title}", properties["log"], job.log
        if properties["output"] is not None:
            yield f"output of {title}", properties["output"], job.output
        for name, value in properties.get("params", {}).items():
            yield f"params.{name} of {title}", value, dict(job.params.items()).get(name)


def difference_from_script(request: dict[str, Any], jobs: list[Any]) -> str:
    for subject, *values in submitted_and_resolved(request, jobs):
        is_unordered = subject.startswith("wildcards")
        planned, found = (
            SOURCE_CACHE.sub("", json.dumps(v, default=repr, sort_keys=is_unordered))
            for v in values
        )
        if planned != found and "<TBD>" not in planned:  # left for the job to decide
            at = max(0, len(os.path.commonprefix([planned, found])) - PIECE // 2)
            return (
                f"{subject} as planned: {planned[at : at + PIECE]}\n"
                f"{subject} when read again: {found[at : at + PIECE]}"
            )
    return ""


def sources_of(workflow: Any, jobs: list[Any]) -> list[str]:  # noqa: ANN401
    files = [str(file) for file in (*workflow.linemaps, *workflow.configfiles)]
    for job in jobs:
        script = job.rule.script or job.rule.notebook
        if script:
            files.append(os.path.join(str(job.rule.basedir), str(script)))
    return [os.path.abspath(file) for file in files if os.path.isfile(file)]


def places_of(trees: list[str], sources: list[str]) -> dict[str, str]:
    """Return the task's paths by the user's, as newLayout in layout.go decides them."""
    places = trees + [file for file in sources if not file.startswith("/usr/")]
    root = os.path.commonpath(places)
    return {p: os.path.normpath("/work/" + os.path.relpath(p, root)) for p in places}


def declared(file: Any) -> dict[str, Any]:  # noqa: ANN401
    is_flagged = importlib.import_module("snakemake.io").is_flagged
    return {
        "path": file,
        "update": is_flagged(file, "update"),
        "transient": any(is_flagged(file, f) for f in ("temp", "pipe", "service")),
    }


class Reading:
    """One reading of the workflow: first its Snakefile, then the job's functions."""

    def __init__(self) -> None:
        self.request = load("request.json")
        self.listings = Listings(load("listings.json") or {})
        self.listed_by_snakefile: dict[str, list[str]] = {}
        self.written: set[str] = set()

    def audit(self, event: str, args: tuple[Any, ...]) -> None:
        is_write = event == "open" and args[2] & (os.O_WRONLY | os.O_RDWR)
        if is_write and not isinstance(args[0], int):
            self.written.add(os.path.abspath(os.fsdecode(args[0])))

    def end_snakefile(self, *_: object) -> None:
        """From here on new files count, such as those that a checkpoint has made."""
        self.listed_by_snakefile = self.listings.take_record()
        self.listings.earlier = self.request.get("job_listings", {})
        self.listings.hides_new_names = False

    def resolve(self, _: object, workflow: Any, *__: object) -> None:  # noqa: ANN401
        jobs = list(workflow.persistence.dag.targetjobs)
        sources = sources_of(workflow, jobs)
        places = places_of(self.request["trees"], sources)
        pieces = pieces_of(jobs, places)
        logs = [file for job in jobs for file in (*job.log, job.benchmark) if file]
        commands = [job.rule.shellcmd for job in jobs]
        plan = {
            "difference": difference_from_script(self.request, jobs),
            "pieces": pieces,
            "digests": {label: digest(piece) for label, piece in pieces.items()},
            "places": places,
            "outputs": [declared(file) for job in jobs for file in job.output],
            "logs": [declared(file) for file in logs],
            "sources": sources,
            "written": sorted(self.written),
            "checkpoints": any(rule.is_checkpoint for rule in workflow.rules),
            "mentions": repr([workflow.globals.get("config"), commands]),
            "listings": self.listed_by_snakefile,
            "job_listings": self.listings.take_record(),
        }
        with open(os.path.join(HERE, "plan.json"), "w") as file:
            json.dump(plan, file)
        leave(0)

    def check(self, _: object, workflow: Any, *__: object) -> None:  # noqa: ANN401
        dag = workflow.persistence.dag
        pieces = pieces_of([*{*dag.targetjobs, *dag._needrun}], self.request["places"])
        planned = self.request["digests"]
        labels = [
            label for label in pieces if planned.get(label) != digest(pieces[label])
        ]
        labels += [label for label in planned if label not in pieces]
        if labels:
            for label in labels[:SHOWN]:  # Results.Difference reads these lines
                print(f"{label} in the task: {pieces.get(label, '')}", file=sys.stderr)
            print("holdfast: the job differs from its plan", file=sys.stderr)
            leave(1)
        # If git has failed so far, that made no difference.
        with contextlib.suppress(FileNotFoundError):
            os.remove(os.path.join(HERE, "git-trace"))


def repeat_in_subprocesses() -> None:
    """In a group, Snakemake starts itself again for each run: block."""
    executors = importlib.import_module("snakemake.executors")
    local = getattr(executors, "CPUExecutor", None)  # of version 7
    local = local or importlib.import_module("snakemake.executors.local").Executor
    command = f"{shlex.quote(sys.executable)} {shlex.quote(HERE)}/plan.py repeat"
    local.get_python_executable = lambda _: command


def main() -> None:
    mode = sys.argv[1]
    del sys.argv[1:4]
    sys.path[:] = [directory for directory in sys.path if directory != HERE]
    with contextlib.suppress(ImportError):  # from version 8 on, it must be first
        importlib.import_module("snakemake.cli")
    module = importlib.import_module("snakemake.workflow")
    reading = Reading()
    fix_threads(reading.request["threads"], reading.request["rule"])
    before(module.Workflow, "check", reading.end_snakefile)
    if mode == "resolve":
        before(module.JobScheduler, "__init__", reading.resolve)
        if sys.version_info >= (3, 8):
            sys.addaudithook(reading.audit)
    elif mode == "check":
        before(module.JobScheduler, "__init__", reading.check)
        repeat_in_subprocesses()
    runpy.run_module("snakemake", run_name="__main__", alter_sys=True)


if __name__ == "__main__":
    main()
