#!/usr/bin/env bash
# tests.sh REPOSITORY WORK   tests the artifacts in $DIST.
# shellcheck disable=SC2317 # `check` and `trap` call the functions.
set -u
repo=$1 again="$2/built again" here=$1/tests/install/packages
# shellcheck source=tests/install/packages/check.sh
source "$here/check.sh"

architecture=$(uname -m)
tarball=$(echo "$DIST"/chronik-*-linux-"$architecture".tar.gz)
deb=$(echo "$DIST"/chronik_*_"$(dpkg --print-architecture)".deb)
rpm=$(echo "$DIST"/chronik-*."$architecture".rpm)
scratch=$(mktemp -d)
top=$scratch/tarball/$(basename "$tarball" .tar.gz)
cgroup='' system=''
cd "$scratch" || exit

# Ends the throwaway system. The kernel kills all of its processes with its PID 1.
halt_system() {
  [ -n "$system" ] || return 0
  kill -KILL "$system" 2>/dev/null
  wait "$system" 2>/dev/null
  system=''
  eventually grep -qx 'populated 0' "$cgroup/cgroup.events"
  find "$cgroup" -mindepth 1 -depth -type d -delete
}

clean_up() {
  halt_system
  [ -z "$cgroup" ] || rmdir "$cgroup"
  rm -rf "$scratch"
}
trap clean_up EXIT
trap 'exit 1' INT TERM

the_checksums_cover_the_artifacts() {
  cd "$DIST"
  sha256sum --check --strict SHA256SUMS >"$scratch/verified"
  for file in "$tarball" "$deb" "$rpm"; do grep -Fx "${file##*/}: OK" "$scratch/verified"; done
}

another_directory_umask_and_time_give_the_same_bytes() {
  cd "$DIST"
  sha256sum --check --strict "$again/SHA256SUMS"
}

the_maintainer_scripts_pass_shellcheck() {
  shellcheck "$repo"/deploy/linux/deb/{postinst,prerm,postrm}
}

the_unit_has_an_exposure_of_at_most_2.5() {
  systemd-analyze security --offline=true --threshold=25 "$repo/deploy/linux/chronik.service"
}

the_examples_in_the_config_are_valid_settings() {
  sed -E 's/^#([a-z])/\1/' "$repo/deploy/linux/chronik.toml" >examples.toml
  "$top/bin/chronik" config --config examples.toml --changed | grep kafka-3.example.com
}

it_unpacks_into_one_directory() {
  mkdir tarball
  tar --extract --file "$tarball" --directory tarball
  [ "$(echo "$scratch"/tarball/*)" = "$top" ]
  [[ $top == */$("$top/bin/chronik" --version | awk '{ print $1 "-" $2 }')-linux-* ]]
  for file in LICENSE THIRD-PARTY-NOTICES.txt sbom.cdx.json; do [ -s "$top/share/doc/chronik/$file" ]; done
}

its_broker_writes_and_reads_a_record() {
  local ready server pid input
  PATH=$top/bin:$PATH
  coproc NODE { exec chronik start --ephemeral --listen 127.0.0.1:0 --until-stdin-closes; }
  pid=$! input=${NODE[1]}
  read -r -t 120 ready <&"${NODE[0]}"
  server=$(sed -n 's/.*"bootstrap": *"\([^"]*\)".*/\1/p' <<<"$ready")
  echo hello | chronik produce greetings --bootstrap-server "$server"
  [ "$(chronik consume greetings --bootstrap-server "$server")" = hello ]
  exec {input}>&-
  wait "$pid"
}

its_man_pages_render_without_warnings() {
  export LC_ALL=C.UTF-8 MANWIDTH=80 MANPATH=$top/share/man
  [ -z "$(for page in "$MANPATH"/man*/*; do groff -k -t -man -Tutf8 -ww -z "$page" 2>&1; done)" ]
  man chronik | grep 'chronik-topic(1)'
  man chronik-topic | grep -e --partitions
  man 5 chronik.toml | grep -F data.dir
}

its_bash_completion_completes_commands_and_flags() {
  local function
  # shellcheck source=/dev/null
  source "$top/share/bash-completion/completions/chronik"
  function=$(complete -p chronik | sed -E 's/.* -F ([^ ]+) .*/\1/')
  completions() {
    (
      set +eu
      COMP_WORDS=(chronik "$@") COMP_CWORD=$#
      "$function" chronik "${COMP_WORDS[-1]}" "${COMP_WORDS[-2]}"
      echo "${COMPREPLY[*]}"
    )
  }
  [ "$(completions topi)" = topic ]
  [ "$(completions topic create --partit)" = --partitions ]
}

every_package_has_the_pages_that_messages_and_alerts_cite() {
  local listing
  grep -rIohE 'docs/[a-z/-]+\.md' "$repo"/crates/*/src "$repo/deploy" | sort -u >cited
  grep -Fx docs/guides/replace-a-node.md cited
  tar --list --file "$tarball" >tarball.files
  dpkg-deb --fsys-tarfile "$deb" | tar --list >deb.files
  rpm --dbpath "$scratch/database" --query --list --package "$rpm" >rpm.files
  for listing in {tarball,deb,rpm}.files; do
    sed -n 's,.*/share/doc/chronik/,,p' "$listing" >packaged
    fails grep -Fxv -f packaged cited
  done
}

lintian_reports_no_error() {
  # A package for tests is not compressed, which is an error, and its debug binary takes lintian half a minute.
  # So that one is checked without the binary, and with the compression of a release.
  if [[ $(ar t "$deb") == *data.tar ]]; then
    dpkg-deb --raw-extract "$deb" small
    cp /usr/bin/true small/usr/bin/chronik
    (cd small && sed -i '\, usr/bin/chronik$,d' DEBIAN/md5sums && md5sum usr/bin/chronik >>DEBIAN/md5sums)
    deb=small.deb
    dpkg-deb -Zxz --root-owner-group --build small "$deb"
  fi
  lintian --fail-on error "$deb"
}

rpmlint_reports_no_error() {
  rpmlint --rpmlintrc "$here/rpmlintrc" "$rpm"
}

# Derives the next release from the packages: a higher version, whose chronik.toml differs.
newer_packages_are_built() {
  mkdir -p artifacts newer/SOURCES/root
  cp "$here"/{check,lifecycle}.sh artifacts/
  cp "$deb" artifacts/current.deb
  cp "$rpm" artifacts/current.rpm
  dpkg-deb --raw-extract "$deb" newer/deb
  sed -i 's/^Version: .*/Version: 999-1/' newer/deb/DEBIAN/control
  rpm2archive --nocompression - <"$rpm" | tar --extract --directory newer/SOURCES/root
  echo '# newer' | tee -a newer/{deb,SOURCES/root}/etc/chronik/chronik.toml
  dpkg-deb -Znone --build newer/deb artifacts/newer.deb
  rpmbuild -bb --nodeps --define "_topdir $PWD/newer" --define "_dbpath $PWD/newer/database" \
    --define 'chronik_version 999' --define "chronik_date $(LC_ALL=C date '+%a %b %d %Y')" \
    --define '_binary_payload w0.gzdio' "$repo/deploy/linux/chronik.spec"
  mv newer/RPMS/*/*.rpm artifacts/newer.rpm
  rm -r newer
}

# Creates a child of this process's cgroup, and checks that boot.sh works here. Otherwise sets `obstacle`.
prepare_system() {
  local hierarchy
  obstacle="needs root; run \`cargo xtask test --clients install\` as root"
  [ "$(id -u)" -eq 0 ] || return
  obstacle="needs a writable cgroup v2 hierarchy; run it outside a container, or in a privileged one"
  hierarchy=$(findmnt --noheadings --first-only --types cgroup2 --output TARGET) || return
  cgroup=$(mktemp -d "$hierarchy$(sed -n 's/^0:://p' /proc/self/cgroup)/chronik-test-XXXXXX" 2>/dev/null) || return
  obstacle="needs namespaces and overlay mounts of /usr; run it outside a container, or in a privileged one"
  mkdir -p system
  unshare --mount --pid --net --uts --ipc --cgroup --fork sh -ec 'mount -t tmpfs tmpfs system; cd system
    mkdir upper work usr; mount -t overlay -o lowerdir=/usr,upperdir=upper,workdir=work overlay usr' 2>/dev/null
}

# inside COMMAND...   runs a command in the booted system.
inside() {
  local init
  init=$(pgrep --parent "$system") || return
  # Until PID 1 is systemd, its root directory may still be this machine's.
  [ "$(cat "/proc/$init/comm")" = systemd ] || return
  nsenter --target "$init" --all --root --wd env -i container=throwaway PATH=/usr/sbin:/usr/bin "$@"
}

has_booted() {
  kill -0 "$system" || exit
  inside systemctl --quiet is-active throwaway.target 2>/dev/null
}

# lifecycle deb|rpm
lifecycle() {
  local boot=("$here/boot.sh" "$scratch/system" "$cgroup" "$scratch/artifacts")
  if [ "${LONG:-}" = 1 ]; then
    "${boot[@]}" /artifacts/lifecycle.sh "$1" || failures=$((failures + 1))
  fi
  "${boot[@]}" /usr/lib/systemd/systemd --unit=throwaway.target </dev/null &
  system=$!
  { eventually has_booted && inside /artifacts/lifecycle.sh "$1"; } || failures=$((failures + 1))
  halt_system
}

# with PROGRAM TEST   runs a test if its program is installed.
with() {
  if command -v "$1" >/dev/null; then check "$2"; else echo "SKIPPED ${2//_/ } - needs $1; run \`sudo apt-get install $1\`"; fi
}

check the_checksums_cover_the_artifacts
# Artifacts that were built elsewhere have no second build.
[ ! -d "$again" ] || check another_directory_umask_and_time_give_the_same_bytes
with shellcheck the_maintainer_scripts_pass_shellcheck
check the_unit_has_an_exposure_of_at_most_2.5

group=tarball
check it_unpacks_into_one_directory
check its_broker_writes_and_reads_a_record
check its_man_pages_render_without_warnings
check its_bash_completion_completes_commands_and_flags
group=''
check the_examples_in_the_config_are_valid_settings
check every_package_has_the_pages_that_messages_and_alerts_cite

with lintian lintian_reports_no_error
[ "${LONG:-}" != 1 ] || with rpmlint rpmlint_reports_no_error

if prepare_system; then
  check newer_packages_are_built
  lifecycle deb
  lifecycle rpm
else
  echo "SKIPPED installing the .deb and the .rpm - $obstacle"
fi
[ "$failures" -eq 0 ]
