"""The recipes of frameworks.md, run from its text on two machines, through a failover and back. Only the schedules are shortened."""

import contextlib
import os
import re
import shutil
import signal
import socket
import subprocess
import sys
import time
from datetime import datetime
from pathlib import Path

import pytest
from support import PACKAGE, example, rpc, until

pytestmark = [pytest.mark.full, pytest.mark.deadline]
PERIOD = 2  # seconds


class Machine:
    """A directory in which a recipe's commands run. Its files outlast a restart."""

    def __init__(self, directory, files, commands, **env):
        directory.mkdir()
        for name, text in files.items():
            (directory / name).write_text(text)
        self._directory, self._commands, self.processes = directory, commands, []
        path = os.pathsep.join([str(Path(sys.executable).parent), os.environ["PATH"]])
        self._env = {**os.environ, "PATH": path, "PYTHONPATH": str(PACKAGE.parent), "HOME": str(directory), **env}

    def start(self):
        with open(self._directory / "output", "a") as output:
            for command in self._commands:
                options = {"cwd": self._directory, "env": self._env, "stdout": output, "stderr": output, "start_new_session": True}
                self.processes.append(subprocess.Popen(command.removesuffix("&").split(), **options))

    def stop(self):
        for process in self.processes:
            process.terminate()
        while self.processes:
            self.processes.pop().wait()

    def crash(self):
        for process in self.processes:
            os.killpg(process.pid, signal.SIGKILL)
        self.stop()

    def output(self):
        return (self._directory / "output").read_text()

    def find(self, pattern):
        return re.findall(pattern, self.output())


@contextlib.contextmanager
def two_machines(tmp_path, files, commands, **env):
    machines = [Machine(tmp_path / name, files, commands, **env) for name in "ab"]
    try:
        yield machines
    finally:
        for machine in machines:
            machine.crash()


def replace(text, replacements):
    for old, new in replacements.items():
        assert old in text, f"the recipe no longer contains {old}"
        text = text.replace(old, new)
    return text


def expect_one_run_per_period(a, b, stop):
    """Let a run the job alone, then both machines, then b alone, then both again, and then a alone."""

    def periods(*machines):
        begins = [begin for machine in machines for begin in machine.find(r"sending the invoices of (.+\+00:00)")]
        return sorted(int(datetime.fromisoformat(begin).timestamp()) // PERIOD for begin in begins)

    def await_runs(count, *machines):
        before = len(periods(*machines))
        until(lambda: len(periods(*machines)) >= before + count)

    a.start()
    await_runs(1, a)
    for leaving, joining in (a, b), (b, a):
        joining.start()
        await_runs(4, a, b)
        stop(leaving)
        await_runs(2, joining)
    runs = periods(a, b)
    print(f"{len(runs)} runs in {runs[-1] - runs[0] + 1} periods: {len(periods(a))} on a, {len(periods(b))} on b")
    assert runs == list(range(runs[0], runs[-1] + 1)), "a period has no run, or several"


@pytest.fixture
def broker(tmp_path):
    """The URL of a Redis server. With a directory as the broker, a worker can read a message before it is complete."""
    pytest.importorskip("redis")
    if not shutil.which("redis-server"):
        pytest.skip("redis-server is not on PATH")
    with socket.create_server(("127.0.0.1", 0)) as listener:
        port = listener.getsockname()[1]
    command = ["redis-server", "--bind", "127.0.0.1", "--port", str(port), "--save", ""]
    with subprocess.Popen(command, cwd=tmp_path, stdout=subprocess.PIPE, text=True) as server:
        try:
            assert any("Ready to accept connections" in line for line in server.stdout)
            yield f"redis://127.0.0.1:{port}"
        finally:
            server.terminate()


def test_celery_runs_a_task_once_per_period_with_beat_on_every_machine(tmp_path, name, broker):
    pytest.importorskip("celery")
    changes = {"crontab(hour=2, minute=30)": str(PERIOD / 4), 'cron="30 2 * * *"': f"every={PERIOD}", "billing/invoices": name}
    source = replace(example("frameworks.md", "import Celery"), changes)
    source += "app.conf.worker_concurrency = 2\n"
    commands = example("frameworks.md", "celery --app").splitlines()
    with two_machines(tmp_path, {"tasks.py": source}, commands, CELERY_BROKER_URL=broker) as (a, b):
        expect_one_run_per_period(a, b, Machine.stop)


def test_apscheduler_runs_a_job_once_per_period(tmp_path, name):
    pytest.importorskip("apscheduler")

    def crash_between_runs(machine):
        until(lambda: 0.5 < time.time() % PERIOD / PERIOD < 0.75)
        machine.crash()

    changes = {"hour=2, minute=30": f'second="*/{PERIOD}"', 'cron="30 2 * * *"': f"every={PERIOD}", "billing/invoices": name}
    source = replace(example("frameworks.md", "BlockingScheduler"), changes)
    with two_machines(tmp_path, {"jobs.py": source}, ["python jobs.py"]) as (a, b):
        expect_one_run_per_period(a, b, crash_between_runs)


def test_gunicorn_workers_share_one_leader(tmp_path, name):
    pytest.importorskip("gunicorn")
    files = {
        "gunicorn.conf.py": replace(example("frameworks.md", "post_worker_init"), {"billing/outbox": name}) + 'bind = "127.0.0.1:0"\n',
        "app.py": "def app(environ, start_response): ...\n",
    }

    def election():
        return rpc("ShowElection", name=name)["election"]

    def await_leader(machine, after_term, candidates):
        """Return the term in which the machine works, once the other workers wait."""
        term = until(lambda: max([int(term) for term in machine.find(r"working in term (\d+)") if int(term) > after_term], default=0))
        until(lambda: len(election().get("candidates", ())) == candidates)
        return term

    with two_machines(tmp_path, files, example("frameworks.md", "gunicorn --workers").splitlines()) as (a, b):
        a.start()
        term = await_leader(a, 0, candidates=1)
        os.kill(int(election()["leader"]["labels"]["pid"]), signal.SIGTERM)  # gunicorn replaces the worker
        term = await_leader(a, term, candidates=1)
        for leaving, joining in (a, b), (b, a):
            joining.start()
            until(lambda: len(election().get("candidates", ())) == 3)
            leaving.stop()
            term = await_leader(joining, term, candidates=1)
        a.stop()
        terms = [[int(term) for term in machine.find(r"working in term (\d+)")] for machine in (a, b)]
        print(f"the terms with work were {sorted(set(terms[0]))} on a, and {sorted(set(terms[1]))} on b")
        assert all(worked == sorted(worked) for worked in terms) and not set(terms[0]) & set(terms[1]), "two workers have led at once"
        assert "Traceback" not in a.output() + b.output()
        assert "END_EXPIRED" not in [term.get("ended") for term in rpc("ElectionHistory", name=name)["tenures"]]
        assert "leader" not in election(), "the last worker has not resigned"
