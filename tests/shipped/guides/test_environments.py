"""Follows ``docs/environments.md`` on a cluster from ``init``, with three services in two environments."""

import re
import shlex
import sys
from contextlib import ExitStack, closing

import pytest

from tests.shipped.guides.answering import answering
from tests.shipped.guides.example_runner import ExampleRunner
from tests.shipped.guides.output import matches, plain
from tests.support import document
from tests.support.cluster import wait_for
from tests.support.processes import begin
from tests.support.terminal import Terminal
from tests.surroundings.places import cluster_from_init

pytestmark = [
    pytest.mark.thorough,
    pytest.mark.skipif(sys.platform != "linux", reason="the commands are for a Linux shell"),
]

GUIDE = "docs/environments.md"
ENVIRONMENTS = ("staging", "production")
SERVICES = ("shop", "billing", "mailer")

SERVER = """\
#!/bin/sh
[ "$POOL" -gt 0 ] || exit 1
printf %s "$DB_HOST $POOL $DB_PASSWORD" > seen.new && mv seen.new seen
exec sleep 3600
"""


def adapted(text, environment, service):
    return text.replace("staging", environment).replace("shop", service).replace("\\\n", "")


class Team(ExampleRunner):
    """The administrator and the pipeline at one terminal. Each machine is a directory."""

    def __init__(self, terminal, stack):
        super().__init__(list(document.examples(GUIDE)))
        self.terminal, self.top, self._stack = terminal, terminal.folder, stack
        self.processes = {}
        terminal.paste('export MINICLOUD_CLIENT="$PWD/prod/client"')
        self.prepare_service = self.read("--prompt").block.text
        self.start_service = self.read("--service staging-shop").block.text
        self.review = self.read("--dry-run")
        self.job = self.read("--if-plan").block.text

    def attempt(self, commands):
        return plain(self.terminal.paste(f"(set -e\n{commands.strip()}\n)"))

    def run(self, commands):
        output = self.attempt(commands)
        assert self.terminal.status == 0, f"{commands}\n{output}"
        return output

    def file(self, environment, name):
        path = self.top / "settings" / environment / f"{name}.yaml"
        path.parent.mkdir(parents=True, exist_ok=True)
        return path

    def start(self, name, command):
        machine = self.top / "machines" / name
        machine.mkdir(parents=True)
        (machine / "server").write_text(SERVER)
        (machine / "server").chmod(0o755)
        words = shlex.split(command.replace("\\\n", "").replace("--client ", f"--client {shlex.quote(f'{self.top}/')}"))
        process = self.processes[name] = begin(words, machine, machine / "log", machine / "log")
        self._stack.callback(process.wait)
        self._stack.callback(process.terminate)
        wait_for((machine / "seen").exists, f"{name} has started", 120)

    def add(self, environment, service, instances=1):
        self.run(answering(f"{environment}-{service}-pw", adapted(self.prepare_service, environment, service)))
        # The default trial takes 10 s.
        command = adapted(self.start_service, environment, service).replace(" -- ", " --rollback 2s -- ")
        for number in range(instances):
            self.start(f"{environment}-{service}-{number}", command)

    def seen(self, name):
        return (self.top / "machines" / name / "seen").read_text()

    def run_pipeline(self):
        """Return the output of the review, and that of the job."""
        reviewed = self.run(self.review.block.text)
        staging, production = re.findall(r"^Plan: (\S+)", reviewed, re.MULTILINE)
        return reviewed, self.attempt(f"STAGING_PLAN={staging} PRODUCTION_PLAN={production}\n{self.job}")

    def pass_pipeline(self):
        reviewed, log = self.run_pipeline()
        assert self.terminal.status == 0, log
        return reviewed


def set_up(team):
    shared, own = team.read("host:").block.text, team.read("pool:").block.text
    for environment in ENVIRONMENTS:
        team.file(environment, "shared").write_text(shared.replace("staging", environment))
        for service in SERVICES:
            team.file(environment, service).write_text(own)
    team.follow("token create pipeline")
    for environment in ENVIRONMENTS:
        for service in SERVICES:
            team.add(environment, service, 2 if (environment, service) == ("production", "shop") else 1)
    assert team.seen("staging-billing-0") == "db.staging 5 staging-billing-pw"


def roll_out_a_change(team):
    for environment in ENVIRONMENTS:
        team.file(environment, "shop").write_text("pool: 8\n")
    reviewed = team.pass_pipeline()
    assert matches(team.review.output.text, reviewed), reviewed
    assert team.seen("production-shop-1") == "db.production 8 production-shop-pw"


def undo_a_bad_change(team):
    team.file("production", "shop").write_text("pool: 1O\n")
    team.file("production", "billing").write_text("pool: 6\n")
    _, log = team.run_pipeline()
    assert team.terminal.status == 4, log
    (offered,) = re.findall(r"cloudctl undo --revision (\d+) --prefix production/shop/", log)
    team.run(team.read("cloudctl undo").block.text.replace("42", offered))
    check = team.read("--check").block.text
    team.attempt(check)
    assert team.terminal.status == 4
    team.file("production", "shop").write_text("pool: 8\n")
    team.run(check)
    assert team.seen("production-billing-0") == "db.production 6 production-billing-pw"


def use_a_laptop(team):
    team.follow("token create ann")
    team.start("laptop", team.read("--set").block.text)
    assert team.seen("laptop") == "localhost 8 local"


def add_a_service_and_retire_another(team):
    team.job = re.sub(r" \w+-mailer", "", team.job)
    for environment in ENVIRONMENTS:
        team.file(environment, "search").write_text("pool: 2\n")
        team.processes[f"{environment}-mailer-0"].terminate()
        team.processes[f"{environment}-mailer-0"].wait()
        team.file(environment, "mailer").unlink()
    assert "- production/mailer/pool" in team.pass_pipeline()
    team.follow("token revoke")
    assert "mailer" not in team.run("cloudctl list staging/\ncloudctl list secrets/staging/ --hide-secrets")

    for environment in ENVIRONMENTS:
        team.add(environment, "search")
    team.job = re.sub(r" (\w+)-billing", r"\g<0> \1-search", team.job)
    team.pass_pipeline()
    assert team.seen("production-search-0") == "db.production 2 production-search-pw"


def test_a_team_follows_the_guide(tmp_path):
    assert {each.block.mark for each in document.examples(GUIDE)} == {"environments"}
    with cluster_from_init(tmp_path), closing(Terminal(tmp_path, ())) as terminal, ExitStack() as stack:
        team = Team(terminal, stack)
        set_up(team)
        roll_out_a_change(team)
        undo_a_bad_change(team)
        use_a_laptop(team)
        add_a_service_and_retire_another(team)
        assert team.unread == []
