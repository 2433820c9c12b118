#!/usr/bin/env bash
# Single sign-on with Keycloak, over https.
source "$(dirname "$0")/../common.sh"
[ -n "${BROKER:-}" ] || skip_suite "starts its own brokers; set CHRONIK_BIN instead of BOOTSTRAP"
need_java
version=26.7.3
export KEYCLOAK_HOME=$work/keycloak-$version

install_keycloak() {
  mvn -B -ntp -q -Dmaven.repo.local="$CHRONIK_CLIENTS_DIR/maven" dependency:copy \
    -Dartifact="org.keycloak:keycloak-quarkus-dist:$version:tar.gz" -DoutputDirectory="$work" &&
    tar -xf "$work/keycloak-quarkus-dist-$version.tar.gz" -C "$work" &&
    touch "$KEYCLOAK_HOME/installed"
}

[ -f "$KEYCLOAK_HOME/installed" ] || install_or_skip install_keycloak
python_tests "$@"
