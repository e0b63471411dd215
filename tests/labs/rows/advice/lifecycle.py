"""Situations in which machines are replaced, removed or restored, or the cluster is rebuilt."""

import shutil

from matrix.checks import expect, find, run, until
from matrix.lab import WORK
from matrix.manual import manual
from matrix.namespace import Namespace
from rows.advice.office import (
    INVITE_WITNESS,
    SET_SECRET,
    Office,
    advice,
    advice_medium,
    has_line,
    local,
)

# The file of each machine's key, and the manual's commands that replace it.
NEW_KEYS = {
    name: (key, [manual("operate/security.md", beginning) for beginning in beginnings])
    for name, key, *beginnings in [
        ("b", "etc/node.key", "qctl node leave b", "qctl cluster invite | ssh b"),
        ("pi", "etc/witness/node.key", "qctl witness remove pi", "qctl cluster invite --witness |"),
    ]
}


@advice_medium.row()
@advice.row()
def dead_node(office: Office) -> None:
    """Status leads from a dead node to its replacement."""
    b = office.b
    b.power_off()
    shutil.rmtree(b.files)
    b.boot()
    page = office.until_advises("invite --replaces b")
    token = office.follow(page, "qctl cluster invite --replaces [a-z]+")
    join = find("qctl cluster join --name [a-z]+", page)[0]
    # The refusal of an early join says to repeat it with the same token.
    until("the new b to join", lambda: b.sh(join, token), 60)
    office.check_failover()


@advice.row()
def leaving(office: Office) -> None:
    """A node that leaves keeps no secret in /run, and its status says how to return."""
    b = office.b
    b.qctl("group move job b")
    expect(has_line(b.files / "run/secrets", "hunter"), "job has no secret")
    b.qctl("node leave")
    search = f"grep -rqs --devices=skip hunter {b.files}/run"
    until("the secret to be deleted", lambda: not b.succeeds(search), 60)
    office.follow(office.ask("qctl status", "b"), "qctl cluster start", "b")
    office.check_failover()


@advice.row()
def cloned_node(office: Office) -> None:
    """The start of a node's clone is refused with advice, and the node's group goes on."""
    office.a.qctl("group move job b")
    process = (WORK / "job.pid").read_text()
    office.machines["clone"] = clone = Namespace("clone", 4)
    run("cp", "-a", office.b.files / "etc", office.b.files / "state", clone.files)
    clone.boot()
    office.ask(f"qctl cluster start --address {clone.address}", "clone")
    office.a.until_says("status", "stop the service on the clone")
    clone.power_off()
    expect((WORK / "job.pid").read_text() == process, "job was started again")
    office.check_failover()


@advice.row()
def leaked_keys(office: Office) -> None:
    """The manual's commands give a node and a witness new keys."""
    for machine in office.cluster.members()[1:]:
        assert isinstance(machine, Namespace)
        key, commands = NEW_KEYS[machine.name]
        old = (machine.files / key).read_bytes()
        for command in commands:
            office.type(command)
        expect((machine.files / key).read_bytes() != old, f"{machine.name} has kept its key")
        office.until_healthy()
    office.check_failover()


@advice.row()
def restore(office: Office) -> None:
    """After all machines are restored from file backups, at most the advised recovery is needed."""
    machines = [one for one in office.cluster.members() if isinstance(one, Namespace)]
    for machine in machines:
        machine.power_off()
    for machine in machines:
        backup = machine.directory / "backup.tar"
        run("tar", "-cf", backup, "--exclude=quorum-disk", "-C", machine.directory, "files")
        shutil.rmtree(machine.files)
        run("tar", "-xf", backup, "-C", machine.directory)
    office.cluster.power_on(*machines)

    if office.cluster.witness:
        office.until_advises("^NEXT +qctl cluster recover")
        page, node = office.ask("qctl cluster recover"), "a"
        if "run the same command on b" in page:
            page, node = office.ask("qctl cluster recover", "b"), "b"
        find("rerun the command with --yes", page)
        office.type("qctl cluster recover --yes", node)
    office.check_failover()


@advice.row(alone=True)
def rebuild(office: Office) -> None:
    """The plan of a destruction leads to a new cluster with the secret and the newest files."""
    a, b = office.cluster.nodes
    a.qctl("group move job b")
    until("b to have job's files", lambda: has_line(local(b), "first"), 60)
    (local(b) / "state/added").write_text("newest\n")
    stored = b.files / "state/followed/job.service"
    until("b's files to be stored", lambda: b.succeeds(f"grep -qa newest {stored}"), 60)
    office.type("qctl config export >alpha.toml")
    plan = office.ask("qctl cluster destroy")
    find("local/state.*b has the newest", plan)
    office.follow(plan, "cp -aT .*")
    office.follow(plan, "qctl cluster destroy alpha --yes")
    office.create()
    if office.cluster.witness:
        office.type(INVITE_WITNESS)
    a.says(f"config apply {WORK}/alpha.toml --yes", "qctl secret set db")
    office.follow(plan, "tail -n .*")
    office.type("qctl config apply alpha.toml --yes")
    until("job to have its secret", lambda: has_line(a.files / "run/secrets", "hunter"), 60)
    # The operator has not copied b's files, so they must be saved.
    until("a's files", lambda: a.succeeds("qctl config get groups/job/resources/service/files"), 60)
    a.qctl("group move job b")
    expect(has_line(local(b) / "state.before-cluster", "newest"), "b's newest file is lost")
    office.check_failover()


@advice.row(quorum=["witness"], alone=True)
def rebuild_without_the_witness(office: Office) -> None:
    """A witness that was off during a rebuild is told how to join the new cluster."""
    pi = office.machines["pi"]
    office.type("qctl config export >alpha.toml")
    pi.power_off()
    office.a.until_says("status", "witness:pi +does not respond")
    office.ask("qctl cluster destroy alpha --yes")
    office.create()
    office.cluster.power_on(pi)
    pi.until_says("witness status", "witness of alpha; ")
    office.follow(office.ask(INVITE_WITNESS), "qctl witness leave --yes", "pi")
    for line in INVITE_WITNESS, SET_SECRET, "qctl config apply alpha.toml --yes":
        office.type(line)
    office.check_failover()
