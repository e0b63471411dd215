"""A cluster of Debian's Pacemaker and Corosync, with the settings of `pcs cluster setup`."""

import os
import time
from html import escape
from shlex import join

from matrix.cgroup import cgroup_of_lab
from matrix.checks import find, until
from matrix.cluster import Cluster
from matrix.lab import WORK, lab
from matrix.machine import Machine
from matrix.namespace import Namespace
from matrix.workload import Workload

PACKAGES = "pacemaker", "pacemaker-cli-utils", "pacemaker-resource-agents", "corosync"
NETWORKS = "lan", "back"
# Every node sees the files below this folder at the same paths below /usr.
ADDED = WORK / "pacemaker"
AGENTS = "lib/ocf/resource.d"

AGENT = """#!/bin/sh
alive() { read -r pid 2>/dev/null </run/workload.pid && grep -qs perl "/proc/$pid/cmdline"; }
case $1 in
  start)
    alive && exit
    eval "set -- $OCF_RESKEY_command"
    QCTL_NODE=$(uname -n) setsid "$@" >/dev/null 2>&1 </dev/null &
    echo $! >/run/workload.pid ;;
  stop) alive && kill "$pid"; while alive; do sleep 0.01; done ;;
  monitor) alive || exit 7 ;;
  meta-data) echo '<resource-agent name="workload"><version>1.1</version><parameters/><actions>
    <action name="start" timeout="20s"/><action name="stop" timeout="20s"/>
    <action name="monitor" timeout="20s" interval="10s"/></actions></resource-agent>' ;;
  *) exit 3 ;;
esac
"""

# A switch that cuts the power at once. A machine that is off has no cgroup.
FENCE_AGENT = """#!/bin/bash
action=$2
[[ $action ]] || while IFS='=' read -r name value; do
  case $name in action) action=$value ;; port) machine=CGROUPS/$value ;; esac
done
case $action in
  off | reboot)
    [[ ! -d $machine ]] || echo 1 >"$machine/cgroup.kill"
    while grep -qsx 'populated 1' "$machine/cgroup.events"; do sleep 0.01; done ;;
  metadata) echo '<resource-agent name="fence_lab"><parameters>
    <parameter name="action"><content type="string"/></parameter>
    <parameter name="port"><content type="string"/></parameter></parameters><actions>
    <action name="off"/><action name="reboot"/><action name="status"/><action name="monitor"/>
    </actions></resource-agent>' ;;
esac
"""


def pairs(tag: str, owner: str, values: dict[str, str]) -> str:
    rows = (f'<nvpair id="{owner}-{key}" name="{key}" value="{values[key]}"/>' for key in values)
    return f'<{tag} id="{owner}-{tag}">{"".join(rows)}</{tag}>'


def primitive(name: str, agent: str, monitor_s: int, meta: str = "", **parameters: str) -> str:
    """The agent is stonith:TYPE or ocf:PROVIDER:TYPE. A start may take a minute."""
    kind, *provider, program = agent.split(":")
    provided = "".join(f'provider="{one}"' for one in provider)
    return f"""<primitive id="{name}" class="{kind}" {provided} type="{program}">
        {pairs("instance_attributes", name, parameters)}{meta}<operations>
        <op id="{name}-start" name="start" interval="0" timeout="60s"/>
        <op id="{name}-monitor" name="monitor" interval="{monitor_s}s" timeout="20s"/>
        </operations></primitive>"""


class Node(Namespace):
    def __init__(self, name: str, number: int) -> None:
        super().__init__(name, number, NETWORKS)
        self.use_usual_paths()
        del self.environment["QCTL_INITIATOR"]
        self.environment |= {"PCMK_logfile": "/var/log/pacemaker.log", "PCMK_logfacility": "none"}
        self.on_boot += f"""
            mkdir -p {self.files}/etc {self.files}/log /run/crm /run/pacemaker /run/lock
            mount --bind {self.files}/etc /etc/corosync; mount --bind {self.files}/log /var/log
            mkdir -p /run/resource-agents /var/lib/corosync /var/lib/qctl /var/lib/pacemaker
            cd /var/lib/pacemaker; mkdir -p blackbox cib cores pengine
            chown -R hacluster:haclient . /run/crm /run/pacemaker /var/log
            mount -t tmpfs tmpfs /dev/shm
            for path in sbin {AGENTS}; do
                mount -t overlay -o lowerdir={ADDED}/$path:/usr/$path overlay /usr/$path
            done
        """

    def start_service(self) -> None:
        self.spawn("""corosync -f &
            until corosync-cmapctl -g runtime.config.totem.token >/dev/null 2>&1; do
                sleep 0.01
            done
            exec pacemakerd""")

    def logs(self) -> str:
        notable = r"grep -E '\s(notice|warning|error|crit): ' /var/log/pacemaker.log"
        return self.attempt(f"{notable} | tail -n 200; crm_mon --one-shot --inactive").stdout


class Pacemaker(Cluster[Node]):
    """Its owner is the designated controller. The nodes have qctl's two agents."""

    def __init__(self, count: int = 3) -> None:
        nodes = [Node(f"node{one}", 10 + one) for one in range(1, count + 1)]
        super().__init__(nodes, NETWORKS)
        self.names = " ".join(node.name for node in nodes)
        for folder in "sbin", f"{AGENTS}/qctl", f"{AGENTS}/lab":
            (ADDED / folder).mkdir(parents=True)
        # A machine sees only its own cgroup.
        cgroups = f"/proc/{os.getpid()}/root{cgroup_of_lab(os.getpid())}"
        for path, script in ("sbin/fence_lab", FENCE_AGENT), (f"{AGENTS}/lab/workload", AGENT):
            (ADDED / path).write_text(script.replace("CGROUPS", cgroups))
            (ADDED / path).chmod(0o755)
        for link in "sbin/fence_qctl", f"{AGENTS}/qctl/QuorumDisk":
            (ADDED / link).symlink_to(lab.program)

    def form(self, options: str = "") -> None:
        """The options are further lines of Corosync's section `totem`."""
        lines = ["totem {", "version: 2", "cluster_name: lab", "transport: knet", options]
        lines += ["crypto_cipher: aes256", "crypto_hash: sha256", "}"]
        lines += ["quorum {", "provider: corosync_votequorum"]
        lines += [f"two_node: {len(self.nodes) == 2:d}", "}"]
        lines += ["logging {", "to_syslog: no", "}", "nodelist {"]
        for node in self.nodes:
            links = (f"ring{at}_addr: {node.address_on(one)}" for at, one in enumerate(NETWORKS))
            lines += ["node {", f"name: {node.name}", f"nodeid: {node.number}", *links, "}"]
        key = os.urandom(128).hex()
        for node in self.nodes:
            node.boot()
            node.write("/etc/corosync/corosync.conf", "\n".join([*lines, "}\n"]))
            node.sh("umask 377; cat >/etc/corosync/authkey", key)
            node.start_service()
        self.until_healthy()

    def sh(self, script: str, stdin: str = "") -> str:
        return self.running()[0].sh(f"timeout 60 {script}", stdin)

    def configure(self, resources: str) -> None:
        fencing = pairs("cluster_property_set", "options", {"stonith-enabled": "true"})
        defaults = pairs("meta_attributes", "defaults", {"resource-stickiness": "1"})
        configuration = f"""<configuration><crm_config>{fencing}</crm_config><nodes/>
            <resources>{resources}</resources><constraints/>
            <rsc_defaults>{defaults}</rsc_defaults></configuration>"""
        self.sh("cibadmin --replace --scope configuration --xml-pipe", configuration)

    def add_workload(self, name: str, options: str = "", pause_s: float = 0.1) -> Workload:
        """Replaces the configuration by this workload and a fence device that confirms at once."""
        workload = Workload(WORK / name, pause_s)
        command = escape(join(workload.command()))
        power = primitive("power", "stonith:fence_lab", 60, pcmk_host_list=self.names)
        self.configure(power + primitive(name, "ocf:lab:workload", 10, command=command))
        until(f"{name} to run", workload.ticks)
        self.workloads.append(workload)
        return workload

    def until_healthy(self) -> None:
        def are_online() -> bool:
            pattern = rf"(?s)partition with quorum.*Online: \[ {self.names} \]"
            return all(find(pattern, node.sh("crm_mon --one-shot")) for node in self.nodes)

        until("all nodes to be online", are_online)
        self.sh("crm_resource --wait")

    def owner(self) -> Node:
        return self.named(find(r"node\d$", self.sh("crmadmin --dc_lookup --quiet"))[0])

    def node_of(self, group: str) -> Node:
        def locate() -> Node | None:
            found = find(r"running on: (\w+)", self.sh(f"crm_resource --locate --resource {group}"))
            return next((node for node in self.running() if node.name == found[1]), None)

        return until(f"{group} to run", locate, 60)

    def clear(self, node: Machine) -> None:
        pass

    def move(self, workload: Workload, node: Machine) -> None:
        if workload.last().node != node.name:
            node.sh(f"crm_resource --move --resource {workload.name} --node {node.name}")
            # Polling at once would compete with the start for the processors.
            time.sleep(1)
            until(f"{workload.name} to move", lambda: workload.last().node == node.name)
            # The move's constraint would bind the workload to this node for ever.
            node.sh(f"crm_resource --clear --resource {workload.name}")
