# shellcheck shell=bash disable=SC2154
# The files that the compatible image adds. layer.sh sources this, and provides the functions and variables.

applets=(
  awk base64 basename cat chmod chown cp cut date df dirname du echo egrep env expr false find grep gunzip gzip head
  hostname id kill ln ls mkdir mktemp mv netstat nslookup pidof printf ps readlink rm sed seq sleep sort stat tail tar
  tee test timeout touch tr true uname uniq wc wget which whoami xargs
)
# The binary acts as these scripts; see crates/admin/src/kafka_tools.rs.
kafka_tools=(
  kafka-topics kafka-broker-api-versions kafka-cluster kafka-metadata-quorum kafka-console-producer kafka-console-consumer
)
startup=/usr/libexec/chronik/startup.sh
unpacked=$work/unpacked

# link TARGET PATH...
link() {
  local path
  for path in "${@:2}"; do
    mkdir -p "$(dirname "$root/$path")"
    ln -s "$1" "$root/$path"
  done
}

# link_script TARGET NAME   links a script where the images of Confluent, Apache and Bitnami have it.
link_script() {
  link "$1" "usr/bin/$2" {usr,opt/kafka,opt/bitnami/kafka}/bin/"$2.sh"
}

# add_unpacked SOURCE PATH   adds a program or a library of the packages, and the libraries that it needs.
add_unpacked() {
  local file=$unpacked/$1 library
  [ -e "$file" ] || file=$unpacked/usr/$1
  add "$file" "$2" 755
  for library in $(needed_libraries "$file"); do
    if [ -e "$unpacked/lib/$triplet/$library" ] || [ -e "$unpacked/usr/lib/$triplet/$library" ]; then
      add_unpacked "lib/$triplet/$library" "lib/$triplet/$library"
    else
      add_library "$library" "lib/$triplet/$library"
    fi
  done
}

for package in "$packages"/*.deb; do
  dpkg-deb --extract "$package" "$unpacked"
  name=$(dpkg-deb --field "$package" Package)
  # Source names the exact source package, which a distributor must provide.
  dpkg-deb --show --showformat 'Package: ${Package}\nStatus: install ok installed\nArchitecture: ${Architecture}
Source: ${source:Package} (${source:Version})\nVersion: ${Version}\n' "$package" >"$root/var/lib/dpkg/status.d/$name"
  add_licences "$name" "$unpacked/usr/share/doc/$name/copyright"
done
add_unpacked bin/bash usr/bin/bash
add_unpacked bin/busybox usr/bin/busybox
add_unpacked bin/nc.openbsd usr/bin/nc
add_unpacked "lib/$triplet/libgssapi_krb5.so.2" "lib/$triplet/libgssapi_krb5.so.2"
# For Kerberos' replay cache.
link ../tmp var/tmp
link usr/bin bin
# As in Confluent's image. Health checks use Bash's /dev/tcp.
link bash usr/bin/sh
link busybox "${applets[@]/#/usr/bin/}"

link chronik usr/bin/cub
for name in "${kafka_tools[@]}"; do link_script /usr/bin/chronik "$name"; done
add "$(dirname "${BASH_SOURCE[0]}")/startup.sh" "$startup" 755
for name in kafka-server-start kafka-storage zookeeper-server-start; do link_script "$startup" "$name"; done
# Copies, because users mount their own files here, and a mount on a link would replace its target.
for path in etc/confluent/docker/{run,launch} {.,opt/bitnami/scripts/kafka}/{entrypoint,run}.sh usr/bin/start-kafka.sh; do
  add "$root$startup" "$path" 755
done
link ../confluent/docker etc/kafka/docker

# Testcontainers edits these scripts, writes into the working directory, and copies its own script to /usr/sbin.
hooks=(etc/confluent/docker/{bash-config,configure,ensure})
for path in "${hooks[@]}"; do echo '#!/bin/bash' >"$root/$path"; done
mkdir -p "$root"/{home/appuser,usr/sbin,opt/kafka/config}
writable+=(home/appuser etc/confluent/docker "${hooks[@]}")
