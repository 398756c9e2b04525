"""Usage: deposit.py DRIVER URL AMOUNT [KEYWORD=VALUE]. Reads the balance, waits for a line of input, and writes the sum.

The optional argument is passed to the driver's connect function.
"""

import asyncio
import sys
import uuid
from urllib.parse import urlsplit


def cursor_runner(cursor):
    def run(statement):
        cursor.execute(statement)
        return cursor.fetchall() if cursor.description else None

    return run


def connect_psycopg(url, keywords):
    import psycopg

    return cursor_runner(psycopg.connect(url, autocommit=True, **keywords).cursor())


def connect_django(url, keywords):
    from django.conf import settings
    from django.db import connection

    parts = urlsplit(url)
    database = {"HOST": parts.hostname, "PORT": parts.port, "USER": parts.username, "NAME": parts.path[1:], "OPTIONS": keywords}
    settings.configure(DATABASES={"default": {"ENGINE": "django.db.backends.postgresql", **database}})
    return cursor_runner(connection.cursor())


def connect_asyncpg(url, keywords):
    import asyncpg

    loop = asyncio.new_event_loop()
    # PgBouncer's transaction mode needs a client without named prepared statements.
    db = loop.run_until_complete(asyncpg.connect(url, statement_cache_size=0, **keywords))
    return lambda statement: loop.run_until_complete(db.fetch(statement))


def connect_sqlalchemy(url, keywords):
    from sqlalchemy.ext.asyncio import create_async_engine

    # PgBouncer's transaction mode needs unique names for prepared statements.
    pooling = {"statement_cache_size": 0, "prepared_statement_name_func": lambda: uuid.uuid4().hex}
    engine = create_async_engine(url.replace("://", "+asyncpg://"), connect_args={"server_settings": keywords, **pooling})
    loop = asyncio.new_event_loop()

    async def run(statement):
        async with engine.begin() as db:
            result = await db.exec_driver_sql(statement)
            return result.all() if result.returns_rows else None

    return lambda statement: loop.run_until_complete(run(statement))


def connect_pg8000(url, keywords):
    import pg8000.native

    parts = urlsplit(url)
    return pg8000.native.Connection(parts.username, host=parts.hostname, port=parts.port, database=parts.path[1:], **keywords).run


def main(driver, url, amount, *keywords):
    connect = globals()["connect_" + driver]
    run = connect(url, dict(keyword.split("=", 1) for keyword in keywords))
    balance = run("SELECT balance FROM account")[0][0]
    print("read", balance, flush=True)
    sys.stdin.readline()
    run(f"UPDATE account SET balance = {balance + int(amount)}")


main(*sys.argv[1:])
