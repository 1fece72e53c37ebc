"""A code context. Requests and events are lines; see interpreter.go."""

import ast
import base64
import builtins
import contextlib
import fcntl
import importlib
import io
import json
import linecache
import os
import queue
import re
import shlex
import signal
import site
import subprocess
import sys
import sysconfig
import tempfile
import threading
import time
import traceback
import types
from collections.abc import Mapping
from typing import Any

# The user's directory must not shadow what this file imports later.
sys.path = [entry for entry in sys.path if entry]

Event = dict[str, Any]

FORMATS = {
    "text/plain": "text",
    "text/html": "html",
    "text/markdown": "markdown",
    "text/latex": "latex",
    "image/svg+xml": "svg",
    "image/png": "png",
    "image/jpeg": "jpeg",
    "application/pdf": "pdf",
    "application/json": "json",
    "application/javascript": "javascript",
    "application/vnd.holdfast.columns+json": "data",
}

# The source of results.py, and the code that runs it in a Jupyter kernel.
RESULTS = os.environ.pop("HOLDFAST_KERNEL_RESULTS")
SETUP = f"exec({RESULTS + 'extend_ipython(shell)'!r}, dict(shell=get_ipython()))"

# The user's directory must not shadow what ipykernel imports either. Above its
# high-water mark a socket drops messages, so the one for output has none.
LAUNCH = """
import sys
sys.path = [entry for entry in sys.path if entry]
import zmq
from ipykernel.kernelapp import IPKernelApp
init_iopub = IPKernelApp.init_iopub
def lossless(app, context):
    context.setsockopt(zmq.SNDHWM, 0)
    init_iopub(app, context)
IPKernelApp.init_iopub = lossless
IPKernelApp.launch_instance()
"""

# How long after a kernel's reply its last output may arrive, if it never reports "idle".
IDLE_TIMEOUT_SECONDS = 10

# How long an interrupted cell may take to end, before the cells behind it are told.
INTERRUPT_GRACE_SECONDS = 0.5


def literal(text: str) -> str:
    return json.dumps(text, ensure_ascii=False)


# For each language: how to quote a string, set a variable, and remove one.
NODE_ENV = (literal, "process.env[{}] = {};", "delete process.env[{}];")
ENV_STATEMENTS = {
    "python": (
        repr,
        "__import__('os').environ[{}] = {}",
        "__import__('os').environ.pop({}, None)",
    ),
    "javascript": NODE_ENV,
    "typescript": NODE_ENV,
    "deno": (literal, "Deno.env.set({}, {});", "Deno.env.delete({});"),
    "r": (literal, "Sys.setenv({} = {})", "Sys.unsetenv({})"),
    "java": (literal, "System.setProperty({}, {});", "System.clearProperty({});"),
    "bash": (shlex.quote, "export {}={}", "unset {}"),
}
INITIAL_ENV = dict(os.environ)

CO_COROUTINE = 0x80  # as in inspect, which is slow to load

# IPython's escapes. The plain kernel has the shell's, and the most common magics.
ESCAPE = re.compile(r"([ \t]*)(!(?!=)|%%?[a-z_]+\b)(.*)")
CELL_MAGIC = re.compile(r"\s*%%(bash|sh|writefile)\b(.*)\n")
FIRST_STATEMENT = re.compile(r"^([ \t]*)[^\s#]", re.MULTILINE)

# The protocol gets descriptors of its own, which the user's code does not inherit.
requests, events = os.fdopen(os.dup(0), "rb"), os.fdopen(os.dup(1), "w")
os.dup2(os.open(os.devnull, os.O_RDONLY), 0)
os.dup2(2, 1)
writing = threading.Lock()
current = ""  # the running request


def emit(kind: str, to: str = "", **fields: object) -> None:
    """Sends an event to the request with the given ID, or else to the running one."""
    if kind in ("stdout", "stderr"):
        fields["timestamp"] = time.time_ns()
    line = json.dumps({"type": kind, **fields}, default=str)
    with writing:
        # An interrupt may have cut the previous line.
        events.write(f"\n{to or current} {line}\n")
        events.flush()


def emit_result(bundle: Event, main: bool) -> None:
    known = {FORMATS[mime]: v for mime, v in bundle.items() if mime in FORMATS}
    for image in known.keys() & {"png", "jpeg", "pdf"}:
        known[image] = "".join(known[image].split())
    if extra := {mime: v for mime, v in bundle.items() if mime not in FORMATS}:
        known["extra"] = extra
    emit("result", is_main_result=main, **known)


class Jupyter:
    """Runs code in a Jupyter kernel."""

    def __init__(self, language: str) -> None:
        jupyter = importlib.import_module("jupyter_client")
        specs = jupyter.kernelspec.KernelSpecManager().get_all_specs()
        names = [
            name
            for name, found in specs.items()
            if language in (name, found["spec"]["language"].lower())
        ]
        if not names:
            raise ImportError(language)
        directory = tempfile.mkdtemp(prefix="kernel-")
        self.manager = jupyter.KernelManager(
            kernel_name=names[0],
            # Not every kernel has IPC: IJavascript does not.
            transport="ipc" if language == "python" else "tcp",
            connection_file=f"{directory}/connection.json",
        )
        if language == "python":
            arguments = ["-f", "{connection_file}", "--HistoryManager.enabled=False"]
            self.manager.kernel_spec.argv = [sys.executable, "-c", LAUNCH, *arguments]
        self.manager.start_kernel()
        self.client = self.manager.client()
        # Output waits in memory for a slow reader, instead of being dropped.
        self.client.context.setsockopt(importlib.import_module("zmq").RCVHWM, 0)
        self.client.start_channels()
        self.client.wait_for_ready()
        if language == "python":
            self.run(SETUP, silent=True)

    def interrupt(self) -> None:
        self.manager.interrupt_kernel()

    def run(self, code: str, silent: bool = False) -> None:
        sent = self.client.execute(
            code, silent=silent, allow_stdin=False, stop_on_error=False
        )
        busy_at = time.monotonic()
        replied = False
        while True:
            try:
                message = self.client.get_iopub_msg(timeout=0.5)
            except queue.Empty:
                if not self.manager.is_alive():
                    os._exit(1)
                if not replied:
                    replied = self.take_reply(sent)
                    busy_at = time.monotonic()
                elif time.monotonic() - busy_at > IDLE_TIMEOUT_SECONDS:
                    return
                continue
            if message["parent_header"].get("msg_id") != sent:
                continue
            kind, content = message["msg_type"], message["content"]
            if kind == "status" and content["execution_state"] == "idle":
                self.take_reply(sent)
                return
            if not silent:
                self.relay(kind, content)
            busy_at = time.monotonic()

    def take_reply(self, sent: str) -> bool:
        """Reads the replies so far, and reports whether one is to the given request."""
        replies = []
        with contextlib.suppress(queue.Empty):
            while True:
                replies.append(self.client.get_shell_msg(timeout=0))
        return any(r["parent_header"].get("msg_id") == sent for r in replies)

    def relay(self, kind: str, content: Event) -> None:
        if kind == "stream":
            emit(content["name"], text=content["text"])
        elif kind == "execute_input":
            emit("number_of_executions", execution_count=content["execution_count"])
        elif kind in ("execute_result", "display_data"):
            emit_result(content["data"], kind == "execute_result")
        elif kind == "error":
            text = re.sub(r"\x1b\[[0-9;]*m", "", "\n".join(content["traceback"]))
            name, value = content["ename"], content["evalue"]
            emit("error", name=name, value=value, traceback=text)


class Stream(io.FileIO):
    """Standard output or error: Python's writes stream, and those of child processes follow."""

    def __init__(self, fd: int, kind: str) -> None:
        with tempfile.TemporaryFile("a+b") as spool:
            os.dup2(spool.fileno(), fd)
        fcntl.fcntl(fd, fcntl.F_SETFL, os.O_APPEND)  # or drain would leave a hole
        super().__init__(fd, "w", closefd=False)
        self.kind = kind

    def write(self, data: Any, /) -> int:  # noqa: ANN401
        self.drain()
        emit(self.kind, text=bytes(data).decode(errors="replace"))
        return len(data)

    def drain(self) -> None:
        fd = self.fileno()
        if size := os.fstat(fd).st_size:
            emit(self.kind, text=os.pread(fd, size, 0).decode(errors="replace"))
            os.ftruncate(fd, 0)


def parse_cell(code: str, name: str) -> ast.Module:
    """Translates only lines that are not Python, since a string may hold others."""
    if cell := CELL_MAGIC.match(code):
        code = f"_magic('%%{cell[1]}', {cell[2].strip()!r}, {code[cell.end() :]!r})"
    lines = code.split("\n")
    while True:
        try:
            return ast.parse("\n".join(lines), name)
        except SyntaxError as e:
            # A quote or bracket in an escape can move the error to a later line.
            for at in reversed(range(min(e.lineno or 0, len(lines)))):
                if m := ESCAPE.match(lines[at]):
                    lines[at] = f"{m[1]}_magic({m[2]!r}, {m[3].strip()!r})"
                    break
            else:
                raise


def unindent(code: str) -> str:
    """Removes the indentation of the first statement from all lines that have it."""
    first = FIRST_STATEMENT.search(code)
    return re.sub(f"(?m)^{first[1]}", "", code) if first else code


class Plain:
    """Runs Python in this process, where there is no Jupyter."""

    def __init__(self) -> None:
        os.environ.setdefault("MPLBACKEND", "agg")
        self.streams = [Stream(1, "stdout"), Stream(2, "stderr")]
        sys.stdout, sys.stderr = (
            io.TextIOWrapper(s, "utf-8", line_buffering=True) for s in self.streams
        )
        sys.path.insert(0, "")
        self.bridge = sys.modules["__main__"]  # keeps this file's globals alive
        self.main = sys.modules["__main__"] = types.ModuleType("__main__")
        vars(self.main)["_magic"] = self.magic
        vars(builtins)["display"] = self.display  # as in IPython, modules have it too
        self.results: dict[str, Any] = {}
        exec(RESULTS, self.results)  # noqa: S102
        self.results["show_images"](lambda image: self.show(image, False))
        self.loop: Any = None  # for top-level await; it outlasts a cell
        self.count = 0
        self.running = False
        signal.signal(signal.SIGINT, self.interrupted)

    def interrupted(self, *_: object) -> None:
        if self.running:
            raise KeyboardInterrupt

    def interrupt(self) -> None:
        signal.pthread_kill(threading.main_thread().ident or 0, signal.SIGINT)

    def magic(self, name: str, line: str, cell: str = "") -> object:
        if name == "!":
            self.shell(["/bin/sh", "-c", line])
        elif name == "%pip":
            self.shell(["/bin/sh", "-c", "pip " + line])
        elif name in ("%%bash", "%%sh") and cell and not line:
            self.shell([name[2:], "-c", cell], check=True)
        elif name == "%%writefile" and cell and not line.startswith("-"):
            with open(os.path.expanduser(line.strip("'\"")), "w") as file:
                file.write(cell)
        elif name == "%cd":
            os.chdir(os.path.expanduser(line.strip("'\"") or "~"))
        elif name == "%pwd":
            return os.getcwd()
        elif name == "%env" and "=" in line:
            variable, _, value = line.partition("=")
            os.environ[variable.strip()] = value.strip()
        elif name in ("%config", "%load_ext", "%autoreload", "%%time", "%%capture"):
            print(f"{name} has no effect without ipykernel", file=sys.stderr)
        elif name != "%matplotlib":  # figures are always returned
            advice = "use plain Python, or install ipykernel and restart the context"
            raise NotImplementedError(f"{name} needs IPython: {advice}")
        return None

    def shell(self, command: "list[str]", check: bool = False) -> None:
        subprocess.run(command, check=check)
        for stream in self.streams:
            stream.drain()
        importlib.invalidate_caches()

    def display(self, *values: Any, raw: bool = False, **_: object) -> None:  # noqa: ANN401
        sys.stdout.flush()
        for value in values:
            if raw:
                emit_result(value, False)
            else:
                self.show(value, False)

    def show(self, value: Any, main: bool) -> None:  # noqa: ANN401
        bundle: Event = {"text/plain": repr(value)}
        if isinstance(value, (dict, list)):
            bundle["application/json"] = self.results["as_json"](value)
        with contextlib.suppress(AttributeError, TypeError):
            bundle["text/html"] = value._repr_html_()
        with contextlib.suppress(AttributeError, TypeError, ValueError):
            bundle["image/png"] = base64.b64encode(value._repr_png_()).decode()
        figures = sys.modules.get("matplotlib.figure")
        if figures and isinstance(value, figures.Figure) and not main:
            value.savefig(png := io.BytesIO(), format="png")
            bundle["image/png"] = base64.b64encode(png.getvalue()).decode()
        emit_result({k: v for k, v in bundle.items() if v is not None}, main)

    def run(self, code: str, silent: bool = False) -> None:
        importlib.invalidate_caches()
        if silent:
            exec(code, vars(self.main))  # noqa: S102
            return
        self.count += 1
        emit("number_of_executions", execution_count=self.count)
        try:
            self.running = True
            self.evaluate(code, f"<cell {self.count}>")
            self.running = False
        except BaseException as e:  # noqa: BLE001
            self.running = False
            frames = e.__traceback__
            while frames and not frames.tb_frame.f_code.co_filename.startswith("<cell"):
                frames = frames.tb_next
            text = "".join(traceback.format_exception(type(e), e, frames))
            emit("error", name=type(e).__name__, value=str(e), traceback=text)
        sys.stdout.flush()
        sys.stderr.flush()
        for stream in self.streams:
            stream.drain()

    def execute(self, parts: "list[types.CodeType]") -> object:
        """Runs the parts of a cell, and returns the value of the last."""
        if not any(part.co_flags & CO_COROUTINE for part in parts):
            return [eval(part, vars(self.main)) for part in parts][-1]
        import asyncio  # only now: it is slow to load

        async def cell() -> object:
            value = None
            for part in parts:
                value = eval(part, vars(self.main))
                if part.co_flags & CO_COROUTINE:
                    value = await value
            return value

        self.loop = self.loop or asyncio.new_event_loop()
        task = self.loop.create_task(cell())
        try:
            return self.loop.run_until_complete(task)
        finally:
            task.cancel()  # or an interrupted cell would carry on in the next

    def evaluate(self, code: str, name: str) -> None:
        tree = None
        with contextlib.suppress(SyntaxError):
            tree = parse_cell(code, name)
        if not tree:
            code = unindent(code)
            tree = parse_cell(code, name)
        linecache.cache[name] = (len(code), None, code.splitlines(True), name)
        last = tree.body[-1] if tree.body else None
        if isinstance(last, ast.Expr):
            tree.body.pop()
        flags = ast.PyCF_ALLOW_TOP_LEVEL_AWAIT
        parts = [compile(tree, name, "exec", flags)]
        if isinstance(last, ast.Expr):
            parts.append(compile(ast.Expression(last.value), name, "eval", flags))
        value = self.execute(parts)
        if value is not None:
            self.show(value, True)
        if pyplot := sys.modules.get("matplotlib.pyplot"):
            for figure in map(pyplot.figure, pyplot.get_fignums()):
                self.show(figure, False)
            pyplot.close("all")


def expect_packages() -> None:
    """Lets code import what pip installs later, if that goes to the home directory."""
    if site.ENABLE_USER_SITE and not os.access(sysconfig.get_path("purelib"), os.W_OK):
        own = site.getusersitepackages()
        with contextlib.suppress(OSError):
            os.makedirs(own)  # Python ignores it if it is missing at the start
            system = [p for p in site.getsitepackages() if p in sys.path]
            first = min(map(sys.path.index, system), default=len(sys.path))
            sys.path.insert(first, own)  # where Python would have put it


def env_code(language: str, env: "Mapping[str, str | None]") -> str:
    """Returns the code that sets variables, and removes those that are None."""
    quote, assign, remove = ENV_STATEMENTS[language]
    return "\n".join(
        remove.format(quote(k)) if v is None else assign.format(quote(k), quote(v))
        for k, v in env.items()
    )


def adopt(kernel: "Jupyter | Plain", language: str, base: "Mapping[str, str]") -> None:
    """Sets the variables that differ in a copy of the sandbox that this process started in."""
    changed = {k: v for k, v in base.items() if INITIAL_ENV.get(k) != v}
    INITIAL_ENV.update(changed)
    if changed and language in ENV_STATEMENTS:
        kernel.run(env_code(language, changed), silent=True)


def start(language: str) -> "Jupyter | Plain | None":
    if language == "python" and os.environ.get("HOLDFAST_PLAIN_PYTHON"):
        return Plain()
    try:
        importlib.invalidate_caches()
        return Jupyter(language)
    except ImportError:
        return Plain() if language == "python" else None


def warn_if_blocked(waiting: "queue.Queue[Event]", interrupted: str) -> None:
    """Tells each waiting request once that an interrupted one still runs, if it does."""
    text = (
        "holdfast: this code waits for an earlier cell, which was interrupted "
        f"but still runs. The command `kill -9 {os.getpid()}` ends the "
        "interpreter, and its variables are lost.\n"
    )
    for request in list(waiting.queue):
        if current == interrupted and not request.get("warned"):
            request["warned"] = True
            emit("stderr", to=request["id"], text=text)


def main(language: str) -> None:
    global current
    kernel = None
    waiting: queue.Queue[Event] = queue.Queue()
    abandoned: set[str] = set()

    def read() -> None:
        interrupted = None
        for line in requests:
            request = json.loads(line)
            if "code" in request:
                waiting.put(request)
            elif kernel and request["id"] == current:
                interrupted = request["id"]
                kernel.interrupt()
            else:
                abandoned.add(request["id"])
            if current == interrupted:
                args = (waiting, interrupted)
                threading.Timer(INTERRUPT_GRACE_SECONDS, warn_if_blocked, args).start()

    expect_packages()
    threading.Thread(target=read, daemon=True).start()
    kernel = start(language)
    while request := waiting.get():
        kernel = kernel or start(language)  # one may have been installed since
        if request["id"] in abandoned:
            abandoned.remove(request["id"])
            continue
        current = request["id"]
        env = request.get("env")
        if kernel:
            adopt(kernel, language, request.get("base", {}))
        if not kernel:
            advice = "install one, or run the code as a command"
            value = f"the sandbox has no Jupyter kernel for {language}: {advice}"
            emit("error", name="KernelError", value=value, traceback="")
        elif env and language not in ENV_STATEMENTS:
            value = f"envs cannot be set for {language}: give them to the sandbox"
            emit("error", name="KernelError", value=value, traceback="")
        elif env:
            initial = {name: INITIAL_ENV.get(name) for name in env}
            kernel.run(env_code(language, env), silent=True)
            kernel.run(request["code"])
            kernel.run(env_code(language, initial), silent=True)
        else:
            kernel.run(request["code"])
        emit("end_of_execution")
        current = ""


main(sys.argv[1])
