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
import shutil
import stat
import subprocess
import sys
import threading
from collections.abc import Iterator
from typing import IO, Any, NoReturn

STATE = ".snakemake/holdfast"
OUTSIDE = f"{STATE}/outside"  # see outsideDir in links.go
GIT_TRACE = f"{STATE}/git-trace"
SHOWN = 3  # names in a message
SMALL_BYTES = 1 << 16
DENIED = b"Permission denied"
MAX_DENIALS = 100
WITHHELD = (
    "is withheld as private, outside the workflow or beyond --max-tree-bytes: "
    "declare it as an input, or add --input to the profile"
)


def say(message: str) -> None:
    print(f"holdfast: {message}", file=sys.stderr)


def stop(message: str) -> NoReturn:
    say(message)
    sys.exit(1)


def some(names: list[str]) -> str:
    names = [name.replace(OUTSIDE, "") for name in names]
    return ", ".join(names[:SHOWN]) + (" and others" if len(names) > SHOWN else "")


def load(file: str) -> Any:  # noqa: ANN401
    with open(file, encoding="utf-8") as text:
        return json.load(text)


def within(name: str, tops: set[str]) -> bool:
    while name and name not in tops:
        name = os.path.dirname(name)
    return bool(name)


def link(name: str, target: str) -> None:
    os.makedirs(os.path.dirname(name) or ".", exist_ok=True)
    os.symlink(target, name)


def link_place(name: str, target: str) -> None:
    """Make one of the user's absolute paths lead to its place in /work."""
    if not os.path.ismount(name):
        link(name, target)
        return
    for child in os.listdir(target):
        link(os.path.join(name, child), os.path.join(target, child))
    os.chmod(name, 0o555)  # a new file in it would be lost


def create_links(entries: list[dict[str, Any]]) -> None:
    for entry in entries:
        name = entry["name"]
        if "link" in entry and not os.path.lexists(name):
            link(name, os.path.relpath(entry["link"], os.path.dirname(name) or "."))
            os.utime(name, ns=(entry.get("time", 0),) * 2, follow_symlinks=False)


def create_withheld(entries: list[dict[str, Any]], results: set[str]) -> list[str]:
    """Create files that have their size and time, but that nobody can read."""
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


def walk_tree() -> Iterator[str]:
    return itertools.chain(walk("."), walk(OUTSIDE))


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
        if os.path.islink(name) and os.path.isabs(os.readlink(name)):
            # The node does not know the user's absolute paths.
            parent = os.path.realpath(os.path.dirname(name) or ".")
            os.remove(name)
            os.symlink(os.path.relpath(target, parent), name)


def written_since(start_ns: int) -> Iterator[str]:
    for name in walk_tree():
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


def check_git() -> None:
    """Stop if git missed the repository. Its trace tells even if the job hid that."""
    with contextlib.suppress(FileNotFoundError), open(GIT_TRACE, "rb") as trace:
        if any(b"not a git repository" in line for line in lines_of(trace)):
            stop(
                "the job ran git, but the repository is withheld: list the rule under "
                "localrules:, add --input .git to the profile, or list .git in "
                ".holdfastignore if jobs can do without it"
            )


def check_undeclared(
    job: dict[str, Any], results: set[str], start_ns: int, changed: list[str]
) -> None:
    extra = [os.path.normpath(name) for name in job.get("extra", [])]
    declared = results | set(extra)

    def is_undeclared(name: str) -> bool:
        is_extra = any(fnmatch.fnmatch(name, pattern) for pattern in extra)
        return not is_extra and not within(name, declared)

    undeclared = sorted(filter(is_undeclared, written_since(start_ns)))
    disposable = set(job.get("disposable", []))
    lost = sorted(n for n in changed if is_undeclared(n) and not within(n, disposable))
    if lost:
        stop(
            f"the job changed or removed {some(lost)}, which would stay as it was on "
            "your machine: declare it as an output or a log, or leave it alone"
        )
    if undeclared:
        say(f"not declared as outputs, and so not copied back: {some(undeclared)}")


def start_snakemake() -> None:
    """Replace this process with plan.py, in the Python that has Snakemake."""
    program = shutil.which("snakemake")
    if program is None:
        stop("the task has no snakemake: install it on the nodes, or add --image")
    with open(program, "rb") as file:
        line = os.fsdecode(file.readline(SMALL_BYTES))
    python = line[2:].split()
    if not line.startswith("#!") or "python" not in line:  # a wrapper, as of pyenv
        beside = os.path.dirname(os.path.realpath(program))
        python = [shutil.which("python3", path=beside) or sys.executable]
    plan = os.path.join(os.path.dirname(__file__), "plan.py")
    os.execv(python[0], [*python, plan, "check", *sys.argv[1:]])


def main() -> None:
    work = os.path.dirname(os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
    os.chdir(work)
    job = load(f"{STATE}/job.json")
    results = set(job["results"] or [])
    if job.get("aliased"):
        for number, name in enumerate(job["results"]):
            link(f"{STATE}/results/{number}", f"../../../{name}")
    entries = [e for file in glob.glob(f"{STATE}/withheld/*") for e in load(file)]
    create_links(entries)
    withheld = create_withheld(entries, results)
    real_names = set(withheld)
    links_to_withheld = [e["name"] for e in entries if e.get("link") in real_names]
    for name, target in sorted(job.get("links", {}).items()):
        with contextlib.suppress(OSError):  # a job that needs the path then fails
            link_place(name, target)
    if withheld:
        enforce_permissions(withheld[0])
    for name, time_ns in job.get("dir_times", {}).items():
        with contextlib.suppress(OSError):
            os.utime(name, ns=(time_ns, time_ns))
    if job.get("repository"):
        os.environ["GIT_TRACE2"] = os.path.abspath(GIT_TRACE)
    if job.get("hash_seed"):
        os.environ.setdefault("PYTHONHASHSEED", job["hash_seed"])

    before = {
        name: fingerprint(name) for name in walk_tree() if not os.path.isdir(name)
    }
    with open(f"{STATE}/started", "w") as marker:
        start_ns = os.fstat(marker.fileno()).st_mtime_ns
    code, denials = run(job["script"])
    changed = [name for name, old in before.items() if fingerprint(name) != old]
    remove_withheld(withheld)
    check_git()
    if code != 0 and withheld:
        say(
            f'if the cause is "Permission denied": a job cannot read {some(withheld)}, '
            "which are withheld, unless they are its inputs"
        )
    if code != 0:
        sys.exit(code if code > 0 else 128 - code)
    for name in sorted(results):
        check_result(name, set() if job.get("aliased") else results)
    denials += logged_denials(job.get("logs", []))
    check_denials(denials, withheld + links_to_withheld)
    check_undeclared(job, results, start_ns, changed)


if __name__ == "__main__":
    if sys.argv[1:]:  # the job script calls this file in place of the user's Python
        start_snakemake()
    main()
