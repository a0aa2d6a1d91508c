"""A real Consul and a follower of minicloud get the same requests. They differ exactly as listed."""

import re
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from functools import cache

import pytest
from attrs import evolve

from tests.interop.conversations import CONVERSATIONS
from tests.interop.programs import TOKEN, needs, real_consul
from tests.interop.transcript import Answer, Exchange, Transcript
from tests.support.cluster import cluster_in

pytestmark = needs("consul")

Compare = Callable[[str], list[tuple[Exchange, Exchange]]]

PHRASES = ("invalid session", "too large")
"""Tools look for these in the texts of errors."""

UNSHARED_HEADERS = re.compile(
    r"vary|server|cache-control|content-security-policy|x-content-type-options|x-request-id|minicloud-[\w-]+"
)

DIFFERENCES = {
    "other routes": (
        "200 for its catalog, health checks, events, ACLs and more, and an empty 404 for an unknown path",
        "501 for those routes, and 404 with a text for an unknown path",
    ),
    "size of a value": ("413 above 512 KiB, also for a whole transaction", "200 up to minicloud's limits"),
    "key over 1024 bytes, or not UTF-8": ("200", "400"),
    "control character in the key of a transaction": ("200", "409"),
    "`//`, `/./` or `/../` in a path": ("301 to the path without it", "200 if it is part of a key"),
    "type of a `raw` value": ("guessed from the value", "always `text/plain`"),
    "index of a prefix without `index`": (
        "the index of the prefix's last change",
        "the store's revision, which also rises when other keys change",
    ),
    "`Name` of a session over 256 characters": ("kept whole", "cut to 256"),
    "operations in a transaction": ("413 above 64", "200 up to 128, then 413"),
    "`get-tree` and `delete-tree`": (
        "200 for any number of keys",
        "409 above 10,000 keys in one transaction: use `recurse`",
    ),
    "listing without the token that it needs": ("an empty list, with 200 or 404", "403"),
    "wording of errors": ("often Go's own messages", "often differs, but has the words that tools look for"),
    "`/v1/agent/self`": (
        "the agent's whole config and statistics",
        "only names, addresses, the leader, the data centre and the shortest TTL",
    ),
    "`ns=default`": ("400, as for any `ns`", "200"),
    "`partition` other than `default`": ("200: it ignores it", "400"),
    "control character in a key": ("an empty 400", "400 with a text"),
    "`/v1/kv` without its last `/`": ("301", "404"),
    "headers such as `If-Match`, `Idempotency-Key` and `Content-Encoding`": (
        "200: it ignores them",
        "400 or 415 if the route cannot honour them",
    ),
    "index of a prefix after a shorter prefix is deleted": ("does not grow, so blocked reads miss the delete", "grows"),
    "`index` from the future": ("waits", "returns at once, with the present index"),
    "odd fields of a session": ("200", "400 for a `LockDelay` that is negative or no duration"),
    "empty `ServiceChecks`": ("shown as `[]`", "shown as `null`"),
    "failed read of sessions": ("has `X-Consul-` headers", "has none"),
    "`Value` as an array of numbers": ("200", "400: send it in base64"),
    "`get-or-empty`": ("409: it came in a later version", "200"),
    "write in a transaction that changes nothing": (
        "reports a new `ModifyIndex`, which the key does not get",
        "reports the key's `ModifyIndex`",
    ),
    "transaction without the token that it needs": ("409", "403"),
    "`HEAD`": ("405", "200"),
    "`OPTIONS`": ("200", "405"),
    "`Allow` of a 405": ("has `OPTIONS`", "has `HEAD` beside `GET`"),
    "other headers": (
        "`Vary`",
        "`Server`, `Cache-Control`, `Content-Security-Policy`, `X-Content-Type-Options`, `X-Request-Id`,"
        " and those that begin with `Minicloud-`",
    ),
}
"""A row for each case: what Consul does, and what minicloud does."""


def without_wording(answer: Answer) -> Answer:
    """Keep of each error's text only that there is one, and the phrases that tools look for."""

    def gist(text: str) -> str:
        return text and " ".join(["<text>", *(phrase for phrase in PHRASES if phrase in text)])

    match answer:
        case Answer(status=409, body={"Errors": list(errors)} as body):
            return evolve(answer, body=body | {"Errors": [error | {"What": gist(error["What"])} for error in errors]})
        case Answer(status=status, body=str(text)) if status >= 400:
            return evolve(answer, body=gist(text))
    return answer


def without_unshared_headers(answer: Answer) -> Answer:
    shared = {name: text for name, text in answer.headers.items() if not UNSHARED_HEADERS.fullmatch(name)}
    return evolve(answer, headers=shared)


def without_head_and_options(answer: Answer) -> Answer:
    if "allow" not in answer.headers:
        return answer
    methods = set(re.findall(r"\w+", answer.headers["allow"])) - {"HEAD", "OPTIONS"}
    return evolve(answer, headers=answer.headers | {"allow": ", ".join(sorted(methods))})


EVERYWHERE = {
    "wording of errors": without_wording,
    "other headers": without_unshared_headers,
    "`Allow` of a 405": without_head_and_options,
}
"""The rows that apply to many responses, each with the function that removes its difference."""


def comparable(answer: Answer, but: str = "") -> Answer:
    for row, remove in EVERYWHERE.items():
        if row != but:
            answer = remove(answer)
    return answer


@pytest.fixture(scope="module")
def compare(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Compare]:
    """A function that holds a conversation with both, once, and returns pairs of Consul's and minicloud's exchanges."""
    folder = tmp_path_factory.mktemp("both")
    with (
        real_consul(folder) as consul_port,
        cluster_in(folder, auth_token=TOKEN, auth_reads=True) as cluster,
        ThreadPoolExecutor(2) as threads,
    ):
        ports = (consul_port, cluster.members[cluster.others(cluster.leader())[0]].http_port)

        def talk(name: str, port: int) -> list[Exchange]:
            transcript = Transcript(port)
            CONVERSATIONS[name](transcript)
            return transcript.exchanges

        yield cache(lambda name: list(zip(*threads.map(talk, (name, name), ports), strict=True)))


def fault(theirs: Exchange, ours: Exchange) -> str:
    """Return how two responses contradict DIFFERENCES, or nothing."""
    is_same = comparable(theirs.answer) == comparable(ours.answer)
    if not ours.difference:
        return "" if is_same else "no row names this difference"
    if is_same:
        return f"no difference, despite the row {ours.difference!r}"
    if ours.difference not in DIFFERENCES:
        return f"there is no row {ours.difference!r}"
    statuses = (theirs.answer.status, ours.answer.status)
    is_named = all(str(status) in cell for status, cell in zip(statuses, DIFFERENCES[ours.difference], strict=True))
    return "" if is_named or len(set(statuses)) == 1 else f"the row {ours.difference!r} names other statuses"


@pytest.mark.parametrize("name", CONVERSATIONS)
def test_the_responses_differ_only_where_a_row_says_so(name: str, compare: Compare) -> None:
    faults = [
        f"{ours.request}: {found}\n    Consul:    {theirs.answer}\n    minicloud: {ours.answer}"
        for theirs, ours in compare(name)
        if (found := fault(theirs, ours))
    ]
    if faults:
        pytest.fail("\n".join(faults), pytrace=False)


def test_each_listed_difference_is_seen(compare: Compare) -> None:
    seen = set()
    for theirs, ours in (pair for name in CONVERSATIONS for pair in compare(name)):
        for row in [ours.difference] if ours.difference else EVERYWHERE:
            if comparable(theirs.answer, but=row) != comparable(ours.answer, but=row):
                seen.add(row)
    assert seen == set(DIFFERENCES)
