#!/usr/bin/env bash
# Runs a command on a host of its own: a real systemd is process 1 there, over this machine's files. What it writes is lost at its
# end, but for one folder that it shares with this machine.
#
# Usage: host.sh FOLDER COMMAND...     The exit status is the command's.
# HOST_SYSTEM=FOLDER makes it a host of another system, whose root is there, such as one that `tests/labs/debian13` has made.
# HOST_KEEPS_NETWORK=1 leaves it in the caller's network namespace, which the labs have made for it.
# Needs root, cgroup2 (Linux 5.14), overlayfs and systemd.
set -euo pipefail

script=$(readlink --canonicalize "$0")
# Seconds that a command has on the host. A host that hangs must not hold up whoever waits for a test.
longest=${HOST_SECONDS:-300}
cgroup2=$(findmnt --noheadings --first-only --types cgroup2 --output TARGET)

# Process 1 of the new namespaces: makes its file systems, which nobody else sees, and becomes systemd.
become_the_host() { # folder
  local memory=/mnt root=/mnt/root node place
  mount -t tmpfs -o mode=755 host "$memory"
  mkdir "$memory/changes" "$memory/work" "$root"
  mount -t overlay -o "lowerdir=${HOST_SYSTEM:-/},upperdir=$memory/changes,workdir=$memory/work" host "$root"
  mount -t proc proc "$root/proc"
  mount -t sysfs -o ro sysfs "$root/sys"
  mount -t cgroup2 cgroup2 "$root/sys/fs/cgroup"
  for place in dev run tmp; do mount -t tmpfs -o mode=755 host "$root/$place"; done
  chmod 1777 "$root/tmp"

  for node in null zero full random urandom tty; do cp --archive "/dev/$node" "$root/dev/"; done
  ln --symbolic /proc/self/fd "$root/dev/fd"
  mkdir "$root/dev/shm" "$root/dev/pts"
  mount -t devpts -o newinstance,ptmxmode=666 devpts "$root/dev/pts"
  ln --symbolic pts/ptmx "$root/dev/ptmx"

  mkdir --parents "$root/$1"
  mount --rbind "$1" "$root/$1"

  # The settings of the kernel are this machine's: they can be read.
  mount --bind "$root/proc/sys" "$root/proc/sys"
  mount -o remount,bind,ro "$root/proc/sys"
  if [[ -e $root/proc/sysrq-trigger ]]; then mount --bind /dev/null "$root/proc/sysrq-trigger"; fi

  # No service of this machine starts there.
  rm --recursive --force "$root"/etc/systemd/system/*.wants "$root/etc/machine-id"
  tr --delete - </proc/sys/kernel/random/uuid >"$root/etc/machine-id"
  ip link set lo up
  cd "$root"
  pivot_root . .
  umount --lazy .
  exec env --ignore-environment container=namespaces PATH=/usr/sbin:/usr/bin:/sbin:/bin \
    setpriv --bounding-set=-sys_time,-sys_module,-sys_rawio,-syslog /lib/systemd/systemd --unit=multi-user.target
}

if [[ $1 == --inside && $$ == 1 ]]; then become_the_host "$2"; fi

folder=$1
shift
own=$cgroup2/systemd-host-$$
mkdir "$own"
boot=$(mktemp)

end_the_host() {
  echo 1 >"$own/cgroup.kill"
  wait "$unshared" 2>/dev/null || true
  until find "$own" -depth -type d -exec rmdir {} + 2>/dev/null; do sleep 0.02; done
  rm "$boot"
}
trap end_the_host EXIT

(
  echo "$BASHPID" >"$own/cgroup.procs"
  [[ ${HOST_KEEPS_NETWORK:-} ]] || network=--net
  exec unshare --mount --uts --ipc --pid ${network:-} --cgroup --fork --kill-child "$script" --inside "$folder"
) >"$boot" 2>&1 </dev/null &
unshared=$!

on_the_host() { timeout --kill-after=1 "$longest" nsenter --target "$first" --all "$@"; }

until first=$(pgrep --parent "$unshared") && [[ $(<"/proc/$first/comm") == systemd ]] &&
  [[ $(on_the_host systemctl is-system-running --wait 2>&1) =~ ^(running|degraded)$ ]]; do
  if ! kill -0 "$unshared" 2>/dev/null; then
    cat "$boot" >&2
    exit 125
  fi
  sleep 0.02
done

# A shutdown stops all processes of the host before it ends them. An nsenter that waits for a child there stops with it, and nobody
# continues it: so a shell does that, which is not of the host.
status=0
on_the_host --no-fork sh -c 'echo 0 >/sys/fs/cgroup/init.scope/cgroup.procs && "$@"; exit $?' sh "$@" || status=$?
exit "$status"
