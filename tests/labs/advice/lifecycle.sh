# shellcheck shell=bash disable=SC2034,SC2154 # the files of advice-lab share their variables
# Situations in which machines are replaced, removed or restored, or the cluster is rebuilt.

lose_b() {
  cut_power b && reinstall b
  check "the status advises a replacement" soon advises 'invite --replaces b'
}
dead_node() {
  lose_b
  check "the replacement is invited" follow 'qctl cluster invite --replaces [a-z]+'
  tail -n 1 "$top/output" >"$work/token"
  # The refusal of an early join says to repeat it with the same token.
  check "it joins" soon joins_with_token
}
joins_with_token() { here=b follow 'qctl cluster join --name [a-z]+' <"$work/token"; }

eviction() {
  lose_b
  check "the status also names an eviction" grep -q 'qctl node evict b$' "$work/page"
  check "the eviction has a plan" soon plans_eviction
  check "b is evicted" qctl node evict b --yes
  check "a new b joins" type_in 'qctl cluster invite | ssh b qctl cluster join'
  check "the status reports job" soon advises 'an eviction has left'
  check "job gets its second node back" follow 'qctl group set job only=a,NODE' NODE b
}
plans_eviction() { ask 'qctl node evict b' && grep -q 'only=a,b of job becomes only=a' "$work/page"; }

has_no_secret() { ! grep -rqs --devices=skip hunter "$work/$1/run"; }
leaving() {
  here=b
  check "job moves to b" qctl group move job b
  check "with its secret" grep -rqx hunter "$work/b/run/secrets"
  check "b leaves" qctl node leave
  check "no secret remains in its /run" soon has_no_secret b
  check "its status says how to return" advises 'qctl cluster start'
  check "b returns" follow 'qctl cluster start'
}

cloned_node() {
  check "job moves to b" qctl group move job b
  process=$(<"$work/job.pid")
  mkdir "$work/clone" && cp -a "$work/b/etc" "$work/b/state" "$work/clone"
  here=clone
  check "the clone's start is refused with advice" ask 'qctl cluster start --address 192.0.2.4'
  check "a's status says to stop it" soon says a 'stop the service on the clone' status
  cut_power clone && reinstall clone
  check "job has kept its process on b" is_same_process
}

has_new_key() { [[ $(<"$work/$1/node.key") != "$old_key" ]]; }
leaked_keys() {
  old_key=$(<"$work/b/etc/node.key")
  check "b joins again" follow_manual security.md 'If a key has leaked' 1
  check "b has a new key" has_new_key b/etc
  [[ $quorum == witness ]] || return 0
  check "the cluster is healthy" soon is_healthy
  old_key=$(<"$work/pi/etc/witness/node.key")
  check "the witness joins again" follow_manual security.md 'If a key has leaked' 2
  check "it has a new key" has_new_key pi/etc/witness
}

recovers() {
  ask 'qctl cluster recover' || return 1
  if grep -q 'run the same command on b' "$work/page"; then here=b && ask 'qctl cluster recover'; fi
  grep -q 'rerun the command with --yes' "$work/page" && qctl cluster recover --yes
}
restore() {
  local machine
  for machine in "${machines[@]}"; do
    cut_power "$machine"
    tar --create --file "$work/$machine.tar" --exclude quorum-disk "$machine"
  done
  for machine in "${machines[@]}"; do
    reinstall "$machine" && tar --extract --file "$work/$machine.tar" && boot "$machine"
  done
  [[ $quorum == witness ]] || return 0
  check "the status advises a recovery" soon advises '^NEXT +qctl cluster recover'
  check "the cluster recovers" recovers
  here=a
}

has_file() { grep -rqx "$2" "$work/local-$1"; }
rebuild() {
  check "job moves to b" qctl group move job b
  check "with its files" soon has_file b first
  echo newest >"$work/local-b/state/added"
  check "b's files are stored" soon grep -qa newest "$work/b/state/followed/job.service"
  qctl config export >alpha.toml
  check "the destruction has a plan" ask 'qctl cluster destroy'
  cp "$work/page" "$work/plan"
  check "it says where the newest files are" grep -q 'local/state.*b has the newest' "$work/plan"
  check "the secret is saved" follow 'cp -aT .*'
  check "the cluster is destroyed" follow 'qctl cluster destroy alpha --yes'
  check "it is created again" create_cluster
  [[ $quorum == disk ]] || check "the witness joins again" type_in "$invite_witness"
  check "the export needs its secret" says a 'qctl secret set db' config apply alpha.toml --yes
  check "the secret is set again" follow 'tail -n .*'
  check "the export is applied" qctl config apply alpha.toml --yes
  check "job has its secret" soon grep -rqx hunter "$work/a/run/secrets"
  # The operator has not copied b's files, so they must be saved.
  check "a's files are stored" soon qctl config get groups/job/resources/service/files
  check "job moves to b" qctl group move job b
  check "b's newest file is saved" grep -qx newest "$work/local-b/state.before-cluster/added"
  rm -r saved-secrets
}

lost_witness() {
  [[ $quorum == witness ]] || return 0
  qctl config export >alpha.toml
  cut_power pi
  check "the status reports the witness" soon says a 'witness:pi +does not respond' status
  check "the cluster is destroyed" ask 'qctl cluster destroy alpha --yes'
  check "it is created again" create_cluster
  boot pi
  check "the old witness runs" soon says pi 'witness of alpha; ' witness status
  check "its join is refused with advice" ask "$invite_witness"
  here=pi
  check "it leaves the old cluster" follow 'qctl witness leave --yes'
  here=a
  check "and joins the new one" type_in "$invite_witness"
  check "the secret is set again" type_in 'echo hunter | qctl secret set db'
  check "the export is applied" qctl config apply alpha.toml --yes
}
