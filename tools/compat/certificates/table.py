"""The table of server certificates. openssl makes them, mostly with its defaults."""

import dataclasses
import ssl
import subprocess

P256, P384, P521 = (f"ec -pkeyopt ec_paramgen_curve:P-{bits}" for bits in (256, 384, 521))
# The Service through which the aggregated API server is reached. All others use localhost.
SERVICE = "tls.default.svc"
NAMES = f"subjectAltName=DNS:localhost,DNS:{SERVICE}"
CA = "basicConstraints=critical,CA:TRUE"
PSS = "-sigopt rsa_padding_mode:pss -sigopt rsa_pss_saltlen:digest"


@dataclasses.dataclass
class Link:
    """One certificate of a chain. Without extensions, openssl before 3.2 writes version 1."""

    extensions: str = ""
    key: str = P256
    options: str = ""
    # `openssl req -x509` adds the extensions of its configuration, among them the CA flag.
    is_from_req: bool = False


ROOT, SERVER = Link(CA), Link(NAMES)
# Each chain begins with its root, which is trusted unless the name says otherwise.
CHAINS = {
    "req -x509": [Link(NAMES, "rsa:2048", is_from_req=True)],
    "req -x509, TLS 1.2": [Link(NAMES, is_from_req=True)],
    "req -x509, untrusted": [Link(NAMES, is_from_req=True)],
    "req -x509 without names": [Link(is_from_req=True)],
    "req -x509 for clients": [Link(f"{NAMES} extendedKeyUsage=clientAuth", is_from_req=True)],
    "req -x509 with SHA-1": [Link(NAMES, options="-sha1", is_from_req=True)],
    "req -x509 -CA": [Link(is_from_req=True), Link(NAMES, is_from_req=True)],
    "req -x509 -CA, untrusted": [ROOT, Link(NAMES, is_from_req=True)],
    "x509 -req": [ROOT, Link()],
    "x509 -req, TLS 1.2": [ROOT, Link()],
    "self-signed without the CA flag": [SERVER],
    "self-signed and expired": [Link(NAMES, options="-days -1")],
    "ordinary": [ROOT, SERVER],
    "another name": [ROOT, Link("subjectAltName=DNS:other.test")],
    "wildcard": [ROOT, Link("subjectAltName=DNS:*.default.svc")],
    "further odd names": [ROOT, Link(NAMES.replace("=", "=DNS:a_b,DNS:10.0.0.1,DNS:*,"))],
    "expired": [ROOT, Link(NAMES, options="-days -1")],
    "for clients": [ROOT, Link(f"{NAMES} extendedKeyUsage=clientAuth")],
    "for any usage": [ROOT, Link(f"{NAMES} extendedKeyUsage=anyExtendedKeyUsage")],
    "unknown critical extension": [ROOT, Link(f"{NAMES} 1.2.3.4=critical,ASN1:NULL")],
    "negative serial number": [ROOT, Link(NAMES, options="-set_serial -5")],
    "SHA-1": [ROOT, Link(NAMES, options="-sha1")],
    "RSA-PSS": [Link(CA, "rsa:2048"), Link(NAMES, options=PSS)],
    "Ed25519": [Link(CA, "ed25519"), Link(NAMES, "ed25519")],
    "P-256 with SHA-512": [ROOT, Link(NAMES, options="-sha512")],
    "P-384 with SHA-512": [Link(CA, P384), Link(NAMES, P384, "-sha512")],
    "P-521": [Link(CA, P521), Link(NAMES, P521, "-sha512")],
    "intermediate": [ROOT, Link(CA), SERVER],
    "intermediate without the CA flag": [ROOT, SERVER, SERVER],
    "intermediate beyond the path length": [Link(f"{CA},pathlen:0"), Link(CA), SERVER],
    "CA from x509 -req": [Link(), SERVER],
    "CA without the flag": [SERVER, SERVER],
    "CA without keyCertSign": [Link(f"{CA} keyUsage=digitalSignature"), SERVER],
    "CA for clients": [Link(f"{CA} extendedKeyUsage=clientAuth"), SERVER],
    "CA with an unknown critical extension": [Link(f"{CA} 1.2.3.4=critical,ASN1:NULL"), SERVER],
    "CA with a critical nsCertType": [Link(f"{CA} nsCertType=critical,sslCA"), SERVER],
    "CA expired": [Link(CA, options="-days -1"), SERVER],
    "CA for other names": [Link(f"{CA} nameConstraints=permitted;DNS:other.test"), SERVER],
}


def issue(home, name, link, issuer):
    """Writes the certificate `name`, and its key with the suffix .key."""
    request = (
        f"openssl req -nodes -newkey {link.key} -keyout {name}.key -subj /O={name}/CN=localhost"
    )
    signer = f"-CA {issuer} -CAkey {issuer}.key" if issuer else ""
    if link.is_from_req:
        extensions = " ".join(f"-addext {extension}" for extension in link.extensions.split())
        lines = [f"{request} -x509 {signer} {extensions} {link.options} -out {name}"]
    else:
        (home / "extensions").write_text(link.extensions.replace(" ", "\n"))
        signer = signer or f"-key {name}.key"
        extensions = "-extfile extensions" if link.extensions else ""
        signing = f"openssl x509 -req -in request {signer} {extensions} {link.options} -out {name}"
        lines = [f"{request} -out request", signing]
    for line in lines:
        subprocess.run(line.split(), cwd=home, check=True, capture_output=True)


def build(home):
    """Returns a server's TLS settings for each chain, and the file with all trusted roots."""
    contexts, roots = {}, ""
    for number, (title, chain) in enumerate(CHAINS.items()):
        names = [f"chain{number}-{depth}" for depth in range(len(chain))]
        for name, link, issuer in zip(names, chain, [None, *names], strict=False):
            issue(home, name, link, issuer)
        root, *issued = ((home / name).read_text() for name in names)
        roots += "" if "untrusted" in title else root
        (home / "served").write_text("".join(reversed(issued)) or root)

        context = contexts[title] = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        # Otherwise OpenSSL itself would refuse to serve the weak ones.
        context.set_ciphers("DEFAULT:@SECLEVEL=0")
        if "TLS 1.2" in title:
            context.maximum_version = ssl.TLSVersion.TLSv1_2
        context.load_cert_chain(home / "served", home / f"{names[-1]}.key")
    (home / "roots.pem").write_text(roots)
    return contexts, home / "roots.pem"
