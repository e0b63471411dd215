# shellcheck shell=bash disable=SC2034,SC2154 # the files of advice-lab share their variables
# Situations in which the cluster keeps its machines.

runs_on() { says "$1" "job +is online on $1" group list; }
never_says() { says "$1" . "${@:3}" >"$work/page" && ! grep -E "$2" "$work/page"; }

# Leaves a as the owner, with the job.
restart_b() {
  cut_power b
  check "a owns the quorum disk" soon says a 'a +online .*owner' status
  check "job runs on a" soon runs_on a
  check "b is started" on b cluster start
  check "the cluster is healthy" soon is_healthy
}

is_same_process() { [[ $(<"$work/job.pid") == "$process" ]]; }
crash_in_hold() {
  process=$(<"$work/job.pid")
  kill -KILL "$process" && sleep 5 && is_same_process && says a 'on hold' status
}
is_restarted() { ! is_same_process && is_healthy; }
skew_b() { # seconds
  cc -shared -fPIC "-DOFFSET_S=$1" -o "$work/clock$1.so" "$parts/wrong_clock.c"
  launch_through b env "LD_PRELOAD=$work/clock$1.so"
  restart_b
  check "b's clock is off by $1 s" says a 'the clock on b is 7[0-9]{3} s' cluster check
}
wrong_clock() {
  here=b
  skew_b -7200
  check "b holds the cluster for an hour" qctl cluster hold --for 1h
  check "a crashed job stays down" crash_in_hold
  check "the status says how to end the hold" advises 'cluster unhold'
  check "the hold is ended" follow 'qctl cluster unhold'
  check "job is restarted" soon is_restarted
  skew_b 7200
  check "b holds the cluster for 20 s" qctl cluster hold --for 20s
  check "a crashed job stays down" crash_in_hold
  check "job is restarted when the hold has run out" soon is_restarted
  launch_through b
  restart_b
}

mistyped_check() {
  local url=http://localhost:8080
  check "job stops" qctl group stop job
  check "it gets a mistyped check" qctl resource set job.service "check=$url/helth"
  # The cluster learns a start time above 10 s.
  check "its start times out with advice" ask 'qctl group start job --wait 15s'
  check "the advice leads to the cause" shows_cause
  check "the check is corrected" qctl resource set job.service "check=$url/health"
  check "the cluster is healthy" soon is_healthy
  check "no start time was learnt" never_says a 'has taken up to' group show job
  touch "$work/slow"
  check "job really starts slowly" qctl group move job b
  rm "$work/slow"
  check "that time is shown" soon shows_start_time
  check "it is reset" follow 'qctl group set job longest_start='
  check "and is gone" never_says a 'has taken up to' group show job
}
shows_cause() { [[ $(follow 'qctl status') == *'HTTP status 404'* ]]; }
shows_start_time() { ask 'qctl group show job' && grep -q 'has taken up to' "$work/page"; }

under_nohup() {
  local setting
  launch_through b nohup
  restart_b
  launch_through b
  check "job moves to b" qctl group move job b
  check "a reload is refused with advice" ask 'qctl group reload job'
  setting=$(grep -oE 'reload_signal=[A-Z]+' "$work/page")
  check "job gets its signal" qctl resource set job.service "$setting"
  check "the reload succeeds" qctl group reload job
  check "job has reloaded" soon grep -qx b "$work/reloads"
}

stalled_node() {
  check "job moves to b" qctl group move job b
  freeze b
  check "job fails over to a" soon runs_on a
  check "the status asks to power b off" soon says a 'power off that node' status
  thaw b
  check "b rejoins" soon is_healthy
  check "the status stops asking" soon never_says a 'power off' status
  check "the history names the stall" soon says a 'b was lost .it had stalled' history job
}
