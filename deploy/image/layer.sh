#!/usr/bin/env bash
# Writes the image's only layer, for `cargo xtask dist` and for the Dockerfile. Needs Debian or Ubuntu, but not root.
#   layer.sh BINARY DOC_DIR OUTPUT.tar [PACKAGE_DIR]
# DOC_DIR becomes /usr/share/doc/chronik. SOURCE_DATE_EPOCH is the time of every file.
# With PACKAGE_DIR, which compat/download.sh fills, it writes the layer of the compatible image.
set -euo pipefail
export LC_ALL=C
umask 022

die() {
  echo "layer.sh: $*" >&2
  exit 1
}

[ $# -eq 3 ] || [ $# -eq 4 ] || die "usage: layer.sh BINARY DOC_DIR OUTPUT.tar [PACKAGE_DIR]"
binary=$1 docs=$2 output=$3 packages=${4:-}
command -v dpkg-query >/dev/null || die "the image's libraries come from Debian packages; build it on Debian or Ubuntu"
command -v readelf >/dev/null || die "readelf is missing; install the package binutils"

# A new volume inherits the owner and mode of the directory that it is mounted on. All but the first are for Compose
# files that were written for Kafka's images.
data_directories=(
  var/lib/chronik var/lib/kafka var/lib/kafka/data bitnami bitnami/kafka bitnami/kafka/data
  kafka kafka/kafka-logs tmp/kafka-logs tmp/kraft-broker-logs tmp/kraft-combined-logs
)

elf=$(readelf --file-header --program-headers --wide "$binary")
case $elf in
  *Machine:*X86-64*) architecture=amd64 triplet=x86_64-linux-gnu ;;
  *Machine:*AArch64*) architecture=arm64 triplet=aarch64-linux-gnu ;;
  *) die "$binary is neither for x86-64 nor for arm64" ;;
esac

work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
root=$work/root

# add SOURCE PATH [MODE]
add() {
  install -D -m "${3:-644}" "$1" "$root/$2"
}

is_installed() {
  [ "$(dpkg-query --show --showformat '${db:Status-Status}' "$1" 2>/dev/null)" = installed ]
}

# add_licences NAME COPYRIGHT_FILE   adds the file, and the licence texts that it cites.
add_licences() {
  local licence
  add "$2" "usr/share/doc/$1/copyright"
  for licence in /usr/share/common-licenses/*; do
    if grep -qF "$licence" "$2"; then add "$licence" "$licence"; fi
  done
}

# add_record NAME PACKAGE SOURCE ARCHITECTURE   adds the licence texts of the installed PACKAGE, and the record that
# vulnerability scanners read. A cross package is recorded as the package that it was converted from.
add_record() {
  local name=$1 package=$2 source=$3 version
  version=$(dpkg-query --show --showformat '${Version}' "$package")
  mkdir -p "$root/var/lib/dpkg/status.d"
  printf 'Package: %s\nStatus: install ok installed\nArchitecture: %s\nSource: %s\nVersion: %s\n' \
    "$name" "$4" "$source" "${version%cross*}" >"$root/var/lib/dpkg/status.d/$name"
  add_licences "$name" "/usr/share/doc/${package%:*}/copyright"
}

# add_library FILE_NAME PATH   prefers the architecture's own package, because cross packages get no security updates.
add_library() {
  local name=libc6 package source file
  [ "$1" != libgcc_s.so.1 ] || name=libgcc-s1
  package=$name:$architecture
  if is_installed "$package"; then
    source=$(dpkg-query --show --showformat '${source:Package}' "$package")
  else
    package=$name-$architecture-cross
    is_installed "$package" || die "$binary needs $1; install the package $name:$architecture or $package"
    source=$(dpkg-query --show --showformat '${source:Package}' "$package")
    if [ "$name" = libc6 ]; then source=glibc; else source=${source%-cross}; fi
  fi
  file=$(dpkg-query --listfiles "$package" | awk -F/ -v name="$1" '$NF == name && !found++')
  [ -n "$file" ] || die "$binary needs $1, which is not in the package $package"
  add "$file" "$2" 755
  add_record "$name" "$package" "$source" "$architecture"
}

# needed_libraries FILE   prints the file names of its libraries, without the loader's.
needed_libraries() {
  readelf --dynamic --wide "$1" | sed -n '/\[ld-linux/d; s/.*(NEEDED).*\[\(.*\)\]$/\1/p'
}

add "$binary" usr/bin/chronik 755
mkdir -p "$root/usr/share/doc"
cp -RL "$docs" "$root/usr/share/doc/chronik"
chmod -R u=rwX,go=rX "$root/usr/share/doc/chronik"

loader=$(sed -n 's/.*program interpreter: \(.*\)\]$/\1/p' <<<"$elf")
[ -z "$loader" ] || add_library "${loader##*/}" "$loader"
for library in $(needed_libraries "$binary"); do add_library "$library" "lib/$triplet/$library"; done

# Not this machine's bundle in /etc/ssl, which also has the authorities that its administrator added.
is_installed ca-certificates || die "the image needs CA certificates; install the package ca-certificates"
mkdir -p "$root/etc/ssl/certs"
awk 1 /usr/share/ca-certificates/mozilla/*.crt >"$root/etc/ssl/certs/ca-certificates.crt"
add_record ca-certificates ca-certificates ca-certificates all

# Scanners choose their advisories by these two files.
add /etc/os-release etc/os-release
add /etc/debian_version etc/debian_version
# Since version 2.34, libc itself contains these two sources.
printf '%s\n' 'passwd: files' 'group: files' 'hosts: files dns' >"$root/etc/nsswitch.conf"
printf '%s\n' 'root:x:0:0::/:/sbin/nologin' 'chronik:x:1000:1000::/var/lib/chronik:/sbin/nologin' >"$root/etc/passwd"
printf '%s\n' 'root:x:0:' 'chronik:x:1000:' >"$root/etc/group"
# Engines mount their own file over this one, but a bare runtime does not.
printf '%s\n' '127.0.0.1 localhost' '::1 localhost' >"$root/etc/hosts"
install -d -m 1777 "$root/tmp"
(cd "$root" && mkdir -p "${data_directories[@]}")
writable=("${data_directories[@]}")
# shellcheck source=deploy/image/compat/files.sh
[ -z "$packages" ] || source "$(dirname "$0")/compat/files.sh"

# `pack OPTION…` archives the paths on its standard input.
pack() {
  tar --directory "$root" --format ustar --numeric-owner --mtime "@${SOURCE_DATE_EPOCH:-0}" --no-recursion \
    --file "$output" "$@" --files-from -
}
find "$root" -mindepth 1 -printf '%P\n' | grep -vxFf <(printf '%s\n' "${writable[@]}") | sort | pack --create --owner 0 --group 0
# Group 0 may write too: OpenShift and `docker run --user UID` run an arbitrary user in that group.
printf '%s\n' "${writable[@]}" | pack --append --owner 1000 --group 0 --mode 775
