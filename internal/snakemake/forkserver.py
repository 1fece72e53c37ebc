"""Runs a script in a process that has already imported Snakemake.

Usage: python forkserver.py DIRECTORY SCRIPT ARGUMENT...

Snakemake submits its jobs one by one, and the imports take most of the time to resolve
one. So the first call leaves a server, which forks for each later call. It never reads
a Snakefile itself. Its socket is in DIRECTORY, and it ends when that is removed.

The script's output is passed on, but its exit code may not be. It needs Linux, and
Python 3.7 or later.
"""

from __future__ import annotations

import contextlib
import importlib
import json
import os
import runpy
import select
import signal
import socket
import sys
import threading
import time

IDLE_SECONDS = 60  # a Snakemake that is killed does not remove the directory
POLL_SECONDS = 0.5
STARTED = b"+"


def run_in_server(address: str) -> bool:
    """Return False if no server has started the script."""
    request = [sys.argv, os.getcwd(), dict(os.environ)]
    with socket.socket(socket.AF_UNIX) as server:
        try:
            server.connect(address)
            server.sendall(json.dumps(request).encode())
            server.shutdown(socket.SHUT_WR)
            reply = server.recv(1)
        except OSError:
            return False
        with server.makefile("rb") as output:
            sys.stdout.buffer.write(output.read())
    return reply == STARTED


def listen(address: str) -> socket.socket:
    with contextlib.suppress(FileNotFoundError):
        os.remove(address)
    listener = socket.socket(socket.AF_UNIX)
    listener.bind(address)
    os.chmod(address, 0o600)  # nobody can connect before listen
    listener.listen()
    listener.settimeout(POLL_SECONDS)
    return listener


def fork_for_clients(listener: socket.socket, address: str) -> socket.socket:
    """Be the server. This returns only in its children, each with its client."""
    with open(os.devnull, "r+b") as null:
        for stream in 0, 1, 2:
            os.dup2(null.fileno(), stream)
    signal.signal(signal.SIGCHLD, signal.SIG_IGN)  # leaves no zombies
    used_at = time.monotonic()
    while os.path.exists(address) and time.monotonic() - used_at < IDLE_SECONDS:
        try:
            client, _ = listener.accept()
        except socket.timeout:
            continue
        child = os.fork()
        if child == 0:
            signal.signal(signal.SIGCHLD, signal.SIG_DFL)
            return client
        client.close()
        used_at = time.monotonic()
    os._exit(0)


def exit_with(client: int) -> None:
    hangup = select.poll()
    hangup.register(client, select.POLLHUP)
    hangup.poll()
    os._exit(1)


def take_place_of(client: socket.socket) -> None:
    with client, client.makefile("rb") as request:
        sys.argv[:], directory, variables = json.load(request)
        os.chdir(directory)
        os.environ.clear()
        os.environ.update(variables)
        client.sendall(STARTED)
        for stream in 1, 2:
            os.dup2(client.fileno(), stream)
    threading.Thread(target=exit_with, args=[os.dup(1)], daemon=True).start()


def import_snakemake() -> None:
    """Include the large packages that it would import later for every job."""
    modules = ["snakemake.workflow", "smart_open"]
    try:
        importlib.import_module("snakemake.cli")  # from version 8 on, it must be first
    except ImportError:
        modules.append("pandas")
    for module in modules:
        with contextlib.suppress(ImportError):
            importlib.import_module(module)


def start_server(address: str) -> None:
    """Return in this process, and again in a new one for each client."""
    import_snakemake()
    try:
        listener = listen(address)
    except OSError:  # some file systems have no sockets
        return
    with listener:
        child = os.fork()
        if child == 0:
            take_place_of(fork_for_clients(listener, address))


def main() -> None:
    directory = os.open(sys.argv[1], os.O_RDONLY)
    del sys.argv[:2]
    here = os.path.dirname(os.path.realpath(__file__))  # is deleted after this call
    sys.path[:] = [entry for entry in sys.path if entry != here]
    # The directory's own path may be too long for a socket.
    address = f"/proc/self/fd/{directory}/holdfast-forkserver"
    is_private = os.fstat(directory).st_mode & 0o022 == 0
    if is_private:
        done = run_in_server(address)
        if done:
            return
        start_server(address)
    runpy.run_path(sys.argv[0], run_name="__main__")


if __name__ == "__main__":
    main()
