"""Ports for tests."""

import socket

from tests.support.ports import PER_PROCESS, free_ports


def test_no_port_is_given_out_twice_even_before_anything_listens_on_it() -> None:
    given = [port for _ in range(PER_PROCESS // 4) for port in free_ports(2)]
    assert len(set(given)) == len(given)


def test_a_port_in_use_is_not_given_out() -> None:
    (port,) = free_ports(1)
    with socket.socket() as listening:
        listening.bind(("127.0.0.1", port))
        listening.listen()
        assert port not in free_ports(PER_PROCESS // 2)
