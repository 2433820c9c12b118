#!/bin/sh
# shellcheck disable=SC2046 # `curve` prints several arguments.
# Regenerates the less common certificates, keys and stores. Needs OpenSSL 3.0 (later versions no longer issue
# X.509 v1) and a JDK. Every password is "changeit". Files named converted-* come from the commands that error
# messages recommend.
set -eu
cd "$(dirname "$0")"
rm -f ./*.pem ./*.key ./*.p12 ./*.jks ./*.jceks ./*.der ./*.p7b
days="-days 36500"
pass="-passout pass:changeit"
legacy="-provider default -provider legacy"
curve() { echo "-newkey ec -pkeyopt ec_paramgen_curve:$1"; }
root() { name=$1; shift; openssl req -x509 -nodes $days -subj "/CN=$name" -keyout "$name.key" -out "$name.pem" "$@"; }
# issue NAME CA KEY [OPTION...]: X.509 v1, unless the options add extensions.
issue() {
    name=$1 ca=$2 key=$3; shift 3
    openssl req -new -key "$key" -subj "/CN=$name" |
        openssl x509 -req $days -CA "$ca.pem" -CAkey "$ca.key" -out "$name.pem" "$@"
}
echo subjectAltName=DNS:localhost > san.tmp
echo basicConstraints=critical,CA:TRUE > ca.tmp
printf 'basicConstraints=critical,CA:TRUE\nextendedKeyUsage=serverAuth\n' > servers.tmp

# X.509 v1
root ca $(curve P-256)
issue v1 ca ../ec.key
issue v1-rsa ca ../rsa.key
issue v1-expired ca ../ec.key -days -1
for name in intermediate servers-only v1-issuer; do
    openssl genpkey -algorithm EC -pkeyopt ec_paramgen_curve:P-256 -out $name.key
done
issue intermediate ca intermediate.key -extfile ca.tmp
issue servers-only ca servers-only.key -extfile servers.tmp
issue v1-issuer ca v1-issuer.key
for ca in intermediate servers-only v1-issuer; do
    issue v1-by-$ca $ca ../ec.key
    cat $ca.pem >> v1-by-$ca.pem
    rm $ca.pem $ca.key
done
root namesake $(curve P-256) -subj /CN=ca
issue v1-by-namesake namesake ../ec.key
issue converted-v1 ca ../ec.key -extfile san.tmp

# Curves and hashes
root ca-p384 $(curve P-384)
root ca-p521 $(curve P-521)
openssl genpkey -algorithm EC -pkeyopt ec_paramgen_curve:P-521 -out p521.key
openssl ec -in p521.key -out p521-sec1.key
issue p521 ca-p521 p521.key -sha512 -extfile san.tmp
issue p521-v1 ca-p521 p521.key
issue sha384-by-p521 ca-p521 ../ec.key -sha384 -extfile san.tmp
issue sha512-by-p384 ca-p384 ../ec.key -sha512 -extfile san.tmp
issue sha512-by-p256 ca ../ec.key -sha512 -extfile san.tmp
issue sha1 ca ../ec.key -sha1 -extfile san.tmp
issue converted-sha1 ca ../ec.key -sha256
store="-storepass changeit -noprompt"
keytool -genkeypair -keyalg EC -groupname secp521r1 -dname CN=java -ext san=dns:localhost -validity 36500 \
    $store -keypass changeit -storetype JKS -keystore p521.jks
cat ca.pem ca-p384.pem ca-p521.pem > roots.pem

# Unsupported key types, each with its certificate in one file
for kind in "rsa1024 -newkey rsa:1024" "secp256k1 $(curve secp256k1)" "ed448 -newkey ed448" \
    "explicit $(curve P-256) -pkeyopt ec_param_enc:explicit"; do
    root $kind
    cat "${kind%% *}.key" >> "${kind%% *}.pem"
    rm "${kind%% *}.key"
done

# Key encryption and other containers
encrypt() { name=$1; shift; openssl pkcs8 -topk8 $legacy -in ../ec.key $pass -out "$name.key" "$@"; }
encrypt sha1-3des -v1 PBE-SHA1-3DES
encrypt sha1-rc2-40 -v1 PBE-SHA1-RC2-40
encrypt pbes2-3des -v2 des3
encrypt pbes2-sha1 -v2 aes128 -v2prf hmacWithSHA1
encrypt md5-des -v1 PBE-MD5-DES
encrypt sha1-rc4 -v1 PBE-SHA1-RC4-128
encrypt camellia -v2 camellia256
openssl pkcs8 -topk8 -v2 aes256 $legacy -in md5-des.key -passin pass:changeit $pass -out converted-md5-des.key
openssl pkcs8 -topk8 -nocrypt -in ../ec.key -outform DER -out key.der
openssl crl2pkcs7 -nocrl -certfile ca.pem -out ca.p7b
export="pkcs12 -export -legacy -in converted-v1.pem -inkey ../ec.key $pass"
openssl $export -nomac -keypbe aes-256-cbc -certpbe aes-256-cbc -out no-mac.p12
openssl $export -keypbe PBE-SHA1-RC4-128 -out rc4.p12
openssl pkcs12 -legacy -in rc4.p12 -passin pass:changeit $pass -out converted-rc4.pem
keytool -importcert -alias ca -file ../ca.pem $store -storetype JCEKS -keystore trust.jceks
from="-importkeystore -noprompt -srcstorepass changeit -deststorepass changeit"
keytool $from -srckeystore ../java.jks -destkeystore key.jceks -deststoretype JCEKS
keytool $from -srckeystore key.jceks -destkeystore converted-jceks.p12 -deststoretype PKCS12
rm -f ./*.tmp ca.key ca.pem ca-p384.* ca-p521.* namesake.*
python3 tokens.py > tokens.json
