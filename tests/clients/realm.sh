#!/usr/bin/env bash
# Runs a private Kerberos KDC on loopback until standard input closes: realm.sh EMPTY_DIR. Prints "ready" once it serves.
# The realm CHRONIK.TEST trusts PARTNER.TEST. Programs need KRB5_CONFIG=DIR/krb5.conf; kadmin.local also needs
# KRB5_KDC_PROFILE=DIR/kdc.conf.
#   node.keytab                                  kafka/localhost and kafka/127.0.0.1
#   alice.keytab, admin.keytab, ANONYMOUS.keytab   users of CHRONIK.TEST
#   bob.keytab                                   a user of PARTNER.TEST
set -euo pipefail
cd "$1"
export PATH=$PATH:/usr/sbin KRB5_CONFIG=$PWD/krb5.conf KRB5_KDC_PROFILE=$PWD/kdc.conf

# configure PORT
configure() {
  cat >krb5.conf <<EOF
[libdefaults]
default_realm = CHRONIK.TEST
default_ccache_name = FILE:$PWD/cache
default_client_keytab_name = FILE:$PWD/none
dns_lookup_kdc = false
dns_lookup_realm = false
dns_uri_lookup = false
dns_canonicalize_hostname = false
rdns = false
qualify_shortname = ""
udp_preference_limit = 1
[realms]
CHRONIK.TEST = {
  kdc = 127.0.0.1:$1
}
PARTNER.TEST = {
  kdc = 127.0.0.1:$1
}
[domain_realm]
localhost = CHRONIK.TEST
EOF
  printf '[kdcdefaults]\nkdc_listen = ""\nkdc_tcp_listen = 127.0.0.1:%s\n[logging]\ndefault = FILE:%s\n[realms]\n' \
    "$1" "$PWD/kdc.log" >kdc.conf
  for realm in CHRONIK.TEST PARTNER.TEST; do
    printf '%s = {\ndatabase_name = %s.db\nkey_stash_file = %s.stash\n}\n' "$realm" "$PWD/$realm" "$PWD/$realm" >>kdc.conf
  done
}

# create REALM PRINCIPAL:KEYTAB...
create() {
  kdb5_util -r "$1" -P master create -s
  {
    echo "addprinc -pw trust krbtgt/CHRONIK.TEST@PARTNER.TEST"
    for entry in "${@:2}"; do printf 'addprinc -nokey %s\nktadd -k %s.keytab %s\n' "${entry%:*}" "${entry#*:}" "${entry%:*}"; done
  } | kadmin.local -r "$1" -p root
}

configure 0
{
  create CHRONIK.TEST kafka/localhost:node kafka/127.0.0.1:node alice:alice admin:admin ANONYMOUS:ANONYMOUS
  create PARTNER.TEST bob:bob
} >setup.log 2>&1 || { cat setup.log >&2 && exit 1; }

# The KDC cannot choose a port itself. These are below the ephemeral ones, and above those of the other tests.
for _ in $(seq 20); do
  port=$((32000 + RANDOM % 700))
  # A KDC sets SO_REUSEPORT, so it would share a port with that of another test.
  if (: <>"/dev/tcp/127.0.0.1/$port") 2>/dev/null; then continue; fi
  configure "$port"
  : >kdc.log
  krb5kdc -n -r CHRONIK.TEST -r PARTNER.TEST >>setup.log 2>&1 </dev/null &
  kdc=$!
  trap 'kill "$kdc" 2>/dev/null' EXIT
  while kill -0 "$kdc" 2>/dev/null; do
    if grep -q 'commencing operation' kdc.log; then
      echo ready
      cat >/dev/null
      exit
    fi
    sleep 0.02
  done
done
cat setup.log kdc.log >&2
exit 1
