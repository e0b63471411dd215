# shellcheck shell=bash disable=SC2154 # advice-lab sets the variables
# The machines of advice-lab, and what can happen to them.

spawn() { # machine, command...
  (echo "$BASHPID" >"$cgroups/$1/cgroup.procs" && exec "${@:2}") >>"$work/$1.log" 2>&1 </dev/null &
  disown
}

# Each machine has its own address, host name and directory `local`, so no command needs an option.
plug_in() { # machine, last byte of its address
  local holder
  mkdir -p "$work/local" "$work/local-$1"
  spawn rack unshare --net --uts sh -c "hostname $1 && echo \$\$ >$work/$1.pid && exec sleep 3600"
  soon test -s "$work/$1.pid"
  holder=$(<"$work/$1.pid")
  ip link add "port-$1" type veth peer name eth0 netns "$holder"
  ip link set "port-$1" master lan up
  nsenter --target "$holder" --net sh -ec \
    "ip link set lo up; ip address add 192.0.2.$2/24 dev eth0; ip link set eth0 up"
  program[$1]=$work/qctl-of-$1
  printf '#!/bin/sh\nmount --bind %s %s && exec nsenter --target %s --net --uts %s "$@"\n' \
    "$work/local-$1" "$work/local" "$holder" "\$(cat $work/$1.launcher) $qctl" >"${program[$1]}"
  launch_through "$1"
  chmod +x "${program[$1]}"
}
# Runs each later qctl on the machine through a command, such as nohup.
launch_through() { echo "${*:2}" >"$work/$1.launcher"; } # machine, command...
boot() { # machine
  local words=(serve)
  [[ $1 != pi ]] || words=(witness serve)
  on "$1" "${words[@]}" >>"$work/$1.log" 2>&1 </dev/null &
  disown
}
cut_power() { # machine
  power_off "$1" && rm -rf "${work:?}/$1/run"
  nsenter --target "$(<"$work/$1.pid")" --net ip -4 address flush dev eth0 to "$service_address"
}
freeze() { echo 1 >"$cgroups/$1/cgroup.freeze"; }
thaw() { echo 0 >"$cgroups/$1/cgroup.freeze"; }
reinstall() { rm -rf "${work:?}/$1"; }
