"""The errors of a new user name their remedy."""

import socket

import conch
import pytest
from conch import _transport


@pytest.mark.parametrize("option", ["timeout", "blocking", "blocking_timeout"])
def test_options_of_other_libraries_point_to_wait(option):
    for create in conch.lock, conch.elect, conch.Client().lock, conch.AsyncClient().elect:
        create("x", wait=0)
        with pytest.raises(TypeError, match=f"'{option}': use wait="):
            create("x", **{option: 0})


def test_closed_plain_connections_are_reported_once_and_suggest_tls(monkeypatch):
    errors = [ConnectionResetError(), ConnectionResetError()]

    def reset(*args, **options):
        raise errors.pop() if errors else socket.timeout()  # a later timeout must not hide the reason

    monkeypatch.setattr(_transport._Dialer, "connect", reset)
    monkeypatch.setattr(_transport, "_LEAST", 1.0)
    with conch.Client("127.0.0.1:23901,127.0.0.1:23902") as client, pytest.raises(conch.ConchError) as caught:
        client.get("x")
    assert "127.0.0.1:23901, 127.0.0.1:23902" in str(caught.value)
    assert str(caught.value).count("set CONCH_CACERT") == 1
