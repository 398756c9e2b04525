"""A Celery application whose tasks lock until their soft time limit. It needs no broker but the directory in QUEUE."""

import os

import conch
from celery import Celery

queue = os.environ["QUEUE"]
app = Celery("worker", broker="filesystem://", backend=f"file://{queue}/results")
app.conf.broker_transport_options = {
    "data_folder_in": f"{queue}/messages",
    "data_folder_out": f"{queue}/messages",
    "control_folder": f"{queue}/control",
    "polling_interval": 0.05,
}
app.conf.worker_prefetch_multiplier = 100
SHARED = conch.lock("celery/shared", ttl=600)


@app.task(name="cycle", soft_time_limit=0.2)
def cycle(item):
    while True:
        with SHARED, conch.lock(f"celery/{item}") as lock:
            lock.put("celery/last", str(item))


@app.task(name="wait", soft_time_limit=0.2)
def wait(name):
    with conch.lock(name):
        return "granted"
