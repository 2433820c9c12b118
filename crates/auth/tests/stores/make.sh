#!/bin/sh
# Regenerates the files here: needs openssl 3 and a JDK. Every password is "changeit", and that of the key in own-key-password.jks "keychange".
set -eu
cd "$(dirname "$0")"
rm -f ./*.pem ./*.key ./*.p12 ./*.jks
days="-days 36500"
pass="-passout pass:changeit"
ec="-newkey ec -pkeyopt ec_paramgen_curve:prime256v1"

openssl req -x509 $ec -nodes $days -subj "/CN=authority" -keyout ca.key -out ca.pem
printf 'subjectAltName=DNS:localhost\nextendedKeyUsage=serverAuth,clientAuth\nbasicConstraints=CA:FALSE\n' > extensions.tmp
for kind in ec rsa; do
    new=$ec; [ $kind = ec ] || new="-newkey rsa:2048"
    openssl req $new -nodes -subj "/O=Chronik/CN=$kind" -keyout $kind.key -out request.tmp
    openssl x509 -req $days -in request.tmp -CA ca.pem -CAkey ca.key -extfile extensions.tmp -out $kind.pem
done
# Without extensions, openssl issues X.509 v1. Many recipes for Kafka do that.
openssl req -new -key ec.key -subj "/CN=version1" -out request.tmp
openssl x509 -req $days -in request.tmp -CA ca.pem -CAkey ca.key -out version1.pem
openssl ec -in ec.key -out ec-sec1.key
openssl rsa -in rsa.key -traditional -out rsa-pkcs1.key
openssl pkcs8 -topk8 -in ec.key $pass -out ec-encrypted.key
openssl rsa -in rsa.key -traditional -aes128 $pass -out rsa-old-encryption.key
openssl req -x509 $ec -nodes $days -subj "/CN=itself" -addext "subjectAltName=DNS:localhost" -keyout itself.key -out itself.pem

openssl pkcs12 -export -in ec.pem -inkey ec.key -certfile ca.pem -name node $pass -out openssl.p12
openssl pkcs12 -export -legacy -in ec.pem -inkey ec.key -certfile ca.pem -name node $pass -out legacy.p12
openssl pkcs12 -export -nokeys -in ca.pem $pass -out openssl-trust.p12
from="-importkeystore -noprompt -srckeystore openssl.p12 -srcstorepass changeit -deststorepass changeit"
# Java defaults to PKCS#12 since version 9, regardless of the file extension.
keytool $from -deststoretype PKCS12 -destkeystore pkcs12-inside.jks
keytool $from -deststoretype JKS -destkeystore java.jks
keytool $from -deststoretype JKS -srcalias node -destkeypass keychange -destkeystore own-key-password.jks
keytool -importcert -noprompt -alias ca -file ca.pem -storepass changeit -storetype JKS -keystore java-trust.jks
keytool -importcert -noprompt -alias ca -file ca.pem -storepass changeit -storetype PKCS12 -keystore java-trust.p12
rm -f ./*.tmp ca.key
