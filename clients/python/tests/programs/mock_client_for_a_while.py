"""Tests with the real client run before and after a test that replaces conch.Client."""

from unittest import mock

import conch

print(conch.get("missing"))
with mock.patch("conch.Client", autospec=True) as client_class:
    client_class.return_value.get.return_value = "from the mock"
    print(conch.get("missing"), conch.get("missing"))
print(conch.get("missing"))
