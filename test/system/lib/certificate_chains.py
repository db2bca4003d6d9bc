"""Creates CAs and certificates with chosen keys, extensions and validity periods."""
import pathlib

from tls_setup import openssl

CA = "basicConstraints=critical,CA:TRUE"
LOOPBACK = "subjectAltName=IP:127.0.0.1"
KEYS = {"ec": ["EC", "-pkeyopt", "ec_paramgen_curve:P-256"], "rsa": ["RSA"], "ed": ["ED25519"]}


class Pki:
    """A certificate is a path. Leaves share one key unless they ask for another."""

    def __init__(self, folder):
        self.folder = pathlib.Path(folder)
        self.count = 0
        self.keys = {}
        self.requests = {}
        self.trusted = []
        self.leaf_key = self.key()

    def write(self, content=""):
        self.count += 1
        path = self.folder / f"{self.count}.pem"
        path.write_bytes(content.encode())
        return str(path)

    def key(self, kind="ec"):
        return self.write(openssl("genpkey", "-algorithm", *KEYS[kind]))

    def issue(self, issuer, name, *extensions, key=None, days=30):
        key = key or self.leaf_key
        if key not in self.requests:
            self.requests[key] = openssl("req", "-new", "-key", key, "-subj", "/CN=request")
        signer = ["-CA", issuer, "-CAkey", self.keys[issuer]] if issuer else ["-key", key]
        options = ["-extfile", self.write("\n".join(extensions))] if extensions else []
        path = self.write(openssl("x509", "-req", "-subj", f"/CN={name}", "-days", str(days), *signer, *options,
                                  "-set_serial", str(self.count + 1000), given=self.requests[key]))
        self.keys[path] = key
        return path

    def leaf(self, issuer, *extensions, name="leaf", **options):
        return self.issue(issuer, name, LOOPBACK, *extensions, **options)

    def ca(self, name, *extensions, issuer=None, key=None, days=30):
        return self.issue(issuer, name, CA, *extensions, key=key or self.key(), days=days)

    def trust(self, certificate):
        self.trusted.append(certificate)
        return certificate

    def join(self, paths):
        return self.write("".join(map(read, paths)))

    def crl(self, revoked):
        """One DER list for each (issuer, certificate)."""
        result = pathlib.Path(self.write())
        for issuer, certificate in revoked:
            config = self.write(f"[ca]\ndefault_ca=a\n[a]\ndatabase={self.write()}\ndefault_md=sha256\ndefault_crl_days=30\n"
                                f"crlnumber={self.write('01')}\n")
            signer = ["-config", config, "-cert", issuer, "-keyfile", self.keys[issuer]]
            openssl("ca", *signer, "-revoke", certificate)
            der = self.write()
            openssl("crl", "-outform", "DER", "-out", der, given=openssl("ca", *signer, "-gencrl"))
            result.write_bytes(result.read_bytes() + pathlib.Path(der).read_bytes())
        return str(result)


def read(path):
    return pathlib.Path(path).read_text(encoding="utf-8")
