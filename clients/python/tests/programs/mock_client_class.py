"""A unit test replaces conch.Client, and the code under test uses the module's functions."""

from unittest import mock

import conch
from _outside import state

with mock.patch("conch.Client") as client_class:
    client_class.return_value.get.return_value = "from the mock"
    print(conch.get("mocked"))
    with conch.lock("mocked"):
        print(state("mocked"), client_class.return_value.lock.call_count)
