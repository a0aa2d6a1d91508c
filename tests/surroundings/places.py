"""The surroundings in which a team runs minicloud. Each function starts a new cluster in them."""

from __future__ import annotations

import shlex
import ssl
from collections.abc import Callable, Iterator, Mapping
from contextlib import AbstractContextManager, contextmanager
from pathlib import Path

from attrs import evolve, field, frozen

from minicloud import Client
from minicloud.client_config.client_folder import ClientFolder, read_client_folder
from tests.shipped.guides.nginx import running_nginx
from tests.shipped.guides.session import TOKEN
from tests.support.cloudctl_cluster import CloudctlCluster
from tests.support.cluster import NAMES, TIMEOUT_S, Node, cluster_in, nodes_in
from tests.support.ports import free_ports, free_range
from tests.support.processes import CLOUDCTL, run
from tests.surroundings.neighbours import neighbours

OTHER_TOKEN = "the-token-of-the-other-cluster"

PROXY = """
upstream minicloud {{ {servers} }}
server {{
    listen 127.0.0.1:{port};
    location /team/kv/ {{
        if ($request_uri ~* "^[^?]*%2f") {{ return 404; }}
        proxy_pass https://minicloud/;
    }}
}}
"""
"""It refuses %2F in a path, as Apache does. By its defaults, it speaks HTTP/1.0 to the nodes, changes Host, merges slashes,
buffers responses, and refuses bodies above 1 MiB."""

RECORDERS = """
log_format whole '$request $http_authorization';
server {{
    listen 127.0.0.1:{port};
    access_log {folder}/ours.log whole;
    client_max_body_size 0;
    proxy_http_version 1.1;
    proxy_set_header Host $http_host;
    location / {{ proxy_pass {server}; }}
}}
server {{
    listen 127.0.0.1:{other_port};
    access_log {folder}/other.log whole;
    return 401;
}}
"""
"""Logs every request to our cluster, and stands in for the other one."""


@frozen(kw_only=True)
class Place:
    """A running cluster, and how its users reach it."""

    servers: str
    token: str
    dashboard: str
    variables: Mapping[str, str]
    """The environment of the reader's shell."""
    options: tuple[str, ...] = ()
    """What the reader adds to each command of cloudctl."""
    job_options: tuple[str, ...] = ()
    """What the reader adds to each one that starts a program."""
    admin: Client = field(repr=False)
    """Reaches the running nodes directly, to see what the examples have done."""

    @property
    def exports(self) -> str:
        """The command that sets the variables."""
        return shlex.join(["export", *(f"{name}={value}" for name, value in self.variables.items())])


@contextmanager
def _place_of(servers: str, *, running: str) -> Iterator[Place]:
    """``running``: those of the servers that respond."""
    with Client(running, token=TOKEN, timeout_s=TIMEOUT_S) as admin:
        yield Place(
            servers=servers,
            token=TOKEN,
            dashboard=f"{running.partition(',')[0]}/dashboard",
            variables={"MINICLOUD_SERVER": servers, "AUTH_TOKEN": TOKEN},
            admin=admin,
        )


def _cluster_in(folder: Path, **settings: object) -> AbstractContextManager[CloudctlCluster]:
    return cluster_in(folder, CloudctlCluster, auth_token=TOKEN, auth_reads=True, **settings)


def _write_client_folder(folder: Path, *, server: str, token: str) -> str:
    folder.mkdir()
    (folder / "servers").write_text(f"{server}\n", encoding="utf-8")
    if token:
        (folder / "token").write_text(f"{token}\n", encoding="utf-8")
    return str(folder)


@contextmanager
def plain(folder: Path) -> Iterator[Place]:
    """An empty, healthy cluster that is reached directly. The others are compared with it."""
    with _cluster_in(folder) as cluster, _place_of(cluster.servers, running=cluster.servers) as place:
        yield place


@contextmanager
def busy(folder: Path) -> Iterator[Place]:
    """Other applications change their keys all the time."""
    with plain(folder) as place, neighbours(place.admin, place.servers):
        yield place


@contextmanager
def hung_server(folder: Path) -> Iterator[Place]:
    """The first server takes connections, but never responds."""
    with _cluster_in(folder) as cluster:
        hung, *others = NAMES
        cluster.freeze(hung)
        cluster.leader_among(others)
        with _place_of(cluster.servers, running=",".join(map(cluster.server, others))) as place:
            yield place


@contextmanager
def cluster_from_init(folder: Path) -> Iterator[tuple[CloudctlCluster, ClientFolder]]:
    """Yield three running nodes with TLS and tokens, and the administrator's client folder."""
    first_port = free_range()
    ports = {name: first_port + number for number, name in enumerate(NAMES)}
    hosts = [f"--node={name}=127.0.0.1:{port}" for name, port in ports.items()]
    done = run(folder, CLOUDCTL, "init", "prod", "--alias=minicloud", *hosts)
    assert done.returncode == 0, done.stderr
    direct = read_client_folder(folder / "prod/client")
    https = ssl.create_default_context(cafile=direct.ca_file)
    with nodes_in(folder) as cluster:
        for name, port in ports.items():
            node = Node(name, f"prod/{name}/node.yaml", folder, http_port=port, raft_port=port + 10, https=https)
            cluster.adopt(node).start()
        cluster.wait_ready()
        cluster.wait_voters(*NAMES)
        yield cluster, direct


@contextmanager
def proxy(folder: Path) -> Iterator[Place]:
    """A cluster from ``cloudctl init`` has one address, under a path."""
    with cluster_from_init(folder) as (cluster, direct):
        (port,) = free_ports(1)
        server = f"http://127.0.0.1:{port}/team/kv"
        config = PROXY.format(port=port, servers=" ".join(f"server 127.0.0.1:{each};" for each in cluster.ports))
        with (
            running_nginx(folder, config, port),
            Client(direct.servers, token=direct.token, ca_file=direct.ca_file, timeout_s=TIMEOUT_S) as admin,
        ):
            client = _write_client_folder(folder / "client", server=server, token=direct.token)
            yield Place(
                servers=server,
                token=direct.token,
                dashboard=f"{server}/dashboard",
                variables={"MINICLOUD_CLIENT": client},
                admin=admin,
            )
        cluster.check_logs()


@contextmanager
def two_clusters_by_variables(folder: Path) -> Iterator[Place]:
    """MINICLOUD_CLIENT names another cluster. The two other variables name ours, and outrank it.

    The other cluster must get no request, and ours must never get the other's token. The folder has no token, because two
    differing tokens are refused.
    """
    port, other_port = free_ports(2)
    server = f"http://127.0.0.1:{port}"
    other = _write_client_folder(folder / "other", server=f"http://127.0.0.1:{other_port}", token="")
    # With forwarding, no request gets past the recorder.
    with _cluster_in(folder, follower_writes="forward") as cluster:
        config = RECORDERS.format(folder=folder, port=port, other_port=other_port, server=cluster.server(NAMES[0]))
        with running_nginx(folder, config, port), _place_of(server, running=cluster.servers) as place:
            variables = {**place.variables, "MINICLOUD_CLIENT": other}
            yield evolve(place, variables=variables, dashboard=f"{server}/dashboard")
    assert (folder / "other.log").read_text(encoding="utf-8") == ""
    requests = (folder / "ours.log").read_text(encoding="utf-8").splitlines()
    assert requests
    assert [request for request in requests if OTHER_TOKEN in request] == []


@contextmanager
def two_clusters_by_options(folder: Path) -> Iterator[Place]:
    """The same, but all three variables name the other cluster. Only the command line names ours."""
    with two_clusters_by_variables(folder) as place:
        other = read_client_folder(place.variables["MINICLOUD_CLIENT"])
        Path(other.path, "token").write_text(OTHER_TOKEN, encoding="utf-8")
        ours = _write_client_folder(folder / "ours", server=place.servers, token=place.token)
        yield evolve(
            place,
            variables={"MINICLOUD_CLIENT": other.path, "MINICLOUD_SERVER": other.servers, "AUTH_TOKEN": OTHER_TOKEN},
            options=("--client", ours),
            job_options=("--pass-connection",),
        )


Surroundings = Callable[[Path], AbstractContextManager[Place]]

SURROUNDINGS: tuple[Surroundings, ...] = (hung_server, busy, proxy, two_clusters_by_variables, two_clusters_by_options)
