"""The rows of a cluster's stopped groups, of which every third needs an earlier one.

Pacemaker's tools work on a file here, without a cluster, which favours them.
"""

import http.client
import json
import os
import socket
from contextlib import ExitStack
from functools import partial
from pathlib import Path
from random import Random

from matrix.checks import expect
from matrix.single_node import Node, single_node
from timing import Bench, command, timed


class Api(http.client.HTTPConnection):
    """A connection to the node's socket."""

    def __init__(self, node: Node) -> None:
        super().__init__("qctl")
        self.sock = socket.socket(socket.AF_UNIX)
        self.sock.connect(str(node.directory / "run/qctl.sock"))

    def call(self, path: str, body: object = None) -> None:
        data = json.dumps(body).encode() if body else None
        self.request("POST" if body else "GET", f"/v1{path}", data)
        response = self.getresponse()
        reply = response.read()
        expect(response.status == 200, f"qctl has replied {reply[:500]!r}")


def start_node(bench: Bench, stack: ExitStack) -> Node:
    node = stack.enter_context(single_node(Path(bench.qctl)))
    os.environ["QCTL_HOST_FILES"] = str(node.directory)
    return node


def write_configuration(file: Path, needs: list[int | None], dice: Random) -> None:
    """Each call changes every group."""
    lines = ["[nodes.a]"]
    for number, need in enumerate(needs):
        lines += [f"[groups.g{number}]", "wanted = false", f"description = '{dice.random()}'"]
        lines += [] if need is None else [f"needs = ['g{need}']"]
        lines += [f"[groups.g{number}.resources.main]", "kind = 'command'"]
        lines += ["parameters.command = '/bin/sleep infinity'"]
    file.write_text("\n".join(lines))


def cib(needs: list[int | None]) -> str:
    resources = "".join(
        f"<primitive id='g{number}' class='ocf' provider='heartbeat' type='Dummy'/>"
        for number in range(len(needs))
    )
    constraints = "".join(
        f"<rsc_order id='o{number}' first='g{need}' then='g{number}'/>"
        for number, need in enumerate(needs)
        if need is not None
    )
    return f"""<cib validate-with='pacemaker-3.0' epoch='1' num_updates='0' admin_epoch='0'
      have-quorum='1'><configuration><crm_config><cluster_property_set id='o'>
      <nvpair id='s' name='stonith-enabled' value='false'/></cluster_property_set></crm_config>
      <nodes><node id='1' uname='a'/></nodes><resources>{resources}</resources>
      <constraints>{constraints}</constraints></configuration><status>
      <node_state id='1' uname='a' in_ccm='true' crmd='online' join='member' expected='member'/>
      </status></cib>"""


def groups(bench: Bench, work: Path, dice: Random, stack: ExitStack) -> None:
    node, toml, xml = start_node(bench, stack), work / "groups.toml", work / "cib.xml"
    os.environ["CIB_file"] = str(work / "stored.xml")
    needs: list[int | None] = []
    for count in 10, 200, 2_000:
        needs += [dice.randrange(one) if one % 3 == 1 else None for one in range(len(needs), count)]
        xml.write_text(cib(needs))
        store = partial(Path(os.environ["CIB_file"]).write_text, cib(needs))
        change = partial(write_configuration, toml, needs, dice)
        change()
        node.qctl("config", "apply", "--yes", str(toml))
        peers = {
            "cibadmin --replace": f"--xml-file={xml}",
            "cibadmin --query": "",
            "cibadmin --modify": "--xml-text=<primitive\tid='g0'\tdescription='new'/>",
            "crm_verify": f"--xml-file={xml}",
            "crm_simulate": "--live-check --run",
            "crm_mon": "--one-shot --inactive",
            "crm_resource --why": "--resource=g1",
        }
        theirs = {
            name: command(*f"{name} {options}".strip().split(" "), before=store)
            for name, options in peers.items()
        }
        for verb, arguments, peer in [
            ("config apply", [str(toml), "--yes"], "cibadmin --replace"),
            ("config export", [], "cibadmin --query"),
            ("config simulate", [str(toml)], "crm_simulate"),
            ("pacemaker import", [str(xml)], "crm_verify"),
            ("group set", ["g0", "description=new"], "cibadmin --modify"),
            ("group list", [], "crm_mon"),
            ("status", [], "crm_mon"),
            ("status --json", [], "crm_mon"),
            ("why", ["g1"], "crm_resource --why"),
            ("plan node-fails", ["a"], "crm_simulate"),
            ("cluster check", [], "crm_verify"),
            ("history", [], "crm_mon"),
            ("events", [], "crm_mon"),
        ]:
            ours = command(bench.qctl, *verb.split(), *arguments, before=change, codes=(0, 36))
            bench.row(verb, count, ours, peer, theirs[peer])
        api = Api(node)
        for path, body, peer in [
            ("/status", None, "crm_mon"),
            ("/metrics", None, "crm_mon"),
            ("/config/export", None, "cibadmin --query"),
            ("/config/plan", {"file": toml.read_text()}, "crm_simulate"),
        ]:
            ours = timed(partial(api.call, path, body), node.service())
            bench.row(f"HTTP: {path}", count, ours, peer, theirs[peer])
        api.close()
