#!/bin/sh -e
# Starts qctl-arbitrate@ beside another program's runtime files, with a script in the place of qctl.
#
# Usage, on a host of its own: shares-locks.sh UNIT_FILE
cat >/usr/bin/qctl <<'END'
#!/bin/sh -e
cd /run/qctl
echo unit >>nexus+other
echo unit >>nexus+own
! cat secret 2>/dev/null
END
chmod 755 /usr/bin/qctl

# This host has neither the disk nor the capabilities.
sed -e '/^\(Requires\|After\)=dev-disk/d; /^AmbientCapabilities=/d; /^Restart=/d; s/^Type=notify/Type=oneshot/' \
  "$1" >/etc/systemd/system/qctl-arbitrate@.service
mount -t tmpfs -o mode=755 state /var/lib

start_beside_root() {
  (umask 077 && echo root >/run/qctl/nexus+other && echo root >/run/qctl/secret)
  systemctl start qctl-arbitrate@disk || journalctl --no-pager --unit=qctl-arbitrate@disk >&2
  stat --format='%n %F %U' /run/qctl /run/qctl/nexus+other /run/qctl/secret
  cat /run/qctl/nexus+other /run/qctl/nexus+own
  rm --recursive /run/qctl
}

mkdir /run/qctl
start_beside_root

# As the unit of 0.1.6 leaves it.
install -d -m 700 /run/private
install -d -o nobody /run/private/qctl
ln -s private/qctl /run/qctl
start_beside_root

systemctl start qctl-arbitrate@disk
cat /run/qctl/nexus+own
