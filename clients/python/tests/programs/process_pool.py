"""Forked workers use the parent's client, and report errors to the parent."""

import multiprocessing

import conch

client = conch.Client()


def work(name):
    with client.lock(name, wait=0) as lock:
        return lock.name


with client.lock("pool-parent") as lock, multiprocessing.get_context("fork").Pool(2) as pool:
    print(pool.map(work, ["pool-1", "pool-2", "pool-3"]))
    try:
        pool.apply(work, ["pool-parent"])
    except conch.NotGranted as e:
        print(e.code)
    print(lock.locked())
