"""Runs the function add of the manual's recipe, and stops itself before one of the recipe's database calls.

Arguments: the recipe's text, the amounts as JSON, and the number of the call before which to stop (0 for none).
"""

import json
import os
import signal
import sys

import psycopg
import pymysql
from pymysql.constants import CLIENT


class Observed:
    """A connection or a cursor that reports its progress."""

    calls = 0
    last_statement = ""

    def __init__(self, target):
        self.target = target

    def __getattr__(self, name):
        return getattr(self.target, name)

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.target.close()

    def cursor(self):
        return Observed(self.target.cursor())

    def execute(self, statement, values):
        begin_call()
        self.target.execute(statement, values)
        Observed.last_statement = statement

    def commit(self):
        begin_call()
        self.target.commit()
        if Observed.last_statement.startswith("UPDATE"):
            print("written\n", end="", flush=True)  # one write, which the report of a loss cannot split


def begin_call():
    Observed.calls += 1
    if Observed.calls == 1:
        print("holding", flush=True)
    if Observed.calls == int(sys.argv[3]):
        print("pausing", flush=True)
        os.kill(os.getpid(), signal.SIGSTOP)


def connect():
    if "MYSQL_SOCKET" in os.environ:
        return pymysql.connect(unix_socket=os.environ["MYSQL_SOCKET"], user="root", database="app", client_flag=CLIENT.FOUND_ROWS)
    return psycopg.connect()


recipe = {}
exec(sys.argv[1], recipe)
recipe["add"](Observed(connect()), {int(account): amount for account, amount in json.loads(sys.argv[2]).items()})
