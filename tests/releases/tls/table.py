"""What TLS accepts and refuses. The nodes, ``cloudctl`` and the three clients share one policy.

A cell has words of the outcome. It is empty if the row means nothing in that role.
"""

from __future__ import annotations

from codecs import BOM_UTF8

from attrs import evolve, frozen
from cryptography import x509
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.serialization import PrivateFormat
from cryptography.x509.oid import ExtendedKeyUsageOID as Usage

from tests.releases.tls.setups import HOST, NODE_ID, ROOT, HandMadeAuthority, Leaf, Setup

ROLES = ("https", "acceptor", "dialler", "forwarding", "cloudctl", "client", "async_client")
"""``cloudctl`` also stands for ``TwistedClient``."""

YES = "accepted"
NO = "refused"
UNTRUSTED = "its TLS certificate is not trusted"
UNSIGNED = "is not signed by a CA in this node's tls.peer_ca"
WRONG_HOST = "is not valid for this host name"
WRONG_NODE = f"does not name {NODE_ID}"
WRONG_USAGE = "lacks serverAuth or clientAuth"


@frozen
class Row:
    """A set-up, and its outcome in each role."""

    setup: Setup
    everywhere: str = ""
    https: str = ""
    """On a node's HTTP port."""
    peers: str = ""
    acceptor: str = ""
    dialler: str = ""
    clients: str = ""
    """For forwarding, ``cloudctl`` and the three clients."""
    without_twisted: str = ""
    """For ``Client`` and ``AsyncClient``, where they differ from ``clients``."""

    def expected(self, role: str) -> str:
        """Return the cell for one of ROLES."""
        cells = {
            "https": self.https,
            "acceptor": self.acceptor or self.peers,
            "dialler": self.dialler or self.peers,
            "forwarding": self.clients,
            "cloudctl": self.clients,
            "client": self.without_twisted or self.clients,
            "async_client": self.without_twisted or self.clients,
        }
        return cells[role] or self.everywhere


def shown(**fields: object) -> Setup:
    """The other side shows such a certificate."""
    return Setup(other=Leaf(**fields))


def on_both_sides(leaf: Leaf, **fields: object) -> Setup:
    return Setup(own=leaf, other=leaf, **fields)


def signed_by(root: HandMadeAuthority) -> Setup:
    return Setup(other=Leaf(issuer=root), trusted=[root])


def with_usages(*usages: x509.ObjectIdentifier) -> Setup:
    return shown(extensions=(x509.ExtendedKeyUsage(usages),))


def with_cipher(name: str) -> Setup:
    leaf = Leaf(key="P-256" if "ECDSA" in name else "RSA-2048")
    return on_both_sides(leaf, version="1.2", ciphers=name)


def trusted(setup: Setup) -> Row:
    return Row(setup, peers=YES, clients=YES)


def untrusted(setup: Setup) -> Row:
    return Row(setup, peers=UNSIGNED, clients=UNTRUSTED)


def out_of_date(setup: Setup, words: str) -> Row:
    return Row(setup, peers=words, clients=words)


def wrong_host(setup: Setup) -> Row:
    return Row(setup, clients=WRONG_HOST)


def with_crlf(pem: bytes) -> bytes:
    return pem.replace(b"\n", b"\r\n")


STRANGER = HandMadeAuthority("stranger")
INTERMEDIATE = HandMadeAuthority("intermediate", ROOT)
SELF_SIGNED = Leaf(issuer=None)
CHAINED = Leaf(issuer=INTERMEDIATE)
SIBLING = HandMadeAuthority("sibling", ROOT)
EXPIRED_INTERMEDIATE = HandMadeAuthority("old", ROOT, until=2023)
LAST_CA = HandMadeAuthority("last", ROOT, extensions=(x509.BasicConstraints(ca=True, path_length=0),))
ONLY_ELSEWHERE = x509.NameConstraints([x509.DNSName("elsewhere.test")], None)
ONLY_SIGNS_LISTS = x509.KeyUsage(False, False, False, False, False, False, True, False, False)

AUTHORITIES = {
    "all in order": Row(Setup(), YES),
    "another CA": untrusted(shown(issuer=STRANGER)),
    "another CA with the same name": untrusted(shown(issuer=HandMadeAuthority("root", since=2019))),
    "the second CA of the file": trusted(Setup(trusted=[STRANGER, ROOT])),
    "a CA twice in the file": trusted(Setup(trusted=[ROOT, ROOT])),
    "self-signed": untrusted(Setup(other=SELF_SIGNED)),
    "self-signed, and in the CA file": trusted(Setup(other=SELF_SIGNED, trusted=[SELF_SIGNED])),
    "the system's CA": Row(Setup(trusted=[], system=ROOT), clients=YES),
    "the system's CA, in a folder": Row(Setup(trusted=[], system=ROOT, system_variable="SSL_CERT_DIR"), clients=YES),
    "not the system's CA": Row(Setup(trusted=[], system=STRANGER), clients=UNTRUSTED),
    "no public CA": Row(Setup(trusted=[]), clients=UNTRUSTED),
    "the system's CA beside a CA file": untrusted(Setup(trusted=[STRANGER], system=ROOT)),
    "no client certificate": Row(Setup(other=None), https=YES, acceptor="did not return a certificate"),
}

CHAINS = {
    "an intermediate": Row(on_both_sides(CHAINED), YES),
    "two intermediates": Row(on_both_sides(Leaf(issuer=HandMadeAuthority("second", INTERMEDIATE))), YES),
    "a missing intermediate": untrusted(shown(issuer=INTERMEDIATE, sends_intermediates=False)),
    "the intermediate in the CA file": trusted(
        Setup(other=Leaf(issuer=INTERMEDIATE, sends_intermediates=False), trusted=[ROOT, INTERMEDIATE])
    ),
    "only the intermediate in the CA file": trusted(Setup(other=CHAINED, trusted=[INTERMEDIATE])),
    "the intermediate only in the CA file": trusted(
        Setup(other=Leaf(issuer=INTERMEDIATE, sends_intermediates=False), trusted=[INTERMEDIATE])
    ),
    "the intermediate and a leaf in the CA file": trusted(Setup(other=CHAINED, trusted=[CHAINED, INTERMEDIATE])),
    "another intermediate of the same root": untrusted(Setup(other=Leaf(issuer=SIBLING), trusted=[INTERMEDIATE])),
    "the root of the intermediate in the CA file": untrusted(Setup(trusted=[INTERMEDIATE])),
    "only the leaf in the CA file": trusted(Setup(trusted=[Leaf()])),
    "only the leaf of a chain in the CA file": trusted(Setup(other=CHAINED, trusted=[CHAINED])),
    "another leaf of the same CA in the CA file": untrusted(Setup(trusted=[Leaf(common_name="another")])),
    "the leaf and its root in the CA file": trusted(Setup(trusted=[Leaf(), ROOT])),
    "signed by a leaf in the CA file": Row(
        Setup(other=Leaf(issuer=Leaf(common_name="no CA")), trusted=[Leaf(common_name="no CA")]), peers=NO, clients=NO
    ),
    "signed by a leaf": Row(shown(issuer=Leaf(common_name="no CA")), peers=NO, clients=UNTRUSTED),
    "a path that is too long": untrusted(shown(issuer=HandMadeAuthority("beyond", LAST_CA))),
    "outside the CA's names": untrusted(
        signed_by(HandMadeAuthority("bound", extensions=(*ROOT.extensions, ONLY_ELSEWHERE)))
    ),
}

NAMES = {
    "another name": Row(shown(names=("other.cluster.test",)), peers=WRONG_NODE, clients=WRONG_HOST),
    "only the node id": Row(shown(names=(NODE_ID,)), peers=YES, clients=WRONG_HOST),
    "capitals": Row(shown(names=(NODE_ID.upper(), HOST.upper())), peers=WRONG_NODE, clients=YES),
    "an address": Row(Setup(host="127.0.0.1"), clients=YES),
    "another address": Row(Setup(host="127.0.0.1", other=Leaf(names=(HOST, "127.0.0.2"))), clients=WRONG_HOST),
    "a wildcard": Row(shown(names=("*.cluster.test",)), peers=WRONG_NODE, clients=YES),
    "a wildcard for two labels": Row(
        Setup(host=f"a.{HOST}", other=Leaf(names=("*.cluster.test",))), clients=WRONG_HOST
    ),
    "a wildcard inside a label": Row(shown(names=("k*.cluster.test",)), clients=WRONG_HOST),
    "a final dot": Row(Setup(host=f"{HOST}."), clients=YES),
    "a final dot in both": Row(Setup(host=f"{HOST}.", other=Leaf(names=(f"{HOST}.",))), clients=YES),
    "a final dot and another name": Row(Setup(host=f"other.{HOST}."), clients=WRONG_HOST),
    "an international name": Row(
        Setup(host="xn--strae-oqa.test", other=Leaf(names=("xn--strae-oqa.test",))), clients=YES
    ),
    # Twisted's clients refuse such an address before they connect. The others have always taken it.
    "an underscore": Row(
        Setup(host="k_v", other=Leaf(names=("k_v",))), clients="cannot contain the name", without_twisted=YES
    ),
    "the node id as common name": Row(shown(common_name=NODE_ID, names=()), peers=WRONG_NODE),
    "the host as common name": Row(shown(common_name=HOST, names=()), clients=YES),
    "the common name beside another name": Row(shown(common_name=HOST, names=("other",)), clients=WRONG_HOST),
    "the common name beside an address": Row(shown(common_name=HOST, names=("127.0.0.1",)), clients=WRONG_HOST),
    "the host beside a malformed name": Row(shown(names=(HOST, "DNS:127.0.0.1")), clients=YES),
    "another common name": wrong_host(shown(names=())),
    "only a malformed name": wrong_host(shown(names=("*.test",))),
    "an address as common name": wrong_host(Setup(host="127.0.0.1", other=Leaf(common_name="127.0.0.1", names=()))),
}

DATES = {
    "expired": out_of_date(shown(until=2021), ": its TLS certificate has expired on 2021-01-01"),
    "not valid yet": out_of_date(shown(since=2099), "is not valid yet, but only from 2099-01-01"),
    "an expired CA": out_of_date(
        signed_by(HandMadeAuthority("old", until=2022)), "the CA of its TLS certificate has expired on 2022-01-01"
    ),
    "an expired intermediate": evolve(
        out_of_date(shown(issuer=EXPIRED_INTERMEDIATE), "the CA of its TLS certificate has expired on 2023-01-01"),
        without_twisted="certificate has expired",
    ),
    "only an expired intermediate in the CA file": Row(
        Setup(other=Leaf(issuer=EXPIRED_INTERMEDIATE), trusted=[EXPIRED_INTERMEDIATE]), peers=NO, clients="has expired"
    ),
    "an expired CA beside the right one": trusted(Setup(trusted=[HandMadeAuthority("old", until=2022), ROOT])),
}

USAGES = {
    "both usages": trusted(with_usages(Usage.SERVER_AUTH, Usage.CLIENT_AUTH)),
    "only for servers": Row(with_usages(Usage.SERVER_AUTH), acceptor=WRONG_USAGE, dialler=YES, clients=YES),
    "only for clients": Row(with_usages(Usage.CLIENT_AUTH), acceptor=YES, dialler=WRONG_USAGE, clients=UNTRUSTED),
    "any usage": Row(with_usages(Usage.ANY_EXTENDED_KEY_USAGE), peers=WRONG_USAGE, clients=UNTRUSTED),
    "a key that may not sign": Row(shown(extensions=(ONLY_SIGNS_LISTS,)), peers=NO, clients=NO),
    "a CA that may not sign": Row(
        signed_by(HandMadeAuthority("lists", extensions=(*ROOT.extensions, ONLY_SIGNS_LISTS))),
        peers=NO,
        clients=UNTRUSTED,
    ),
}

KEYS = {
    **{
        f"keys of {kind}": Row(on_both_sides(Leaf(key=kind)), YES) for kind in ("P-384", "P-521", "RSA-2048", "Ed25519")
    },
    "keys of secp256k1": Row(on_both_sides(Leaf(key="secp256k1")), NO),
    "a short key": Row(shown(key="RSA-1024"), peers=NO, clients=UNTRUSTED),
    "a CA with a short key": Row(signed_by(HandMadeAuthority("weak", key="RSA-1024")), peers=NO, clients=UNTRUSTED),
    "a short key of its own": Row(
        Setup(own=Leaf(key="RSA-1024")), https="cert.pem (ee key too small", peers="cert.pem: expected the certificate"
    ),
}

PROTOCOLS = {
    "TLS 1.2": Row(Setup(version="1.2"), YES, peers=NO),
    "TLS 1.1": Row(Setup(version="1.1"), NO),
    "TLS 1.0": Row(Setup(version="1.0"), NO),
    "a weak curve": Row(Setup(version="1.2", curve=ec.SECP192R1()), NO),
    "renegotiation": Row(Setup(version="1.2", renegotiates=True), https="no renegotiation", clients=YES),
    **{
        f"the curve {curve.name}": Row(Setup(curve=curve), YES)
        for curve in (ec.SECP256R1(), ec.SECP384R1(), ec.SECP521R1())
    },
    **{
        name: Row(Setup(suites=name), YES)
        for name in ("TLS_AES_128_GCM_SHA256", "TLS_AES_256_GCM_SHA384", "TLS_CHACHA20_POLY1305_SHA256")
    },
    "TLS_AES_128_CCM_8_SHA256": Row(Setup(suites="TLS_AES_128_CCM_8_SHA256"), NO),
    **{
        name: Row(with_cipher(name), https=YES, clients=YES)
        for name in (
            "ECDHE-ECDSA-AES128-GCM-SHA256",
            "ECDHE-ECDSA-CHACHA20-POLY1305",
            "ECDHE-ECDSA-AES128-SHA",
            "ECDHE-RSA-AES256-GCM-SHA384",
            "ECDHE-RSA-AES128-SHA256",
            "AES128-GCM-SHA256",
            "AES256-SHA",
        )
    },
    "ECDHE-ECDSA-AES128-CCM": Row(with_cipher("ECDHE-ECDSA-AES128-CCM"), https=NO, clients=YES),
    **{
        name: Row(with_cipher(name), https=NO, clients=NO)
        for name in ("ECDHE-ECDSA-NULL-SHA", "AECDH-AES128-SHA", "CAMELLIA128-SHA", "ECDHE-ECDSA-AES128-CCM8")
    },
}

FILES = {
    "CRLF": Row(Setup(own=CHAINED, saved=with_crlf), YES),
    "a byte order mark": Row(Setup(own=CHAINED, saved=lambda pem: BOM_UTF8 + with_crlf(pem)), YES),
    "joined files with byte order marks": Row(
        Setup(trusted=[STRANGER, ROOT], saved=lambda pem: pem.replace(b"-----BEGIN", BOM_UTF8 + b"-----BEGIN")), YES
    ),
    "UTF-16": Row(Setup(saved=lambda pem: pem.decode().encode("utf-16")), NO),
    "a comment in UTF-8": Row(Setup(saved=lambda pem: "Zürich\n".encode() + pem + "Genève\n".encode()), YES),
    "a comment in a code page": Row(Setup(saved=lambda pem: "Zürich\r\n".encode("cp1252") + pem), YES),
    "no final newline": Row(Setup(saved=bytes.rstrip), YES),
    "a final Ctrl-Z": Row(Setup(saved=lambda pem: pem + b"\x1a"), YES),
    "spaces at the ends of lines": Row(Setup(saved=lambda pem: pem.replace(b"\n", b" \r\n")), YES),
    "a key in OpenSSL's old format": Row(Setup(key_format=PrivateFormat.TraditionalOpenSSL), https=YES, peers=YES),
    "the key in the certificate's file": Row(Setup(own=CHAINED, has_one_file=True), https=YES, peers=YES),
    "cut off": Row(Setup(own=CHAINED, trusted=[ROOT, STRANGER], saved=lambda pem: pem[:-60], system=ROOT), NO),
    "empty": Row(Setup(saved=lambda pem: b"", system=ROOT), NO),
}

TABLE = AUTHORITIES | CHAINS | NAMES | DATES | USAGES | KEYS | PROTOCOLS | FILES
