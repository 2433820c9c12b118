#!/usr/bin/env bash
# lifecycle.sh deb|rpm   installs, runs, upgrades and removes a package, inside the throwaway system of boot.sh.
# /artifacts has the package as current.FORMAT, and one with a higher version and another chronik.toml as newer.FORMAT.
# shellcheck disable=SC2317 # `check` calls the tests.
set -u
[ "${container:-}" = throwaway ] || { echo "$0 changes the system: run.sh starts it in a throwaway one" >&2 && exit 2; }
# shellcheck source=tests/install/packages/check.sh
source /artifacts/check.sh
format=$1 group=$1
config=/etc/chronik/chronik.toml

# install_package current|newer
install_package() {
  case $format in
  deb) dpkg --force-confold --install "/artifacts/$1.deb" ;;
  # This system has no RPM database that could satisfy the dependencies.
  rpm) rpm --upgrade --oldpackage --nodeps "/artifacts/$1.rpm" ;;
  esac
}

remove_package() {
  case $format in
  deb) dpkg --remove chronik ;;
  rpm) rpm --erase chronik ;;
  esac
}

property() { systemctl show --value --property "$1" chronik; }

# as_user USER COMMAND...
as_user() { setpriv --reuid "$1" --regid "$(id -g "$1")" --clear-groups "${@:2}"; }

installation_creates_the_user_and_starts_nothing() {
  install_package current
  [ "$(id -u chronik)" -lt 1000 ]
  [[ $(getent passwd chronik) == *:/var/lib/chronik:*/nologin ]]
  [ "$(systemctl is-enabled chronik)" = disabled ]
  [ -z "$(ls -A /var/lib/chronik 2>/dev/null)" ]
  as_user chronik cat $config >/dev/null
  fails as_user daemon cat $config
  case $format in
  deb) [ -z "$(dpkg --verify chronik)" ] ;;
  rpm) rpm --verify --nodeps chronik ;;
  esac
}

the_service_is_ready_when_systemctl_returns() {
  [ "$(property ActiveState)" = inactive ]
  [ -z "$(systemd-analyze verify --man=no chronik.service 2>&1)" ]
  # The tests make a forbidden system call fatal, so that none goes unnoticed.
  mkdir /run/systemd/system/chronik.service.d
  printf '[Service]\nSystemCallErrorNumber=\nRestart=no\n' >/run/systemd/system/chronik.service.d/fatal.conf
  systemctl daemon-reload
  systemctl enable --now chronik
  [ "$(property Type)" = notify ]
  curl --fail --silent --show-error localhost:9092/health/live
  echo hello | chronik produce greetings
  [ "$(chronik consume greetings)" = hello ]
}

the_node_is_unprivileged_and_listens_on_loopback() {
  local pid
  pid=$(property MainPID)
  grep -P "^Uid:\t$(id -u chronik)\t" "/proc/$pid/status"
  grep -P '^CapBnd:\t0+$' "/proc/$pid/status"
  grep -P '^Seccomp:\t2$' "/proc/$pid/status"
  [ "$(ss --no-header --listening --tcp --numeric | awk '{ print $4 }')" = 127.0.0.1:9092 ]
  fails as_user daemon ls /var/lib/chronik
}

an_upgrade_keeps_the_edited_config_and_restarts_the_node() {
  local before
  before=$(property MainPID)
  echo 'num.partitions = 7' >>$config
  cp $config /tmp/edited.toml
  install_package newer
  cmp $config /tmp/edited.toml
  case $format in
  deb) grep '^# newer' $config.dpkg-dist ;;
  rpm) grep '^# newer' $config.rpmnew ;;
  esac
  [ "$(property ActiveState)/$(property UnitFileState)" = active/enabled ]
  [ "$(property MainPID)" != "$before" ]
  [ "$(readlink "/proc/$(property MainPID)/exe")" = /usr/bin/chronik ]
  [ "$(chronik consume greetings)" = hello ]
  fails as_user daemon cat $config
}

another_version_leaves_a_stopped_node_stopped() {
  systemctl stop chronik
  [ "$(property Result)/$(property ExecMainStatus)" = success/0 ]
  install_package current
  [ "$(property ActiveState)/$(property UnitFileState)" = inactive/enabled ]
}

# A voter with TLS, secrets, search, a host name and data on another disk, as the deployment guide sets them up.
the_restrictions_allow_a_production_setup() {
  local host=kafka-1.example.com
  local client=(--bootstrap-server "$host:9092" --ca /tmp/tls/ca.pem --user admin --user-password-file /tmp/tls/admin.pw)
  echo "127.0.0.2 $host" >>/etc/hosts
  chronik tls dev --out /tmp/tls --name $host
  systemd-id128 new >/tmp/tls/admin.pw
  systemd-id128 new >/tmp/tls/cluster.secret
  install -m 640 -g chronik /tmp/tls/{node.pem,node.key,admin.pw,cluster.secret} /etc/chronik/
  install -d -m 750 -o chronik -g chronik /srv/chronik
  sed -E -e 's/^#(advertise|security|admin\.|cluster\.|tls\.)/\1/' -e 's|/var/lib/chronik|/srv/chronik|' \
    -e "s/^listen = .*/listen = '$host:9092'\npeers = ['1@$host:9092']/" /tmp/edited.toml >$config
  systemctl start chronik
  chronik cluster status --wait "${client[@]}"
  chronik topic create logs --partitions 1 --search "${client[@]}"
  echo '{"level":"error"}' | chronik produce logs "${client[@]}"
  is_indexed() { [[ $(chronik search logs level:error "${client[@]}") == *'"level":"error"'* ]]; }
  eventually is_indexed
  # The node can read its own statistics from /proc.
  curl --fail --silent --cacert /tmp/tls/ca.pem --user "admin:$(cat /tmp/tls/admin.pw)" https://$host:9092/metrics |
    grep '^process_resident_memory_bytes [1-9]'
  systemctl stop chronik
  [ "$(property Result)" = success ]
  [ -n "$(ls /srv/chronik)" ]
  rm /etc/chronik/{node.pem,node.key,admin.pw,cluster.secret}
  cp /tmp/edited.toml $config
}

an_invalid_setting_fails_the_start_without_a_restart_loop() {
  rm /run/systemd/system/chronik.service.d/fatal.conf
  systemctl daemon-reload
  echo 'lisen = "127.0.0.1:9092"' >>$config
  fails systemctl start chronik
  [ "$(property SubState)/$(property ExecMainStatus)" = failed/2 ]
  is_logged() { [[ $(journalctl --identifier chronik) == *lisen* ]]; }
  eventually is_logged
  cp /tmp/edited.toml $config
}

removal_stops_the_node_and_keeps_the_data_and_the_config() {
  local pid
  systemctl start chronik
  pid=$(property MainPID)
  remove_package
  [ ! -e "/proc/$pid" ]
  [ ! -e /usr/bin/chronik ]
  [ "$(property LoadState)" = not-found ]
  [ -n "$(ls /var/lib/chronik)" ]
  case $format in
  deb) cmp $config /tmp/edited.toml ;;
  rpm) cmp $config.rpmsave /tmp/edited.toml ;;
  esac
}

a_purge_keeps_only_the_data_and_its_user() {
  if [ "$format" = deb ]; then
    dpkg --purge chronik
    [ ! -e /etc/chronik ]
  fi
  [ -z "$(find /etc/systemd /usr/lib/systemd /var/lib/systemd -name 'chronik*')" ]
  [ "$(stat --format %U /var/lib/chronik)" = chronik ]
}

a_new_installation_serves_the_kept_data() {
  install_package current
  systemctl start chronik
  [ "$(chronik consume greetings)" = hello ]
  systemctl stop chronik
}

# As while a machine image is built.
it_installs_and_uninstalls_while_systemd_does_not_run() {
  installation_creates_the_user_and_starts_nothing
  systemctl enable chronik
  remove_package
  if [ "$format" = deb ]; then dpkg --purge chronik; fi
  [ -z "$(find /etc -name 'chronik*')" ]
}

# Debian has no presets, so this is the default of Fedora, RHEL and SUSE.
if [ "$format" = rpm ]; then
  echo 'disable *' >/usr/lib/systemd/system-preset/99-default-disable.preset
fi

if [ ! -d /run/systemd/system ]; then
  check it_installs_and_uninstalls_while_systemd_does_not_run
  exit
fi

steps=(
  installation_creates_the_user_and_starts_nothing
  the_service_is_ready_when_systemctl_returns
  the_node_is_unprivileged_and_listens_on_loopback
  an_upgrade_keeps_the_edited_config_and_restarts_the_node
  another_version_leaves_a_stopped_node_stopped
)
# Both packages have the same unit.
if [ "$format" = deb ]; then
  steps+=(the_restrictions_allow_a_production_setup an_invalid_setting_fails_the_start_without_a_restart_loop)
fi
steps+=(
  removal_stops_the_node_and_keeps_the_data_and_the_config
  a_purge_keeps_only_the_data_and_its_user
  a_new_installation_serves_the_kept_data
)
# Each step continues from the previous one.
for step in "${steps[@]}"; do
  check "$step"
  if [ "$failures" -gt 0 ]; then
    journalctl --no-pager --lines 20 | sed 's/^/    /'
    exit 1
  fi
done
