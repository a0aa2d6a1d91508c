"""A client follows the file of its JWT, and takes all JWTs with one issuer and subject for one token."""

from unittest.mock import patch

import pytest

from minicloud.client import OutcomeUnknown, TwistedClient, Unauthorized
from minicloud.client.credential_files import CredentialFiles
from minicloud.client_config.connection import VARIABLES
from minicloud.client_config.inherited import INHERITED_VARIABLE
from minicloud.common.jwt_text import is_jwt
from tests.support.client_folders import Folder
from tests.support.issuers import MockIssuer, base64url
from tests.support.scripted_servers import PUT_DONE, document, problem

DONE = document(PUT_DONE | {"fence": "k:7", "create_revision": 7})
UNKNOWN = problem(504, "outcome_unknown")
REFUSED = problem(401, "unauthorized")

ISSUER = MockIssuer()


@pytest.fixture
def folder(tmp_path, monkeypatch):
    folder = Folder(tmp_path / "client")
    folder.list("a")
    folder.write("token", ISSUER.jwt())
    for name in (*VARIABLES, INHERITED_VARIABLE):
        monkeypatch.delenv(name, raising=False)
    monkeypatch.setenv("MINICLOUD_CLIENT", str(folder.path))
    return folder


def connect(network):
    return TwistedClient.from_env(reactor=network.clock, agent=network.agent())


def sent(network, header="authorization"):
    return [seen.headers[header].removeprefix("Bearer ") for seen in network.seen]


def replacing(folder, jwt, response):
    """Return a responder that first replaces the client's JWT."""

    def respond(request):
        folder.write("token", jwt)
        return response(request)

    return respond


def test_the_next_jwt_is_sent_without_a_refusal_but_half_of_one_is_not(network, folder):
    network.serve("a:443", always=DONE)
    kv, second = connect(network), ISSUER.jwt()
    for text in (second, ISSUER.jwt()[:20]):
        folder.write("token", text)
        network.pass_time(1.1)
        network.result(kv.put("k", "v"))
    assert sent(network) == [second, second]


@pytest.mark.parametrize(("token", "reads"), [(ISSUER.jwt(), 1), ("mc_secret", 0)], ids=["JWT", "secret"])
def test_only_a_jwt_is_reread_and_only_once_a_second(network, folder, token, reads):
    folder.write("token", token)
    network.serve("a:443", always=DONE)
    kv = connect(network)
    with patch.object(CredentialFiles, "reread_token", return_value=token) as reread:
        for _ in range(5):
            network.result(kv.put("k", "v"))
    assert reread.call_count == reads


def test_a_write_whose_outcome_is_unknown_keeps_its_key_under_the_next_jwt(network, folder):
    second = ISSUER.jwt()
    network.serve("a:443", UNKNOWN, replacing(folder, second, REFUSED), DONE)
    network.result(connect(network).put("k", "v"))
    assert (sent(network)[-1], len(set(sent(network, "idempotency-key")))) == (second, 1)


def test_such_a_write_is_never_repeated_under_another_subject(network, folder):
    other = ISSUER.jwt("another job")
    network.serve("a:443", replacing(folder, other, UNKNOWN), *[UNKNOWN] * 6, REFUSED)
    with pytest.raises(OutcomeUnknown):
        network.result(connect(network).with_timeout(60).put("k", "v"), within_s=60)
    assert other not in sent(network)


@pytest.mark.parametrize("expiries", [1, 3])
def test_a_waiter_keeps_its_ticket_under_each_next_jwt(network, folder, expiries):
    refusals = [replacing(folder, ISSUER.jwt(), REFUSED) for _ in range(expiries)]
    network.serve("a:443", problem(409, "lock_taken", queued=True), *refusals, always=DONE)
    network.result(connect(network).lock("k", 60).acquire())
    uris = [seen.uri for seen in network.seen[: expiries + 2]]
    tickets = {part for uri in uris for part in uri.split("?")[1].split("&") if "ticket=" in part}
    assert (len(tickets), "mode=resume" in uris[-1]) == (1, True)


@pytest.mark.parametrize("last", [None, "mc_third"], ids=["the file stays", "secrets"])
def test_a_second_refusal_is_final_without_a_next_jwt(network, folder, last):
    first = replacing(folder, "mc_second" if last else ISSUER.jwt(), REFUSED)
    network.serve("a:443", first, replacing(folder, last, REFUSED) if last else REFUSED, always=DONE)
    with pytest.raises(Unauthorized):
        network.result(connect(network).put("k", "v"))
    assert len(network.seen) == 2


@pytest.mark.parametrize(("claims", "is_fenced"), [({}, True), ({"sub": "other"}, False), ({"iss": "other"}, False)])
def test_another_client_adds_the_fence_if_it_has_the_holders_claims(network, claims, is_fenced):
    network.serve("a:80", always=DONE)
    holder, writer = network.client("a:80", token=ISSUER.jwt()), network.client("a:80", token=ISSUER.jwt(**claims))

    async def work():
        async with holder.lock("k", 60):
            await writer.put("result", "v")

    network.result(work())
    assert network.requests()[:2] == ["POST a:80/locks/k", "PUT a:80/kv/result"]
    assert ("fence=" in network.seen[1].uri) == is_fenced


@pytest.mark.parametrize("token", ["", "mc_1", "eyes.only.42", "eyJ.e30.", "eyJ." + base64url(b"[" * 3000) + "."])
def test_a_secret_is_not_taken_for_a_jwt(token):
    assert not is_jwt(token)
