"""The cluster URL, and the files with a client's credentials."""

import os
import ssl
import traceback
from pathlib import Path

import conch
import pytest
from conch._cluster_url import _parse_url, _trust_anchor
from conch._config import _Settings
from support import cli, raises

VECTORS = [line.split("|") for line in (Path(__file__).resolve().parents[2] / "urls.txt").read_text(encoding="utf-8").splitlines()]
_, _, KEY, TOKEN, _, _ = next(vector for vector in VECTORS if vector[0] == "valid")


def vectors(kind):
    found = [vector[1:] for vector in VECTORS if vector[0] == kind]
    assert found, f"clients/urls.txt has no line of the kind {kind}"
    return found


@pytest.fixture
def settings(monkeypatch):
    """A function that returns the settings for some arguments, with only the given variables."""
    monkeypatch.delenv("CONCH_ENDPOINTS")

    def read(endpoints=None, token=None, tls=None, cell=None, **variables):
        for variable, value in variables.items():
            monkeypatch.setenv(f"CONCH_{variable}", str(value))
        return _Settings(endpoints, token, tls, False, cell)

    return read


def test_valid_urls():
    for text, *parts in vectors("valid"):
        url = _parse_url(text)
        assert [url.key, url.token, ",".join(url.endpoints), url.cell] == parts


def test_invalid_urls():
    for text, cause in vectors("invalid"):
        with raises("INVALID_ARGUMENT") as caught:
            _parse_url(text)
        assert caught.value.message == f"invalid cluster URL: {cause}; copy the whole URL that conch access prints"


def test_trust_anchors():
    for key, der in vectors("anchor"):
        assert _trust_anchor(key).hex() == der


def test_no_damaged_url_shows_its_token(settings):
    url = f"conch://{KEY}:{TOKEN}@a,b/cell"
    for i in range(len(url)):
        for damaged in url[:i] + url[i + 1 :], url[:i] + " " + url[i:], url[i:]:
            try:
                shown = repr(conch.Client(damaged))
            except conch.ConchError:
                shown = traceback.format_exc()
            assert TOKEN[-30:-10] not in shown, damaged


def test_the_url_overrides_the_other_variables_and_arguments_override_the_url(settings):
    got = settings(URL=f"conch://{KEY}:{TOKEN}@a,b:1/team", CREDENTIAL_FILE="missing", CACERT="missing", CELL="other")
    assert (got.endpoints, got.cell, got.credentials.token()) == (["a:7654", "b:1"], "team", TOKEN)
    assert got.credentials.tls().verify_mode == ssl.CERT_REQUIRED and got.credentials.tls().cert_store_stats()["x509"] == 1
    names = [got.credentials.server_name(host) for host in ("a", "a.example.", "10.0.0.1", "::1")]
    assert names == ["a", "a.example", "conch.invalid", "conch.invalid"]

    context = ssl.create_default_context()
    got = settings("c:2", token="own", tls=context, cell="own")
    assert (got.endpoints, got.cell, got.credentials.token(), got.credentials.tls()) == (["c:2"], "own", "own", context)
    assert got.credentials.server_name("c") == "c"
    assert settings("c:2").credentials.token() == TOKEN


def test_the_other_variables_fill_what_the_url_lacks(settings, tmp_path):
    (tmp_path / "token").write_text(TOKEN)
    got = settings("conch://a", URL="malformed", CREDENTIAL_FILE=tmp_path / "token", CELL="team")
    assert (got.cell, got.credentials.token(), got.credentials.server_name("a")) == ("team", TOKEN, "a")
    assert got.credentials.tls().check_hostname


def test_url_and_endpoints_must_share_an_address(settings):
    assert settings(ENDPOINTS="conch://a/team").cell == "team"
    assert settings(URL="conch://a,b", ENDPOINTS="B:7654,c:1").endpoints == ["a:7654", "b:7654"]
    with pytest.raises(conch.ConchError, match="CONCH_URL and CONCH_ENDPOINTS have no address in common"):
        settings(ENDPOINTS="c:1")
    with pytest.raises(conch.ConchError, match="^CONCH_URL: invalid cluster URL"):
        settings(URL="a:1")


def test_only_a_token_is_taken_from_the_credential_file(settings, tmp_path):
    file = tmp_path / "token"
    for token in TOKEN, "eyJhbGciOiJFUzI1NiJ9.e30.c2ln":
        file.write_text(f"{token}\n")
        assert settings(CREDENTIAL_FILE=file).credentials.token() == token
    file.write_text("a-password")
    with pytest.raises(ValueError, match="token contains neither an access token nor a JWT$"):
        settings()


@pytest.mark.parametrize("fault", ["empty", "missing", "garbled", "another directory"])
def test_the_last_usable_files_apply(settings, tmp_path, monkeypatch, fault):
    monkeypatch.chdir(tmp_path)
    cli("certs", "create", "--dir", "certs", "--node", "n1=127.0.0.1")
    Path("token").write_text(TOKEN)
    credentials = settings(CREDENTIAL_FILE="token", CACERT="certs/nodes-ca.pem").credentials
    context = credentials.tls()
    faults = {"empty": lambda f: f.write_text(""), "missing": Path.unlink, "garbled": lambda f: f.write_text("half a")}
    for file in Path("token"), Path("certs/nodes-ca.pem"):
        faults.get(fault, lambda _: os.chdir("/"))(file)
    assert credentials.token() == TOKEN and credentials.tls() is context and credentials.tls(standby=True).get_ca_certs()
    (tmp_path / "token").write_text("conch_renewed")
    assert credentials.token() == "conch_renewed"
