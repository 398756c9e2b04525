"""Gives kazoo's tests the nodes in NODES, which the server at CONTROL stops and starts."""

import os
import sys
import unittest.mock
import urllib.request

import kazoo.testing.harness

sys.modules.setdefault("mock", unittest.mock)  # the tests use its older name

DIRECT = urllib.request.build_opener(urllib.request.ProxyHandler({}))


class Node:
    def __init__(self, number, address):
        self.number, self.address, self.running = number, address, True

    def become(self, running):
        if running != self.running:
            verb = "start" if running else "stop"
            DIRECT.open(f"{os.environ['CONTROL']}/{verb}?node={self.number}").close()
            self.running = running

    def stop(self):
        self.become(False)

    def run(self):
        self.become(True)


class Cluster(list):
    def start(self):
        for node in self:
            node.run()


CLUSTER = Cluster(Node(*node) for node in enumerate(os.environ["NODES"].split(",")))
kazoo.testing.harness.get_global_cluster = lambda: CLUSTER
