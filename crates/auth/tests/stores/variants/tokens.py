"""Prints a JWKS, and a token for each algorithm. OpenSSL makes the keys and the signatures."""

import base64
import json
import subprocess
import tempfile

CLAIMS = {"sub": "alice", "iat": 1700000000, "exp": 1700000600}


def openssl(*arguments, data=None):
    return subprocess.run(["openssl", *arguments], input=data, capture_output=True, check=True).stdout


def b64(data):
    return base64.urlsafe_b64encode(data).rstrip(b"=").decode()


def public(key):
    return openssl("pkey", "-in", key, "-pubout", "-outform", "DER")


def token(algorithm, kid, key, width=None):
    signed = ".".join(b64(json.dumps(part).encode()) for part in [{"alg": algorithm, "kid": kid}, CLAIMS])
    options = [] if algorithm == "EdDSA" else ["-digest", "sha" + algorithm[2:]]
    if algorithm.startswith("PS"):
        options += ["-pkeyopt", "rsa_padding_mode:pss", "-pkeyopt", "rsa_pss_saltlen:digest"]
    with tempfile.NamedTemporaryFile() as message:
        message.write(signed.encode())
        message.flush()
        signature = openssl("pkeyutl", "-sign", "-rawin", "-inkey", key, "-in", message.name, *options)
    if width:
        lines = openssl("asn1parse", "-inform", "DER", data=signature).decode().splitlines()[1:]
        signature = b"".join(int(line.rsplit(":", 1)[1], 16).to_bytes(width, "big") for line in lines)
    return f"{signed}.{b64(signature)}"


keys = [{"kty": "RSA", "kid": "rsa", "n": b64(public("../rsa.key")[-261:-5]), "e": "AQAB"}]
tokens = {name + bits: token(name + bits, "rsa", "../rsa.key") for name in ["RS", "PS"] for bits in ["256", "384", "512"]}
with tempfile.TemporaryDirectory() as folder:
    key = folder + "/key"
    for algorithm, curve, width in [("ES256", "P-256", 32), ("ES384", "P-384", 48), ("ES512", "P-521", 66)]:
        while True:
            openssl("genpkey", "-algorithm", "EC", "-pkeyopt", "ec_paramgen_curve:" + curve, "-out", key)
            point = public(key)[-2 * width :]
            # Tests need a coordinate with a leading zero, which half of all P-521 keys have.
            if curve != "P-521" or point[0] == 0:
                break
        keys.append({"kty": "EC", "kid": curve, "crv": curve, "x": b64(point[:width]), "y": b64(point[width:])})
        tokens[algorithm] = token(algorithm, curve, key, width)
    openssl("genpkey", "-algorithm", "ed25519", "-out", key)
    keys.append({"kty": "OKP", "kid": "ed", "crv": "Ed25519", "x": b64(public(key)[-32:])})
    tokens["EdDSA"] = token("EdDSA", "ed", key)
print(json.dumps({"keys": keys, "tokens": tokens}, indent=1))
