#!/bin/sh -e
# One machine with a real systemd runs a group of an address and a unit, while all processes of qctl are stopped, and later killed.
#
# Usage, on a host of its own: loses-qctl.sh FOLDER     The folder has the program and its units, and gets the file `seen`.
folder=$1

until_true() {
  tries=600
  until "$@" >/dev/null 2>&1; do
    tries=$((tries - 1))
    [ "$tries" -gt 0 ] || { echo "waited in vain for: $*" >&2 && return 1; }
    sleep 0.1
  done
}
server() { systemctl show --value --property=MainPID server; }
has_address() { ip address show lan | grep -q 10.9.0.50/32; }
is_frozen() { grep -q 'frozen 1' /sys/fs/cgroup/system.slice/server.service/qctl-group/cgroup.events; }
is_silent() { ! has_address && is_frozen; }
serves() { has_address && [ "$(server)" != 0 ] && ! is_frozen; }
node_processes() {
  find /sys/fs/cgroup/system.slice/qctl*.service -name cgroup.procs -exec cat {} + | while read -r process; do
    [ "$(readlink "/proc/$process/exe")" != "$folder/qctl" ] || echo "$process"
  done
}
# A short-lived helper may have ended since the list was made.
signal() { for process in $processes; do kill -s "$1" "$process" || [ ! -e "/proc/$process" ]; done; }

ln -sf "$folder/qctl" /usr/bin/qctl
cp "$folder"/*.service /etc/systemd/system/
# Only the guard is left to act.
mkdir /etc/systemd/system/qctl.service.d
printf '[Service]\nRestart=no\nWatchdogSec=0\n' >/etc/systemd/system/qctl.service.d/test.conf
printf '[Service]\nExecStart=sleep infinity\n' >/etc/systemd/system/server.service
systemctl daemon-reload
ip link add lan type veth peer name wire
ip address add 10.9.0.1/24 dev lan
ip link set wire up
ip link set lan up

systemd-run --quiet --unit=disk --property="StandardOutput=append:$folder/served" \
  qctl --json target serve --file "$folder/disk" --size 64MiB --listen 127.0.0.1:3260
until_true grep '"url"' "$folder/served"
url=$(sed -n 's/.*"url":"\([^"]*\)".*/\1/p' "$folder/served")
qctl cluster create alpha --address 127.0.0.1 --initiator iqn.2026-01.local.qctl:host --disk "$url"
qctl group create web --address 10.9.0.50/24 --service server
first=$(server)

processes=$(node_processes)
signal STOP
until_true is_silent
echo "stopped: silent" >>"$folder/seen"
signal CONT
until_true serves
[ "$(server)" != "$first" ] || echo "continued: the same process serves" >>"$folder/seen"

processes=$(node_processes)
signal STOP
signal KILL
until_true is_silent
echo "killed: silent" >>"$folder/seen"
systemctl restart qctl
until_true serves
[ "$(server)" = "$first" ] || echo "started: another process serves" >>"$folder/seen"
