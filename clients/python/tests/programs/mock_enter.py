"""Unit tests replace the with statement of all locks."""

from unittest import mock

import conch
from _outside import state

lock = conch.lock("stubbed")
with mock.patch.object(conch.Claim, "__enter__", side_effect=conch.NotGranted("HELD", "busy")):
    try:
        with lock:
            print("entered")
    except conch.NotGranted as e:
        print(e.code)

enter = mock.patch.object(conch.Claim, "__enter__", autospec=True, side_effect=lambda self: self.name)
leave = mock.patch.object(conch.Claim, "__exit__", autospec=True, return_value=None)
with enter, leave as left:
    with lock as name:
        print(name, state("stubbed"))
    left.assert_called_once_with(lock, None, None, None)

with lock:
    print(state("stubbed"))
