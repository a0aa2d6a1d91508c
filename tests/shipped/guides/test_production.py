"""Follows ``docs/production.md`` in a network namespace that has the guide's addresses."""

import json
import os
from pathlib import Path

import pytest
import yaml

from tests.support import document
from tests.support.terminal import in_namespaces, terminal_in

GUIDE = document.blocks("docs/production.md")

START = """\
for n in 1 2 3; do
  ip address add 10.0.0.$n/32 dev lo
  cp -r prod/node$n machine$n
  (twistd -n minicloud --config machine$n/node.yaml > machine$n.log 2>&1 &)
done
until cloudctl --client prod/client status --check; do sleep 0.2; done
"""


@pytest.mark.thorough
def test_clients_backups_and_prometheus_reach_the_cluster(tmp_path: Path) -> None:
    if not in_namespaces():
        pytest.skip("this system has no network namespaces (unshare)")
    connect, make_token, prometheus = (block.text for block in GUIDE if block.mark == "production")
    (cron,) = (block.text for block in GUIDE if block.language == "crontab")
    (job,) = yaml.safe_load(prometheus)["scrape_configs"]
    with terminal_in(tmp_path) as terminal:

        def follow(commands: str) -> str:
            output = terminal.paste(f"(set -e\n{commands}\n)")
            assert terminal.status == 0, output
            return output

        follow(GUIDE[0].text + START)
        assert "blue" in follow(connect + make_token).partition("color: created")[2]
        follow(cron.partition("/opt/minicloud/bin/")[2].replace("/var/backups/", "").replace("\\%", "%"))
        (backup,) = tmp_path.glob("minicloud-*.ndjson")
        assert json.loads(backup.read_text().splitlines()[0])["keys"] == 1
        assert "may not" in terminal.paste("cloudctl --client backup-client put color red")
        ca_file = os.path.join("prod/client", job["tls_config"]["ca_file"])
        for target in job["static_configs"][0]["targets"]:
            assert "tls_certificate_renew_in" in follow(
                f"curl -sS --cacert {ca_file} {job['scheme']}://{target}/metrics"
            )
