"""Runs a job script of Snakemake in a task, and stops it from succeeding wrongly.

The type launch in prepare.go describes job.json. It runs on Python 3.7 or later.
"""

from __future__ import annotations

import contextlib
import fnmatch
import glob
import hashlib
import itertools
import json
import os
import re
import stat
import subprocess
import sys
import threading
from collections.abc import Iterator
from typing import IO, Any, NoReturn

STATE = ".snakemake/holdfast"
SHOWN = 3  # names in a message
SMALL_BYTES = 1 << 16
DENIED = b"Permission denied"
MAX_DENIALS = 100
WITHHELD = (
    "is withheld as private or beyond --max-tree-bytes: "
    "declare it as an input, or add --input to the profile"
)


def say(message: str) -> None:
    print(f"holdfast: {message}", file=sys.stderr)


def stop(message: str) -> NoReturn:
    say(message)
    sys.exit(1)


def some(names: list[str]) -> str:
    return ", ".join(names[:SHOWN]) + (" and others" if len(names) > SHOWN else "")


def load(file: str) -> Any:  # noqa: ANN401
    with open(file, encoding="utf-8") as text:
        return json.load(text)


def within(name: str, tops: set[str]) -> bool:
    while name and name not in tops:
        name = os.path.dirname(name)
    return bool(name)


def link(name: str, target: str) -> None:
    os.makedirs(os.path.dirname(name), exist_ok=True)
    os.symlink(target, name)


def create_withheld(results: set[str]) -> list[str]:
    """Create files that have their size and time, but that nobody can read."""
    entries = [e for file in glob.glob(f"{STATE}/withheld/*") for e in load(file)]
    created = []
    for entry in sorted(entries, key=lambda entry: -entry.get("size", 0)):
        name = entry["name"]
        if os.path.lexists(name) or within(name, results):
            continue
        os.makedirs(os.path.dirname(name) or ".", exist_ok=True)
        if entry.get("dir"):
            os.mkdir(name, 0)
        else:
            with open(name, "wb") as file:
                file.truncate(entry.get("size", 0))
            os.utime(name, ns=(entry.get("time", 0),) * 2)
            os.chmod(name, 0)
        created.append(name)
    return created


def enforce_permissions(withheld: str) -> None:
    """Take from root's programs the power to read a withheld file, which has zeros."""
    if not os.access(withheld, os.R_OK):
        return
    import ctypes

    pr_capbset_drop, cap_dac_override, cap_dac_read_search = 24, 1, 2
    for capability in cap_dac_override, cap_dac_read_search:
        ctypes.CDLL(None).prctl(pr_capbset_drop, capability, 0, 0, 0)
    if subprocess.call(["sh", "-c", 'test -r "$0"', withheld]) == 0:
        stop(f"root could read {withheld}, which lacks its content: add --user nobody")


def remove_withheld(names: list[str]) -> None:
    for name in names:
        with contextlib.suppress(OSError):  # the job has removed it
            mode = os.lstat(name).st_mode
            if stat.S_IMODE(mode) == 0:
                (os.rmdir if stat.S_ISDIR(mode) else os.remove)(name)


def walk(top: str) -> Iterator[str]:
    for parent, dirs, files in os.walk(top):
        dirs[:] = [name for name in dirs if name not in (".snakemake", "__pycache__")]
        for name in dirs + files:
            yield os.path.normpath(os.path.join(parent, name))


def check_result(result: str, reachable: set[str]) -> None:
    """Stop if part of a result would not arrive. A link arrives as its target."""
    for name in [result, *walk(result)] if os.path.lexists(result) else []:
        target = os.path.relpath(os.path.realpath(name))
        if target.split("/")[0] == ".." or not os.path.exists(name):
            stop(f"the output {name} links to a file that is not an input: copy it")
        if not os.access(name, os.R_OK) or stat.S_IMODE(os.stat(name).st_mode) == 0:
            stop(f"the output {name} cannot be read: declare its source as an input")
        is_inner_link = name != result and os.path.islink(name)
        if is_inner_link and os.path.isdir(name) and not within(target, reachable):
            stop(f"the output {name} links to a directory: copy it")


def written_since(start_ns: int) -> Iterator[str]:
    for name in walk("."):
        info = os.lstat(name)
        # The user's clock may be ahead, so the modification time alone does not tell.
        is_new = min(info.st_mtime_ns, info.st_ctime_ns) > start_ns
        if is_new and not stat.S_ISDIR(info.st_mode):
            yield name


def fingerprint(name: str) -> object:
    """Return what changes with a file. A small one may be written again as it was."""
    try:
        info = os.lstat(name)
        is_readable = stat.S_ISREG(info.st_mode) and info.st_mode & stat.S_IRUSR
        if not is_readable or info.st_size > SMALL_BYTES:
            return info.st_size, info.st_mtime_ns
        with open(name, "rb") as file:
            return hashlib.sha256(file.read()).digest()
    except OSError:
        return None


def check_needs(job: dict[str, Any], withheld: list[str]) -> None:
    """Stop if the Snakefile would do without something that it had for the user."""
    unreadable = set(withheld)
    for name, original in job.get("opened", {}).items():
        if within(os.path.relpath(name), unreadable):
            stop(f"the Snakefile reads {original}, which {WITHHELD}")
    for name, original in {**job.get("probed", {}), **job.get("opened", {})}.items():
        if not os.path.exists(name):
            stop(
                f"the Snakefile finds {original} on your machine, but would not in the "
                "task: move it into the workflow's directory, where it must not be "
                "hidden or in .holdfastignore, or add --mount to the profile"
            )
    for name in job.get("variables", []):
        if name not in os.environ:
            stop(
                f"the Snakefile reads the variable {name}, which is set on your "
                "machine but not in the task: list it under envvars: in the Snakefile, "
                "or, if it is a credential, give it to the profile as a secret"
            )


def lines_of(file: IO[bytes]) -> Iterator[bytes]:
    return iter(lambda: file.readline(SMALL_BYTES), b"")


def run(script: str) -> tuple[int, list[bytes]]:
    """Run the job. Return its exit code, and the denials among its error messages."""
    process = subprocess.Popen(["sh", script], stderr=subprocess.PIPE)
    denials: list[bytes] = []

    def relay() -> None:
        assert process.stderr
        with open(2, "wb", closefd=False) as stderr:
            for line in lines_of(process.stderr):
                if DENIED in line and len(denials) < MAX_DENIALS:
                    denials.append(line)
                stderr.write(line)
                stderr.flush()

    thread = threading.Thread(target=relay, daemon=True)
    thread.start()
    code = process.wait()
    thread.join(5)  # a process that the job left behind may hold the pipe
    return code, denials


def logged_denials(logs: list[str]) -> Iterator[bytes]:
    for log in filter(os.path.isfile, logs):
        with open(log, "rb") as file:
            denials = (line for line in lines_of(file) if DENIED in line)
            yield from itertools.islice(denials, MAX_DENIALS)


def check_denials(denials: list[bytes], withheld: list[str]) -> None:
    """Stop if a program said that it could not read a withheld file, and went on."""
    text = os.fsdecode(b"\n".join(denials))

    def is_named(name: str) -> bool:
        word = rf"(?<![\w.-]){re.escape(name)}(?![\w.-])"
        return name in text and re.search(word, text) is not None

    named = [name for name in withheld if is_named(name)]
    named = named or [name for name in withheld if is_named(os.path.basename(name))]
    if named:
        stop(f"the job tried to read {some(named)}, which {WITHHELD}")


def check_undeclared(
    job: dict[str, Any], results: set[str], start_ns: int, changed: list[str]
) -> None:
    extra = [os.path.normpath(name) for name in job.get("extra", [])]
    declared = results | set(extra)

    def is_undeclared(name: str) -> bool:
        is_extra = any(fnmatch.fnmatch(name, pattern) for pattern in extra)
        return not is_extra and not within(name, declared)

    undeclared = sorted(filter(is_undeclared, written_since(start_ns)))
    for output in job.get("checkpoints", []):
        for name in undeclared:
            if re.fullmatch(output + r"(/\.snakemake_timestamp)?", name):
                stop(
                    f"Snakemake ran the checkpoint for {name} again in this job: "
                    "list the job's rule in localrules, or use Snakemake 9.6.2 or later"
                )
    disposable = set(job.get("disposable", []))
    lost = sorted(n for n in changed if is_undeclared(n) and not within(n, disposable))
    if lost:
        stop(
            f"the job changed or removed {some(lost)}, which would stay as it was on "
            "your machine: declare it as an output or a log, or leave it alone"
        )
    if undeclared:
        say(f"not declared as outputs, and so not copied back: {some(undeclared)}")


def main() -> None:
    work = os.path.dirname(os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
    os.chdir(work)
    job = load(f"{STATE}/job.json")
    results = set(job["results"] or [])
    for name, target in sorted(job.get("links", {}).items()):
        with contextlib.suppress(OSError):  # a job that needs the path then fails
            link(name, target)
    if job.get("aliased"):
        for number, name in enumerate(job["results"]):
            link(f"{STATE}/results/{number}", f"../../../{name}")
    withheld = create_withheld(results)
    if withheld:
        enforce_permissions(withheld[0])
    for name, time_ns in job.get("dir_times", {}).items():
        with contextlib.suppress(OSError):
            os.utime(name, ns=(time_ns, time_ns))
    check_needs(job, withheld)

    before = {name: fingerprint(name) for name in walk(".") if not os.path.isdir(name)}
    with open(f"{STATE}/started", "w") as marker:
        start_ns = os.fstat(marker.fileno()).st_mtime_ns
    code, denials = run(job["script"])
    changed = [name for name, old in before.items() if fingerprint(name) != old]
    remove_withheld(withheld)
    if code != 0 and withheld:
        say(
            f'if the cause is "Permission denied": a job cannot read {some(withheld)}, '
            "which are private or beyond --max-tree-bytes, unless they are its inputs"
        )
    if code != 0:
        sys.exit(code if code > 0 else 128 - code)
    for name in sorted(results):
        check_result(name, set() if job.get("aliased") else results)
    check_denials([*denials, *logged_denials(job.get("logs", []))], withheld)
    check_undeclared(job, results, start_ns, changed)


if __name__ == "__main__":
    main()
