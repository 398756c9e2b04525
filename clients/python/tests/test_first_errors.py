"""The errors of a new user name their remedy."""

import contextlib

import conch
import pytest
from conch import _dispatcher
from relay import Relay


@pytest.mark.parametrize("option", ["timeout", "blocking", "blocking_timeout"])
def test_options_of_other_libraries_point_to_wait(option):
    for create in conch.lock, conch.elect, conch.Client().lock, conch.AsyncClient().elect:
        create("x", wait=0)
        with pytest.raises(TypeError, match=f"'{option}': use wait="):
            create("x", **{option: 0})


def test_closed_plain_connections_are_reported_once_and_suggest_tls(relay, monkeypatch):
    monkeypatch.setattr(_dispatcher, "_SILENCE_TIMEOUT", 1.0)
    with contextlib.closing(Relay()) as other:
        relay.cut()
        other.cut()
        with conch.Client([relay.endpoint, other.endpoint]) as client, pytest.raises(conch.ConchError) as caught:
            client.get("x")
    assert f"{relay.endpoint}, {other.endpoint} do not answer" in str(caught.value)
    assert str(caught.value).count("set CONCH_CACERT") == 1


def test_a_token_does_not_go_to_another_machine_without_tls(relay, monkeypatch):
    monkeypatch.setattr("conch._credentials._is_loopback", lambda host: False)
    with conch.Client(relay.endpoint, token="conch_token") as client, pytest.raises(conch.ConchError, match="without TLS"):
        client.get("x")
    assert not relay.accepted
    with conch.Client(relay.endpoint, token="conch_token", insecure=True) as client:
        assert client.get("x") is None
