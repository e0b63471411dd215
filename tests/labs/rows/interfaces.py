"""qctl's interfaces, with the tools of its users: a generated client, Prometheus and rpm."""

import json
import re
import shutil
import sys
from functools import partial
from pathlib import Path
from subprocess import PIPE
from urllib.parse import urlencode
from urllib.request import ProxyHandler, build_opener

from matrix.cgroup import Cgroup
from matrix.checks import ROOT, Failed, expect, find, run, until
from matrix.cluster import Cluster, build
from matrix.lab import WORK, lab
from matrix.manual import blocks
from matrix.rows import setup

PARTS, SHIPPED = ROOT / "tests/labs/interfaces", ROOT / "cli/dist/monitoring"
TOOLS = ROOT / "target/interfaces"
GET = f"""curl --disable --silent --show-error --fail --noproxy '*' --cacert {WORK}/qctl.crt \
    --header "Authorization: Bearer $(cat {WORK}/qctl.token)" https://127.0.0.1:3345"""
SERVING = "--storage.tsdb.path series --web.listen-address 127.0.0.1:9090"
PAGE = blocks((ROOT / "docs/reference/metrics.md").read_text())
(SCRAPING,) = (block.text for block in PAGE if block.text.startswith("rule_files"))


def install_generator() -> None:
    pins, installed = PARTS / "requirements.txt", TOOLS / "pins"
    if not installed.exists() or installed.read_text() != pins.read_text():
        run(sys.executable, "-m", "venv", "--clear", TOOLS)
        run(TOOLS / "bin/pip", "install", "--quiet", "--no-compile", "--requirement", pins)
        shutil.copy(pins, installed)


@setup(packages=["curl", "prometheus", "python3-venv"], prepare=install_generator)
def interfaces() -> Cluster[Cgroup]:
    cluster = build(Cgroup, "witness")
    first, *others = cluster.members()
    cluster.enter(first, "cluster create alpha")
    # A lone node already calls its disk by the name that it will keep.
    find('"name":"node:a"', json.dumps(first.api.request("/metrics"), separators=(",", ":")))
    first.says("status", "^DISK +node:a ")
    for machine in others:
        cluster.admit(machine)
    cluster.qctl("group create web --prefer a -- sleep infinity")
    cluster.qctl("access open")
    cluster.qctl(f"access grant prometheus --may look >{WORK}/qctl.token")
    cluster.qctl(f"access grant script --may administer >{WORK}/script.token")
    cluster.nodes[1].until_says("access list", "valid until")
    certificates = ((node.files / "etc/https.crt").read_text() for node in cluster.nodes)
    (WORK / "qctl.crt").write_text("".join(certificates))
    cluster.until_healthy()
    return cluster


@interfaces.row()
def generated_client(cluster: Cluster[Cgroup]) -> None:
    """A Python client that is generated from the OpenAPI document reads, changes and decodes."""
    said = cluster.nodes[0].sh(f"""cd {WORK}; {GET}/v1/openapi.json >openapi.json
        echo 'post_hooks: []' >generator.yml
        {TOOLS}/bin/openapi-python-client generate --meta none --path openapi.json \
            --config generator.yml --output-path qctl_client 2>&1""")
    # The generator does not know JSON Lines, so it warns about each of the two streams.
    streams = [f"WARNING parsing GET /v1/{path}" for path in ("config/watch", "events")]
    expect(sorted(re.findall(r"(?m)^WARNING parsing \S+ \S+|^Unable .*", said)) == streams, said)
    run("env", "no_proxy=*", TOOLS / "bin/python", "-B", PARTS / "client.py", WORK)


@interfaces.row()
def promtool(cluster: Cluster[Cgroup]) -> None:
    """promtool accepts the metrics and the rules, and the rules pass their unit tests."""
    cluster.nodes[0].sh(f"""{GET}/metrics >{WORK}/page; promtool check metrics <{WORK}/page
        promtool check rules --lint-fatal {SHIPPED}/*-rules.yml
        promtool test rules {PARTS}/*rules-test.yml""")


def until_found(*queries: str) -> None:
    def ask(query: str) -> object:
        url = f"http://127.0.0.1:9090/api/v1/query?{urlencode({'query': query})}"
        try:
            with build_opener(ProxyHandler({})).open(url) as response:
                return json.load(response)["data"]["result"]
        except OSError as error:
            raise Failed(error) from None

    for query in queries:
        until(f"a result of {query}", partial(ask, query.replace("$cluster", "alpha")), 60)


@interfaces.row(alone=True)
def prometheus(cluster: Cluster[Cgroup]) -> None:
    """With the manual's configuration, every rule and panel has data, and losses raise alerts."""
    shutil.copy(SHIPPED / "prometheus-rules.yml", WORK / "qctl-rules.yml")
    often = "global: {scrape_interval: 1s, evaluation_interval: 1s}\n"
    (WORK / "prometheus.yml").write_text(often + SCRAPING.replace('"10.', '"127.'))
    (server := Cgroup("prometheus", 50)).boot()
    server.spawn(f"cd {WORK}; exec prometheus --config.file prometheus.yml {SERVING}")
    until_found("sum(qctl_up) == 2", "sum(qctl_quorum_disk_voting) == 6", "absent(ALERTS)")
    files = (file for file in SHIPPED.iterdir() if not file.name.startswith("arbitrate"))
    shipped = "".join(file.read_text() for file in files).replace("\\", "")
    # This cluster replicates no data, so it has no metrics of copies.
    until_found(*set(re.findall(r"qctl_[a-z_]+(?:\{[^}\n]*\})?", shipped)) - {"qctl_copy_current"})
    panels = json.loads((SHIPPED / "grafana-dashboard.json").read_text())["panels"]
    until_found(*(target["expr"] for panel in panels for target in panel["targets"]))

    _, second, witness = cluster.members()
    second.qctl("group move web b")
    until_found('qctl_group_node{group="web",node="b"}')
    second.power_off()
    until_found(
        'ALERTS{alertname="QctlNodeOffline",node="b"}',
        'ALERTS{alertname="QctlQuorumDiskNotResponding",disk="node:b"}',
        'qctl_group_node{group="web",node="a"}',
    )
    witness.power_off()
    until_found('ALERTS{alertname="QctlNoQuorum"}')


# The package takes its notices from the sources of the crates.
@setup(packages=["rpm"], prepare=lambda: run("cargo", "fetch", "--quiet", "--locked", cwd=ROOT))
def rpm() -> Path:
    script = "env", f"QCTL_PACKAGE_DIR={WORK}", ROOT / "cli/dist/rpm-package", lab.program
    return Path(run(*script, stdout=PIPE).stdout.strip())


@rpm.row()
def install_and_erase(package: Path) -> None:
    """The RPM has the units, the rules and the dashboard, requires glibc, and leaves no file."""
    # The root is empty, so it has neither the libraries nor a shell for the scripts.
    script = f"""in_root() {{ rpm --root {WORK}/root --dbpath /rpm --nodeps --noscripts "$@"; }}
        rpm --dbpath {WORK}/rpm --checksig {package}
        rpm --dbpath {WORK}/rpm --query --requires --package {package} | grep -q GLIBC_
        in_root --install {package}; in_root --verify qctl
        cd {WORK}/root/usr; diff --recursive {SHIPPED} share/qctl
        for unit in {ROOT}/cli/dist/*.service; do cmp $unit lib/systemd/system/${{unit##*/}}; done
        sbin/fence_qctl --action metadata | grep 'name="fence_qctl"'
        in_root --erase qctl"""
    run("sh", "-ec", script)
    left = list(WORK.glob("root/usr/**/*qctl*"))
    expect(not left, f"these files are left: {left}")
