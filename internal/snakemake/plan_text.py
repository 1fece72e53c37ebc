"""Describes a job in texts that are equal wherever it would do the same."""

from __future__ import annotations

import dis
import functools
import hashlib
import importlib
import os
import re
import tempfile
import types
from collections.abc import Callable, Iterator, Mapping
from typing import Any

PIECE = 200  # characters that are compared, and shown, together

# Each process of Snakemake has its own copies of the files of workflow.source_path.
SOURCE_CACHE = re.compile(r"(?<![^\s'\"=])/[^\s'\"=]*runtime-cache/tmp\w+/file(?=/)")
# The user's path may need quotes where the task's does not.
NEEDLESS_QUOTES = re.compile(r"'(/work[\w@%+=:,./-]*)'")
ADDRESS = re.compile(r" at 0x[0-9a-f]+")


def digest(text: str) -> str:
    return hashlib.sha256(text.encode(errors="backslashreplace")).hexdigest()[:16]


def global_names(code: types.CodeType) -> Iterator[str]:
    """Yield the globals that code reads, also as in shell("echo {NAME}")."""
    for instruction in dis.get_instructions(code):
        if instruction.opname == "LOAD_GLOBAL":
            yield instruction.argval
    for constant in code.co_consts:
        if isinstance(constant, types.CodeType):
            yield from global_names(constant)
        elif isinstance(constant, str):
            yield from set(re.findall(r"{(\w+)", constant)) - set(code.co_varnames)


def globals_of(function: types.FunctionType) -> dict[str, object]:
    names = set(global_names(function.__code__)) & function.__globals__.keys()
    return {name: function.__globals__[name] for name in sorted(names)}


def state_of(function: types.FunctionType) -> list[object]:
    """Return the values that a function depends on, if a Snakefile defines it."""
    if not {"workflow", "rules"} <= function.__globals__.keys():
        return []
    closure = [cell.cell_contents for cell in function.__closure__ or ()]
    return [globals_of(function), function.__defaults__, closure]


def is_machinery(value: object) -> bool:
    """Tell whether a value belongs to the process, rather than to the workflow."""
    kind = type(value)
    if kind.__module__ == "snakemake.workflow":  # as are the classes of a Snakefile
        return kind.__name__ in ("Workflow", "Rules", "Subworkflow")
    return kind.__module__.startswith(("snakemake", "logging", "_io"))


def text_of(value: Any, outer: tuple[int, ...] = ()) -> str:  # noqa: ANN401
    """Like repr, but complete, and without addresses or the order of sets."""
    inner = functools.partial(text_of, outer=(*outer, id(value)))
    if id(value) in outer or value is os.environ:
        return "..."
    if isinstance(value, (type, types.ModuleType)):
        return value.__name__
    if isinstance(value, str):
        return f'"{value}"'
    if isinstance(value, Mapping):
        items = (f"{inner(key)}: {inner(item)}" for key, item in value.items())
        return "{" + ", ".join(items) + "}"
    if isinstance(value, (list, tuple)):
        return "[" + ", ".join(map(inner, value)) + "]"
    if isinstance(value, (set, frozenset)):
        return "{" + ", ".join(sorted(map(inner, value))) + "}"
    if isinstance(value, types.FunctionType):
        return value.__name__ + inner(state_of(value))
    if is_machinery(value):
        return type(value).__name__
    for method in "to_csv", "tolist":  # pandas and NumPy abbreviate in repr
        if hasattr(type(value), method):
            return inner(getattr(value, method)())
    if type(value).__repr__ is object.__repr__:
        return type(value).__name__ + inner(getattr(value, "__dict__", {}))
    return ADDRESS.sub("", repr(value))


def with_names(values: Any) -> str:  # noqa: ANN401
    """Describe a list of Snakemake, parts of which may have names."""
    return ", ".join(
        (f"{name}=" if name else "") + text_of(value)
        for name, value in values._allitems()
    )


def title_of(job: Any) -> str:  # noqa: ANN401
    wildcards = ", ".join(f"{k}={v}" for k, v in sorted(job.wildcards_dict.items()))
    return f"rule {job.rule.name}" + (f" ({wildcards})" if wildcards else "")


def aspects_of(job: Any) -> dict[str, Callable[[], str]]:  # noqa: ANN401
    rule = job.rule
    shell = importlib.import_module("snakemake.shell").shell
    around = [shell._process_prefix, shell._process_suffix]
    aspects: dict[str, Callable[[], str]] = {
        "input": lambda: with_names(job.input),
        "output": lambda: with_names(job.output),
        "log": lambda: with_names(job.log),
        "params": lambda: with_names(job.params),
        "shell prefix and suffix": lambda: text_of(around),
    }
    if rule.shellcmd:
        aspects["command"] = lambda: job.format_wildcards(rule.shellcmd, jobid=0)
        return aspects
    # A Snakefile may choose between two definitions of a rule.
    program = rule.script or rule.notebook or rule.wrapper or rule.template_engine
    aspects["code"] = lambda: str(program or f"line {rule.lineno}")
    variables = globals_of(rule.run_func)
    for name, value in variables.items():
        aspects[f"variable {name}"] = functools.partial(text_of, value)
    return aspects


def describe(job: Any) -> Iterator[tuple[str, str]]:  # noqa: ANN401
    # In a group, some values depend on files that do not exist yet. Snakemake must
    # not remember what they are now.
    remembered = job._params, job._resources
    for name, aspect in aspects_of(job).items():
        try:
            text = aspect()
        except Exception as error:  # noqa: BLE001
            text = f"<{type(error).__name__}: {str(error).splitlines()[:1]}>"
        yield f"{name} of {title_of(job)}", text
    job._params, job._resources = remembered


def portable(text: str, places: dict[str, str]) -> str:
    """Change the user's paths in a text to those of the task."""
    places = {tempfile.gettempdir(): "/tmp", **places}
    paths = "|".join(map(re.escape, sorted(places, key=lambda path: -len(path))))
    text = SOURCE_CACHE.sub("", text)
    text = re.sub(rf"(?:{paths})(?![\w.-])", lambda path: places[path[0]], text)
    return NEEDLESS_QUOTES.sub(r"\1", text)


def pieces_of(jobs: list[Any], places: dict[str, str]) -> dict[str, str]:
    """Return the description of some jobs in short lines, by what each is about."""
    jobs = sorted(jobs, key=title_of)
    texts = [("jobs to run", ", ".join(map(title_of, jobs)))]
    for job in jobs:
        texts += describe(job)
    pieces = {}
    for subject, text in texts:
        subject = portable(subject, places)
        text = portable(text, places).replace("\n", "\\n")
        for at in range(0, len(text) + 1, PIECE):
            label = f"{subject}, from character {at}," if at else subject
            pieces[label] = text[at : at + PIECE]
    return pieces
