#!/bin/sh -e
# One machine with a real systemd, a cluster of its own and a group, which is restarted, upgraded and shut down. What others look at
# afterwards is written into the folder.
#
# Usage, on a host of its own: shuts-down.sh FOLDER     The folder has the program and its units.
folder=$1

until_true() { until "$@" >/dev/null 2>&1; do sleep 0.1; done; }
process_of_the_group() { cat "$folder/process"; }

ln -sf "$folder/qctl" /usr/bin/qctl
cp "$folder"/*.service /etc/systemd/system/

# It takes longer to stop than a lease lasts.
cat >"$folder/command" <<END
#!/bin/sh
trap 'sleep 4; echo "the command has stopped" >>$folder/order; exit' TERM
echo \$\$ >$folder/process
echo "hello from the group"
while :; do sleep 0.05; done
END
chmod +x "$folder/command"

# The command needs it.
cat >/etc/systemd/system/server.service <<END
[Service]
ExecStart=sleep infinity
ExecStop=/bin/sh -c 'echo "the service stops" >>$folder/order'
END

# It stops last, and sees who is there still: systemd would wait for them, and then kill them.
cat >/etc/systemd/system/witness.service <<END
[Unit]
Before=qctl-groups.service
[Service]
Type=oneshot
RemainAfterExit=yes
ExecStop=/bin/sh -c 'pgrep --list-name "grp-monitor|cmd-keeper|^command$" >$folder/left; echo seen >>$folder/left'
END
systemctl daemon-reload
systemctl start witness

# Somebody starts the service before there is a cluster.
systemctl start qctl || true
systemctl is-active qctl >"$folder/without-cluster" || true

systemd-run --quiet --unit=disk --property=Before=qctl.service --property="StandardOutput=append:$folder/served" \
  qctl --json target serve --file "$folder/disk" --size 64MiB --listen 127.0.0.1:3260
until_true grep '"url"' "$folder/served"
url=$(sed -n 's/.*"url":"\([^"]*\)".*/\1/p' "$folder/served")
qctl cluster create alpha --address 127.0.0.1 --initiator iqn.2026-01.local.qctl:host --disk "$url"
qctl group create web --service server
qctl resource add web.command command "command=$folder/command" --needs web.service
until_true test -s "$folder/process"
before=$(process_of_the_group)

journalctl --sync
journalctl --unit=qctl-groups --output=cat --no-pager >"$folder/journal"

systemctl daemon-reexec
systemctl restart qctl
until_true qctl status
# A tool that restarts whatever uses an old library.
systemctl restart qctl-groups qctl-shutdown 2>"$folder/refused" || true
[ "$(process_of_the_group)" = "$before" ] && kill -0 "$before" && echo "the same process" >"$folder/restarted"

systemctl poweroff --no-block
sleep infinity
