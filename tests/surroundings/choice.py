"""Chooses the examples that run in a team's surroundings: all that use cloudctl or Python, but for these exceptions."""

from __future__ import annotations

from attrs import evolve, frozen

from tests.shipped.guides.session import RUN
from tests.support import document
from tests.support.document import Block, Example

MORE_JOBS = "tests/surroundings/more_jobs.md"

OTHER_GUIDES = {
    "docs/production.md": "Its commands set up the machines of a cluster.",
    "docs/passwords.md": "It needs a cluster from init, three instances and typed input.",
    "docs/environments.md": "It needs a cluster from init, and several services. test_environments.py runs it.",
    "docs/reloads.md": "It needs nginx or HAProxy, and runs until Ctrl+C. Other tests run both examples.",
    "docs/deployment.md": "Its commands set up the machines of a cluster.",
    "docs/consul.md": "Its examples are Consul's own tools, which the stage 'consul' runs.",
    "docs/web-services.md": "Its examples are parts of web services, and send nothing alone. test_python_programs.py runs them.",
    "docs/jwts.md": "Its nodes must trust an issuer. test_jwts.py runs it against a mock.",
    "docs/encryption.md": "Its commands change the machines of a cluster.",
    "docs/benchmarks.md": "The benchmark starts its own clusters.",
}
"""The guides whose examples are not run, each with the reason."""


@frozen
class Exempt:
    """The examples that have this text are not run."""

    text: str
    reason: str
    only_in: str = ""
    """The name of the surroundings; empty for all. Such an example must change no key."""


EXEMPT = (
    Exempt("cloudctl dev", "It starts a cluster of its own."),
    Exempt("def test_counter(minicloud)", "The fixture starts a node of its own."),
    Exempt("from fastapi import", "It is a part of a web service. test_python_programs.py runs it."),
    Exempt("async def work(kv", "It is a part of a web service, too."),
    Exempt('ca_file="ca.pem"', "It is about a server, a CA and a token of its own."),
    Exempt("cloudctl remove node4", "It ends the steps that add a node, which use twistd."),
    Exempt("update-nginx.sh", "It needs a machine with nginx. The guide to settings has the same watch."),
    Exempt("nginx -t -q", "It is the script of that watch."),
    Exempt("| kubectl apply", "It needs Kubernetes. test_config_files.py runs it."),
    Exempt("-- docker run", "It needs Docker. test_config_files.py runs it."),
    Exempt("shop-client", "It needs several terminals. test_rollouts.py runs it in all surroundings."),
    Exempt("cloudctl rollout shop\n", "It needs those terminals, too."),
    Exempt("--expect 3", "It needs those terminals, too."),
    Exempt("put survived yes", "It follows the stop of a node, and so makes its own surroundings."),
    Exempt("--identity backup.key", "It needs a cluster from init. test_production.py runs it."),
    Exempt("--client prod/client token", "It needs a cluster from init. test_departure.py runs it."),
    Exempt("forget --prefix secrets/", "It needs the keys of passwords.md. test_passwords.py runs it."),
    Exempt("cloudctl init prod", "It sets up the machines of a cluster."),
    Exempt("cloudctl audit archive", "It reads an archive of files, and asks no cluster. test_audit.py runs it."),
    Exempt("cloudctl recover", "It works on the folder of a stopped node."),
    Exempt("export --to keys$n.ndjson", "It needs each node's own address. test_verification.py runs it."),
    Exempt("cloudctl token revoke intern", "It ends that repair. more_jobs.md has its commands for a healthy cluster."),
    Exempt("cloudctl status --check", "It rightly exits with 5 while a member hangs.", only_in="hung_server"),
    Exempt("cloudctl verify\n", "It rightly exits with 5 while a member hangs, too.", only_in="hung_server"),
)


ENDLESS = {
    'kv.mirror("flags/")': "dark mode: off\n",
    'kv.lock("report/leader"': "report 1\nreport 2\n",
    "cloudctl status --watch": "…\nVerdict: …\n",
}
"""The first output of each endless program, by a text in that program. Its guide shows no output, or
one that depends on the surroundings.
"""

UNFINISHED_PREFIXES = ("report/",)
"""The keys of those programs. They depend on the moment at which a program is stopped."""


def is_for_clients(example: Example) -> bool:
    """Return whether an example uses cloudctl or Python."""
    block = example.block
    return block.language == "python" or (block.language == "sh" and "cloudctl " in block.text)


def is_exempt(example: Example, surroundings: str = "") -> bool:
    return any(each.text in example.block.text and each.only_in in ("", surroundings) for each in EXEMPT)


def examples_of(guide: str) -> list[Example]:
    """Return the examples to run, with the files to save for them and the commands that prepare them."""
    return [_with_output(example) for example in document.examples(guide) if _is_chosen(example)]


def _is_chosen(example: Example) -> bool:
    block = example.block
    if is_for_clients(example):
        return not is_exempt(example)
    is_file = block.language in RUN and "." in block.mark
    is_preparation = block.language == "sh" and not block.mark and not any(map(block.text.count, ("curl ", "twistd ")))
    return is_file or is_preparation


def _with_output(example: Example) -> Example:
    block = example.block
    for text, output in ENDLESS.items():
        if text in block.text:
            return evolve(example, block=evolve(block, mark="endless"), output=Block("text", "", output, block.line))
    return example


GUIDES = [
    guide
    for guide in (*document.GUIDES, MORE_JOBS)
    if guide not in OTHER_GUIDES and any(map(is_for_clients, examples_of(guide)))
]
