"""The client tells conch supervise about its sessions, and no state of the supervisor harms the program."""

import asyncio
import os
import re
import socket
import sys

import conch
import pytest
from conch import _supervisor
from support import TIMEOUT, cli, end_lock_delays, python, raises

pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="conch supervise listens only on Linux")


@pytest.fixture
def listener(monkeypatch):
    path = f"/proc/{os.getpid()}/cwd/socket"  # the path of a socket has a short limit
    with socket.socket(socket.AF_UNIX) as listener:
        listener.bind(path)
        listener.listen()
        listener.settimeout(TIMEOUT)
        monkeypatch.setenv("CONCH_SUPERVISOR", path)
        _supervisor._leave_supervisor_to_parent()
        yield listener
        _supervisor._leave_supervisor_to_parent()


@pytest.fixture(autouse=True)
def directory(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def accept(listener):
    with listener.accept()[0] as connection:
        connection.settimeout(TIMEOUT)
        return connection.makefile()


def test_session_is_listed_before_the_grant_and_until_its_close(listener, client, name):
    with client.lock(name) as lock, listener.accept()[0] as connection:
        assert re.fullmatch(rf"\+{lock.session} [0-9a-f]{{32}}\n", connection.recv(4096, socket.MSG_DONTWAIT).decode())
        session = lock.session
        lock.release()
        assert connection.recv(4096).decode() == f"-{session}\n"


def test_session_stays_listed_while_cancelled_work_has_its_lock_delay(listener, name):
    async def main():
        async with conch.AsyncClient() as client:
            with pytest.raises(TimeoutError):
                async with client.lock(name, lock_delay=600) as lock, asyncio.timeout(0):
                    session = lock.session
                    await asyncio.Event().wait()
            async with client.lock(name + "/next") as lock:
                with accept(listener) as lines:
                    heard = [lines.readline().split()[0] for _ in range(2)]
                    end_lock_delays(client)
                    assert heard == [f"+{session}", f"+{lock.session}"]
                    assert lines.readline() == f"-{session}\n"

    asyncio.run(main())


def test_session_that_an_operator_ends_is_unlisted(listener, client, name):
    with raises("SESSION_OVER"), client.lock(name) as lock, accept(listener) as lines:
        lines.readline()
        cli("sessions", "end", lock.session, "--reason", "test", "--force")
        assert lines.readline() == f"-{lock.session}\n"
        lock.check()


def test_forked_child_has_its_own_connection(listener, name):
    script = f"""if True:
        import conch, os, warnings
        warnings.simplefilter("ignore", DeprecationWarning)
        with conch.lock({name!r}) as lock:
            print(lock.session, flush=True)
            if os.fork() == 0:
                with conch.lock({name + "/child"!r}) as lock:
                    print(lock.session, flush=True)
                    os._exit(0)
            os.wait()
        """
    parent, child = python(script).split()
    for expected in [f"+{parent}", f"-{parent}"], [f"+{child}"]:
        with accept(listener) as lines:
            assert [line.split()[0] for line in lines] == expected


def test_dead_or_missing_supervisor_is_ignored(name):
    script = f"""if True:
        import conch, os, signal, socket
        signal.signal(signal.SIGPIPE, signal.SIG_DFL)
        os.chdir({os.getcwd()!r})
        os.environ["CONCH_SUPERVISOR"] = "socket"
        with socket.socket(socket.AF_UNIX) as listener:
            listener.bind("socket")
            listener.listen()
            with conch.lock({name!r}):
                listener.accept()[0].close()
        for _ in range(2):
            with conch.lock({name!r}):
                conch._supervisor._leave_supervisor_to_parent()  # the next lock connects again
        print("done")
        """
    assert python(script) == "done\n"


def test_lines_that_do_not_fit_are_sent_later_in_order(listener):
    supervisor, sessions = _supervisor._connect_supervisor(), range(10_000)
    for session in sessions:
        supervisor.add(session, bytes(16))
    assert supervisor._unsent
    with accept(listener) as lines:
        for session in sessions:
            supervisor.flush()
            assert lines.readline() == f"+{session} {'0' * 32}\n"
