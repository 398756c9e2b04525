"""A test case holds a lock from setUp to its cleanup."""

import io
import unittest

import conch
from _outside import state


class Database(unittest.TestCase):
    def setUp(self):
        self.lock = conch.lock("testdb")
        self.lock.__enter__()
        self.addCleanup(self.lock.__exit__, None, None, None)

    def test_passes(self):
        self.assertEqual(state("testdb"), "held")

    def test_fails(self):
        self.fail()


result = unittest.TextTestRunner(io.StringIO()).run(unittest.defaultTestLoader.loadTestsFromTestCase(Database))
print(result.testsRun, len(result.failures), len(result.errors), state("testdb"))
