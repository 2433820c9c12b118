#!/usr/bin/env bash
# boot.sh DIRECTORY CGROUP ARTIFACTS COMMAND...   runs COMMAND as PID 1 of a throwaway system.
#
# The system has its own mounts, processes, network, host name and cgroup. It sees this machine's /usr, /etc and dpkg
# database through overlays whose changes stay in memory, ARTIFACTS as /artifacts, and nothing else of the machine.
set -euo pipefail

if [ $$ -ne 1 ]; then
  echo $$ >"$2/cgroup.procs"
  exec setpriv --pdeathsig KILL unshare --mount --pid --net --uts --ipc --cgroup --fork --kill-child "$0" "$@"
fi
directory=$1 artifacts=$3
shift 3

mount -t tmpfs -o mode=755 tmpfs "$directory"
mkdir "$directory/root"
mount -t tmpfs -o mode=755 tmpfs "$directory/root"
cd "$directory/root"
for tree in usr etc var/lib/dpkg; do
  layer=$directory/${tree##*/}
  mkdir -p "$tree" "$layer/upper" "$layer/work"
  mount -t overlay -o "lowerdir=/$tree,upperdir=$layer/upper,workdir=$layer/work" overlay "$tree"
done
for link in /bin /sbin /lib /lib64; do
  if [ -L "$link" ]; then cp -P "$link" .; fi
done
mkdir -p artifacts dev home machine proc root run srv sys var/log
mkdir -m 1777 tmp var/tmp
mount --bind -o ro "$artifacts" artifacts
mount -t tmpfs -o mode=755 tmpfs run
mount -t tmpfs -o mode=755 tmpfs dev
cp -a /dev/{null,zero,full,random,urandom,tty} dev/
ln -s /proc/self/fd dev/fd
mkdir dev/pts dev/shm
mount -t devpts -o newinstance,ptmxmode=666 devpts dev/pts
ln -s pts/ptmx dev/ptmx
# Kernel settings are shared with the machine, so they are read-only.
mount -t proc proc proc
mount --bind -o ro proc/sys proc/sys
mount -t sysfs -o ro sysfs sys
mount -t cgroup2 cgroup2 sys/fs/cgroup
ip link set lo up

pivot_root . machine
cd /
umount --lazy /machine
mount --make-rshared /

# Nothing that the machine has enabled starts here, and its container settings for dpkg do not apply.
rm -rf /etc/systemd/system/* /usr/lib/systemd/system/*.wants /{etc,usr/lib}/systemd/system-generators \
  /etc/fstab /etc/resolv.conf /etc/dpkg/dpkg.cfg.d/* /usr/sbin/policy-rc.d
printf '[Unit]\nWants=systemd-journald.service basic.target\n' >/etc/systemd/system/throwaway.target
echo '127.0.0.1 localhost' >/etc/hosts
# Without an id, systemd would treat this as a first boot, and enable every service.
systemd-id128 new >/etc/machine-id
ln -s /run /var/run

exec env -i container=throwaway PATH=/usr/sbin:/usr/bin \
  setpriv --bounding-set -sys_boot,-sys_time,-sys_module,-sys_rawio,-syslog,-audit_control,-audit_read "$@"
