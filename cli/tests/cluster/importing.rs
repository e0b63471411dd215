//! Tests `qctl pacemaker import` on small CIBs. `qctl config simulate` validates each imported file,
//! and shows what it would run.

use crate::schema::assert_schema_valid;
use serde_json::{Value, json};
use std::io::Write;
use std::path::Path;
use std::process::{Command, Stdio};

fn run(cib: &str) -> Value {
    qctl("pacemaker import - --drbd r0=/dev/vg0/db:7", cib)
}

fn qctl(arguments: &str, input: &str) -> Value {
    let mut child = Command::new(env!("CARGO_BIN_EXE_qctl"))
        .arg("--json")
        .args(arguments.split_whitespace())
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()
        .unwrap();
    child
        .stdin
        .take()
        .unwrap()
        .write_all(input.as_bytes())
        .unwrap();
    let document = serde_json::from_slice(&child.wait_with_output().unwrap().stdout).unwrap();
    assert_schema_valid(&document);
    document
}

/// Imports a CIB with the nodes `a`, `b` and `c`. Returns the document and the TOML tables that
/// follow the nodes.
fn import(resources: &str, constraints: &str, more: &str) -> (Value, String) {
    let document = import_with_nodes(["", "", ""], resources, constraints, more);
    let file = document["file"].as_str().unwrap();
    let tables = file.split_once("[nodes.c]\n").unwrap().1.to_owned();
    (document, tables)
}

/// Like `import`, with the content of each node's element.
fn import_with_nodes(
    [a, b, c]: [&str; 3],
    resources: &str,
    constraints: &str,
    more: &str,
) -> Value {
    let document = run(&format!(
        r#"<cib><configuration><nodes><node id="1" uname="a">{a}</node><node id="2" uname="b">{b}</node><node id="3" uname="c">{c}</node></nodes>
        <resources>{resources}</resources><constraints>{constraints}</constraints>{more}</configuration><status/></cib>"#
    ));
    simulate(&document, "");
    document
}

/// Returns what each group of an imported file would run.
fn simulate(document: &Value, options: &str) -> Value {
    let file = document["file"].as_str().unwrap();
    let mut simulated = qctl(&format!("config simulate - {options}"), file);
    assert!(simulated["error"].is_null(), "{simulated:#}\n{file}");
    simulated["groups"].take()
}

/// Asserts that a table of the imported file has all these lines.
#[track_caller]
fn assert_table(document: &Value, table: &str, lines: &[&str]) {
    let file = document["file"].as_str().unwrap();
    let own = file
        .lines()
        .skip_while(|line| *line != format!("[{table}]"));
    let own: Vec<&str> = own.take_while(|line| !line.is_empty()).collect();
    for line in lines {
        assert!(own.contains(line), "[{table}] lacks {line}\n{file}");
    }
}

fn properties_xml(pairs: &str) -> String {
    let set = attribute_set_xml("cluster_property_set", pairs);
    format!("<crm_config>{set}</crm_config>")
}

fn clone_xml(id: &str, meta: &str, content: &str) -> String {
    let meta = attribute_set_xml("meta_attributes", meta);
    format!(r#"<clone id="{id}">{meta}{content}</clone>"#)
}

fn fence_xml(id: &str, agent: &str, options: &str) -> String {
    let options = attribute_set_xml("instance_attributes", options);
    format!(r#"<primitive id="{id}" class="stonith" type="{agent}">{options}</primitive>"#)
}

fn attribute_set_xml(name: &str, pairs: &str) -> String {
    let pairs = pairs.split_whitespace().map(|pair| {
        let (name, value) = pair.split_once('=').unwrap();
        format!(r#"<nvpair name="{name}" value="{value}"/>"#)
    });
    format!("<{name}>{}</{name}>", pairs.collect::<String>())
}

fn agent_xml(id: &str, agent: &str, parameters: &str, more: &str) -> String {
    let parameters = attribute_set_xml("instance_attributes", parameters);
    format!(
        r#"<primitive id="{id}" class="ocf" provider="heartbeat" type="{agent}">{parameters}{more}</primitive>"#
    )
}

fn units_xml(ids: &str) -> String {
    let unit = |id| format!(r#"<primitive id="{id}" class="systemd" type="{id}"/>"#);
    ids.split(' ').map(unit).collect()
}

#[track_caller]
fn assert_listed(document: &Value, id: &str, words: &str) {
    let mut all = document["not_translated"].as_array().unwrap().iter();
    let is_it = |one: &Value| one["id"] == id && one["reason"].as_str().unwrap().contains(words);
    assert!(all.any(is_it), "{id}: {:#}", document["not_translated"]);
    assert!(
        document["file"]
            .as_str()
            .unwrap()
            .contains(&format!("#   {id}: "))
    );
}

#[test]
fn a_web_server_is_translated_whole() {
    let operations = r#"<operations><op name="start" interval="0" timeout="2min"/><op name="monitor" interval="10s"/></operations>"#;
    let meta = attribute_set_xml(
        "meta_attributes",
        "migration-threshold=3 failure-timeout=60s",
    );
    let resources = format!(
        r#"<group id="web">{}{}</group>{}"#,
        agent_xml(
            "fs",
            "Filesystem",
            "device=/dev/disk/by-id/wwn-1 directory=/srv fstype=xfs",
            ""
        ),
        agent_xml("ip", "IPaddr2", "ip=10.0.0.50 cidr_netmask=24", ""),
        agent_xml("site", "NoSuchAgent", "port=80", &(meta + operations)),
    );
    let constraints = r#"<rsc_colocation id="c" rsc="site" with-rsc="web" score="INFINITY"/>
        <rsc_order id="o" first="web" then="site"/>
        <rsc_location id="l1" rsc="web" node="b" score="100"/><rsc_location id="l2" rsc="web" node="c" score="-INFINITY"/>"#;
    let (document, tables) = import(&resources, constraints, "");
    assert_eq!(document["not_translated"], json!([]));
    let expected = r#"
[groups.web]
prefer = ["b"]
only = ["a", "b"]
failback = "always"

[groups.web.resources.fs]
kind = "filesystem"
parameters.at = "/srv"
parameters.disk = "/dev/disk/by-id/wwn-1"

[groups.web.resources.ip]
kind = "address"
needs = ["fs"]
parameters.address = "10.0.0.50/24"

[groups.web.resources.site]
kind = "ocf:heartbeat:NoSuchAgent"
needs = ["ip"]
restarts_max = 2
restarts_within_s = 60
looks_alive_s = 10
is_alive_s = 10
start_s = 120
parameters.port = "80"
parameters.start-timeout = "120s"
"#;
    assert_eq!(tables, expected);
    let defaults = format!(
        "<rsc_defaults>{}</rsc_defaults>",
        attribute_set_xml("meta_attributes", "resource-stickiness=40")
    );
    let (_, sticky) = import(&resources, constraints, &defaults);
    assert_eq!(sticky, expected.replace("failback = \"always\"\n", ""));
}

#[test]
fn sets_rules_and_properties_become_settings_of_groups() {
    let constraints = r##"<rsc_order id="o"><resource_set id="s"><resource_ref id="x"/><resource_ref id="y"/><resource_ref id="z"/></resource_set></rsc_order>
        <rsc_order id="circle" first="z" then="x" kind="Optional"/>
        <rsc_colocation id="c" rsc="z" with-rsc="x" score="-100"/>
        <rsc_location id="l" rsc="all"><rule id="r" score="0"><expression attribute="#uname" operation="ne" value="a"/></rule></rsc_location>"##;
    let more = format!(
        r#"<crm_config>{}</crm_config><tags><tag id="all"><obj_ref id="x"/><obj_ref id="y"/><obj_ref id="z"/></tag></tags>
        <alerts><alert id="mail" path="/bin/true"><recipient id="ops" value="ops@example.com"/></alert></alerts>"#,
        attribute_set_xml(
            "cluster_property_set",
            "symmetric-cluster=false dc-version=2"
        )
    );
    let (document, tables) = import(&units_xml("x y z"), constraints, &more);
    for table in [
        "[alerts.mail]\nprogram = \"/bin/true\"\nto = \"ops@example.com\"\n",
        "[groups.x]\nonly = [\"b\", \"c\"]\n\n",
    ] {
        assert!(tables.contains(table), "{tables}");
    }
    assert_table(
        &document,
        "groups.z",
        &[
            r#"only = ["b", "c"]"#,
            r#"restart_with = ["y"]"#,
            r#"apart = ["x"]"#,
        ],
    );
    assert_listed(&document, "circle", "wait for each other");
    assert_eq!(document["not_translated"].as_array().unwrap().len(), 1);
}

#[test]
fn volumes_run_on_reserved_disks_without_a_power_device() {
    let disk = agent_xml(
        "disk",
        "Filesystem",
        "device=/dev/mapper/v directory=/a fstype=ext4",
        "",
    );
    for (agent, parameters) in [
        ("LVM-activate", "vgname=vg vg_access_mode=system_id"),
        (
            "crypt",
            "encrypted_dev=/dev/sdb crypt_dev=v crypt_type=luks2 key_file=/etc/v",
        ),
        ("mdraid", "mdadm_conf=/etc/md.conf md_dev=/dev/md0"),
        ("ZFS", "pool=tank"),
    ] {
        let volume = agent_xml("volume", agent, parameters, "");
        let (document, tables) =
            import(&format!(r#"<group id="db">{volume}{disk}</group>"#), "", "");
        assert_eq!(document["stopped"], json!([]), "{document:#}");
        assert!(tables.contains(r#"kind = "filesystem""#), "{tables}");
        assert!(document.to_string().contains("its disks can be reserved"));
    }
}

#[test]
fn fencing_is_never_guessed_and_incomplete_groups_stay_stopped() {
    let fence = attribute_set_xml("instance_attributes", "passwd=hunter2");
    let resources = [
        format!(r#"<primitive id="ipmi" class="stonith" type="fence_ipmilan">{fence}</primitive>"#),
        agent_xml(
            "volume",
            "Filesystem",
            "device=/dev/vg/lv directory=/a fstype=ext4",
            "",
        ),
        agent_xml(
            "passing",
            "Filesystem",
            "device=/dev/sdb1 directory=/b fstype=ext4",
            "",
        ),
        agent_xml("db", "NoSuchAgent", "password=hunter2", ""),
        clone_xml("copies", "globally-unique=true", &units_xml("copy")),
        format!(
            r#"<group id="old"><primitive id="script" class="upstart" type="x"/>{}</group>"#,
            units_xml("rest")
        ),
        units_xml("client"),
    ];
    let constraints = r#"<rsc_order id="o" first="copies" then="client"/>"#;
    let properties = attribute_set_xml("cluster_property_set", "unheard-of=3&#10;[x]");
    let (document, tables) = import(
        &resources.concat(),
        constraints,
        &format!("<crm_config>{properties}</crm_config>"),
    );
    for (id, words) in [
        ("ipmi", "qctl node power add"),
        ("unheard-of=3 [x]", "no equivalent"),
        ("volume", "for fencing"),
        ("passing", "does not fence"),
        ("db", "may be a secret"),
        ("copies", "unique clones"),
        ("script", "class upstart"),
        ("o", "copies is not translated"),
    ] {
        assert_listed(&document, id, words);
    }
    assert_eq!(
        document["stopped"],
        json!(["volume", "passing", "db", "old", "client"])
    );
    assert_eq!(tables.matches("wanted = false").count(), 5);
    assert!(!tables.contains("fence") && !document.to_string().contains("hunter2"));
}

#[test]
fn settings_that_mean_nothing_here_are_no_loss() {
    let properties =
        properties_xml("stonith-enabled=false no-quorum-policy=ignore pe-input-series-max=9");
    let script = r#"<primitive id="mail" class="lsb" type="exim4"/>"#;
    let (document, _) = import(script, "", &properties);
    assert_eq!(document["not_translated"], json!([]));
    assert_table(
        &document,
        "groups.mail.resources.mail",
        &[r#"parameters.unit = "exim4""#],
    );
}

#[test]
fn dependents_of_a_stopped_resource_stay_stopped() {
    let stopped = attribute_set_xml("meta_attributes", "target-role=Stopped");
    let resources = agent_xml("db", "NoSuchAgent", "", &stopped) + &units_xml("later beside free");
    let constraints = r#"<rsc_order id="o" first="db" then="later"/>
        <rsc_colocation id="c" rsc="beside" with-rsc="db" score="INFINITY"/>
        <rsc_order id="p" first="db" then="free" kind="Optional"/>"#;
    let groups = simulate(&import(&resources, constraints, "").0, "");
    assert_eq!(groups["db"]["resources"], json!([]));
    assert_eq!(groups["later"]["resources"], json!([]));
    assert_eq!(groups["free"]["resources"], json!(["free"]));
}

#[test]
fn one_refused_link_among_many_is_the_only_loss() {
    let ids = Vec::from_iter((0..40).map(|number| format!("u{number}")));
    let orders = ids.array_windows().map(|[first, then]| {
        format!(r#"<rsc_order id="o-{then}" first="{first}" then="{then}" kind="Optional"/>"#)
    });
    // Groups that stay together must all follow the same group.
    let with = |one: &str, other: &str| {
        format!(r#"<rsc_colocation id="c-{one}" rsc="{one}" with-rsc="{other}" score="10"/>"#)
    };
    let constraints: String = orders
        .chain([with("u11", "u10"), with("u31", "u11")])
        .collect();
    let (document, file) = import(&units_xml(&ids.join(" ")), &constraints, "");
    assert_listed(&document, "u31", "`with` is left out");
    assert_eq!(file.matches("\nafter = ").count(), 39);
    assert_eq!(file.matches("\nwith = ").count(), 1);
}

#[test]
fn leader_that_loses_a_node_is_named_with_its_dependents() {
    let constraints = r#"<rsc_colocation id="c" rsc="tool" with-rsc="db" score="INFINITY"/>
        <rsc_location id="l" rsc="tool" node="b" score="-INFINITY"/>
        <rsc_order id="o" first="db" then="web"/>"#;
    let (document, _) = import(&units_xml("db tool web"), constraints, "");
    assert_listed(&document, "db", "no longer runs on b");
    assert_eq!(document["differs"], json!(["db", "tool", "web"]));
}

#[test]
fn every_kind_of_ban_excludes_a_node() {
    let constraints = r#"<rsc_location id="l" rsc="x" node="b" score="-100"/>
        <rsc_location id="m" rsc="y" node="c" score="0" resource-discovery="exclusive"/>"#;
    let groups = simulate(&import(&units_xml("x y"), constraints, "").0, "");
    assert_eq!(groups["x"]["alone"], json!(["a", "c"]));
    assert_eq!(groups["y"]["alone"], json!(["c"]));

    let constraints = r#"<rsc_colocation id="c" rsc="y" with-rsc="x" score="INFINITY"/>
        <rsc_location id="1" rsc="x" node="a" score="0"/><rsc_location id="2" rsc="x" node="b" score="0"/>
        <rsc_location id="3" rsc="y" node="b" score="0"/><rsc_location id="4" rsc="y" node="c" score="0"/>"#;
    let opt_in = properties_xml("symmetric-cluster=false");
    let (document, _) = import(&units_xml("x y"), constraints, &opt_in);
    assert_eq!(simulate(&document, "")["x"]["alone"], json!(["b"]));
}

#[test]
fn address_does_not_run_without_its_untranslated_database() {
    let resources = clone_xml(
        "hana",
        "promotable=true",
        &agent_xml("db", "SAPHana", "", ""),
    ) + &agent_xml("ip", "IPaddr2", "ip=10.0.0.50 cidr_netmask=24", "")
        + &units_xml("client");
    let constraints = r#"<rsc_colocation id="c" rsc="ip" with-rsc="hana" with-rsc-role="Master" score="2000"/>
        <rsc_colocation id="d" rsc="client" with-rsc="ip" score="10"/>"#;
    let (document, _) = import(&resources, constraints, "");
    assert_eq!(document["missing"], json!(["db"]));
    assert_eq!(document["stopped"], json!(["ip", "client"]));
    assert_table(
        &document,
        "groups.client",
        &["wanted = false", r#"with = ["ip"]"#],
    );
}

#[test]
fn drbd_becomes_a_mirror_that_awaits_its_hand_over() {
    let mount = "device=/dev/drbd/by-res/r0/0 directory=/srv fstype=xfs";
    let resources = clone_xml(
        "data",
        "promotable=true",
        &agent_xml("drbd", "drbd", "drbd_resource=r0", ""),
    ) + &agent_xml("fs", "Filesystem", mount, "");
    let constraints = r#"<rsc_colocation id="c" rsc="fs" with-rsc="data" with-rsc-role="Promoted" score="INFINITY"/>
        <rsc_order id="o" first="data" first-action="promote" then="fs" then-action="start"/>"#;
    let ban = r#"<rsc_location id="l" rsc="data" node="a" score="-INFINITY"/>"#;
    let (document, _) = import(&resources, &[constraints, ban].concat(), "");
    assert_eq!(document["not_translated"], json!([]));
    assert_eq!(document["hand_over"], json!(["data"]));
    assert_table(
        &document,
        "groups.data.resources.drbd",
        &[r#"kind = "mirror""#, r#"parameters.resource = "r0""#],
    );
    assert_table(
        &document,
        "groups.data.resources.fs",
        &[
            r#"needs = ["drbd"]"#,
            r#"parameters.disk = "/dev/drbd7""#,
            r#"parameters.fence = "none""#,
        ],
    );
    assert_eq!(simulate(&document, "")["data"]["alone"], json!([]));
    assert_eq!(
        simulate(&document, "--start data")["data"]["alone"],
        json!(["b", "c"])
    );

    let (on_three_nodes, _) = import(&resources, constraints, "");
    assert_listed(&on_three_nodes, "data", "two nodes");
    assert_eq!(on_three_nodes["missing"], json!(["drbd", "fs"]));
}

#[test]
fn databases_and_guests_await_their_hand_over() {
    let definition =
        Path::new(env!("CARGO_TARGET_TMPDIR")).join(format!("import-{}.xml", std::process::id()));
    let domain = "<domain type='kvm'><name>mail</name><memory>65536</memory><devices/></domain>";
    std::fs::write(&definition, domain).unwrap();
    let config = format!(
        r#"<instance_attributes><nvpair name="config" value="{}"/></instance_attributes>"#,
        definition.display()
    );
    let paf = "bindir=/usr/pgsql-16/bin pgdata=/etc/db datadir=/srv/db";
    let resources = clone_xml(
        "db",
        "promotable=true",
        &agent_xml("pg", "pgsqlms", paf, ""),
    ) + &clone_xml(
        "cache",
        "promotable=true",
        &agent_xml("redis", "redis", "", ""),
    ) + &agent_xml("mail", "VirtualDomain", "", &config);
    let (document, _) = import(&resources, "", "");
    std::fs::remove_file(definition).unwrap();
    assert_eq!(document["not_translated"], json!([]));
    assert_eq!(document["hand_over"], json!(["db", "cache", "mail"]));
    assert_table(
        &document,
        "groups.db.resources.pg",
        &[
            r#"parameters.data = "/srv/db""#,
            r#"parameters.config = "/etc/db/postgresql.conf""#,
        ],
    );
    assert_table(
        &document,
        "groups.cache.resources.redis",
        &[r#"parameters.standbys = "yes""#],
    );
    assert_table(&document, "groups.cache", &["accept_async_loss = true"]);
    assert_table(
        &document,
        "groups.mail.resources.mail",
        &[r#"kind = "vm""#, r#"parameters.live = "no""#],
    );
}

#[test]
fn clones_become_instances() {
    let resources = clone_xml("proxy", "", &units_xml("haproxy"))
        + &clone_xml("dns", "clone-max=2", &units_xml("unbound"))
        + &clone_xml("logs", "interleave=true", &units_xml("shipper"))
        + &units_xml("web");
    let constraints = r#"<rsc_location id="l" rsc="proxy" node="a" score="-INFINITY"/>
        <rsc_colocation id="c" rsc="web" with-rsc="proxy" score="INFINITY"/>
        <rsc_order id="o" first="dns" then="web"/><rsc_order id="p" first="proxy" then="logs"/>"#;
    let (document, _) = import(&resources, constraints, "");
    assert_eq!(document["not_translated"], json!([]));
    assert_table(
        &document,
        "groups.web",
        &[r#"needs = ["dns"]"#, r#"needs_here = ["proxy"]"#],
    );
    let groups = simulate(&document, "");
    assert_eq!(groups["dns"]["nodes"].as_array().unwrap().len(), 2);
    assert_eq!(groups["logs"]["nodes"], json!(["b", "c"]));
    assert_eq!(groups["web"]["alone"], json!(["b", "c"]));
}

#[test]
fn rules_become_labels_and_references() {
    let ping = attribute_set_xml("instance_attributes", "host_list=192.0.2.1 multiplier=100");
    let ping = format!(
        r#"<primitive id="gateway" class="ocf" provider="pacemaker" type="ping">{ping}</primitive>"#
    );
    let resources = clone_xml("pings", "", &ping) + &units_xml("web other");
    let ban = |resource, attribute, operation, value| {
        format!(
            r#"<rsc_location id="{attribute}" rsc="{resource}"><rule score="-INFINITY"><expression attribute="{attribute}" operation="{operation}" value="{value}"/></rule></rsc_location>"#
        )
    };
    let constraints = ban("web", "pingd", "lt", "20")
        + &ban("web", "disk", "ne", "ssd")
        + &ban("other", "link", "eq", "0");
    let ssd = attribute_set_xml("instance_attributes", "disk=ssd");
    let document = import_with_nodes([&ssd, "", &ssd], &resources, &constraints, "");
    assert_table(
        &document,
        "networks.gateway",
        &[r#"reference = ["192.0.2.1"]"#],
    );
    assert_table(
        &document,
        "groups.web",
        &[r#"only = ["disk:ssd"]"#, r#"reaches = ["gateway"]"#],
    );
    assert_eq!(simulate(&document, "")["web"]["alone"], json!(["a", "c"]));
    assert_listed(&document, "link", "not a permanent attribute");
    assert_eq!(document["stopped"], json!(["other"]));
}

#[test]
fn utilization_and_priority_decide_what_runs_on_the_last_node() {
    let size = attribute_set_xml("utilization", "cpu=2 memory=1024");
    let important = attribute_set_xml("meta_attributes", "priority=10") + &size;
    let resources = agent_xml("batch", "NoSuchAgent", "", &size)
        + &agent_xml("erp", "NoSuchAgent", "", &important);
    let strategy = properties_xml("placement-strategy=balanced");
    let document = import_with_nodes([&size, &size, ""], &resources, "", &strategy);
    assert_table(
        &document,
        "groups.erp",
        &["memory = 1024", "processors = 2", "priority = 10"],
    );
    let groups = simulate(&document, "");
    assert_eq!(groups["erp"]["alone"], json!(["a", "b"]));
    assert_eq!(groups["batch"]["alone"], json!([]));

    let ignored = import_with_nodes([&size, &size, ""], &resources, "", "");
    assert_eq!(
        simulate(&ignored, "")["batch"]["alone"],
        json!(["a", "b", "c"])
    );
}

#[test]
fn fence_devices_become_power_methods() {
    let resources = [
        fence_xml(
            "bmc",
            "fence_ipmilan",
            "pcmk_host_list=a ip=192.0.2.1 passwd=hunter2 delay=5",
        ),
        fence_xml(
            "pdu",
            "fence_apc_snmp",
            "pcmk_host_map=a:1;b:2,3;c:4 ip=pdu community=hunter2",
        ),
        fence_xml("sbd", "fence_sbd", "pcmk_host_list=c"),
        agent_xml(
            "fs",
            "Filesystem",
            "device=/dev/vg/lv directory=/srv fstype=xfs",
            "",
        ),
    ];
    let levels = r#"<fencing-topology><fencing-level id="half" target="c" index="1" devices="pdu,sbd"/></fencing-topology>"#;
    let ban = r#"<rsc_location id="l" rsc="fs" node="c" score="-INFINITY"/>"#;
    let (document, tables) = import(&resources.concat(), ban, levels);
    let bmc = "fence_ipmilan ip=192.0.2.1 passwd=secret:bmc-passwd";
    let pdu = "fence_apc_snmp community=secret:pdu-community ip=pdu";
    assert_table(
        &document,
        "nodes.a",
        &[&format!(r#"power = ["{bmc}", "{pdu} plug=1"]"#)],
    );
    assert_table(
        &document,
        "nodes.b",
        &[&format!(r#"power = ["{pdu} plug=2 --and {pdu} plug=3"]"#)],
    );
    assert_listed(&document, "sbd", "watchdog");
    assert_listed(&document, "half", "not translated");
    assert!(!tables.contains("power = ") && !document.to_string().contains("hunter2"));
    assert_table(&document, "groups.fs", &[r#"proof = "power""#]);
    assert_eq!(simulate(&document, "")["fs"]["alone"], json!(["a", "b"]));
}

#[test]
fn passwords_inside_values_are_not_copied() {
    let resources = [
        agent_xml("share", "NoSuchAgent", "options=ro,password=hunter2", ""),
        agent_xml("web", "NoSuchAgent", "url=http://me:hunter2@web/", ""),
        agent_xml("db", "NoSuchAgent", "db_pwd=hunter2", ""),
        agent_xml("safe", "NoSuchAgent", "options=credentials=/etc/smb", ""),
        fence_xml("pdu", "fence_apc", "pcmk_host_map=a:1;b:2;c:3"),
        fence_xml(
            "bmc",
            "fence_ipmilan",
            "pcmk_host_list=a ip=192.0.2.1 password_script=echo&#32;hunter2",
        ),
    ];
    let community = attribute_set_xml("instance_attributes", "trap_community=hunter2");
    let alerts = format!(
        r#"<alerts><alert id="trap" path="/bin/true">{community}<recipient id="ops" value="https://me:hunter2@ops/"/></alert></alerts>"#
    );
    let (document, _) = import(&resources.concat(), "", &alerts);
    assert!(!document.to_string().contains("hunter2"), "{document:#}");
    assert_eq!(document["stopped"], json!(["share", "web", "db"]));
    assert_listed(&document, "trap", "trap_community may contain a password");
}

#[test]
fn postgresql_keeps_its_server_options_or_is_held() {
    let database = |parameters: &str| {
        let agent = agent_xml("pg", "pgsqlms", parameters, "");
        import(&clone_xml("db", "promotable=true", &agent), "", "").0
    };
    assert_table(
        &database("start_opts=-p&#32;5444&#32;-c&#32;config_file=/etc/db.conf"),
        "groups.db.resources.pg",
        &[
            r#"parameters.port = "5444""#,
            r#"parameters.config = "/etc/db.conf""#,
        ],
    );
    assert_eq!(database("start_opts=-i")["stopped"], json!(["db"]));
    let old = database("pgdata=/var/lib/postgresql/13/main");
    assert_listed(&old, "pg", "upgrade PostgreSQL 13");
}

#[test]
fn locations_that_protect_data_hold_their_groups() {
    let drbd = agent_xml("drbd", "drbd", "drbd_resource=r0", "");
    let resources = clone_xml("data", "promotable=true", &drbd) + &units_xml("ascs");
    let constraints = r##"<rsc_location id="l" rsc="data" node="c" score="-INFINITY"/>
        <rsc_location id="drbd-fence-by-handler-r0-data" rsc="data"><rule role="Master" score="-INFINITY"><expression attribute="#uname" operation="ne" value="a"/></rule></rsc_location>
        <rsc_location id="m" rsc="ascs"><rule score="2000"><expression attribute="runs_ers_NW1" operation="eq" value="1"/></rule></rsc_location>"##;
    let (document, _) = import(&resources, constraints, "");
    assert_listed(&document, "drbd-fence-by-handler-r0-data", "outdated");
    assert_table(&document, "groups.data", &[r#"only = ["a", "b"]"#]);
    assert_eq!(document["stopped"], json!(["data", "ascs"]));
}

#[test]
fn passwords_are_found_in_command_lines_and_urls() {
    let secret = [
        "-u app -phunter2",
        "-p hunter2",
        "--token hunter2",
        "--env=DB_PASSWORD=hunter2",
        "-y hmac-sha256:key:hunter2",
        "ro,user=me%hunter2",
        "scott/hunter2@db",
        "https://chat.example/hooks/hunter2hunter2hunter2",
        "lrm://",
    ];
    let harmless = [
        "-p 5432 -pidfile /run/x",
        "-p 127.0.0.1:80:8080/tcp -u 1000:1000",
        "-p /run/x.pid --password-file /etc/x",
        "http://localhost/server-status",
        "library/nginx@sha256:00",
    ];
    for value in secret.into_iter().chain(harmless) {
        let parameter = format!("options={}", value.replace(' ', "&#32;"));
        let (document, _) = import(&agent_xml("app", "NoSuchAgent", &parameter, ""), "", "");
        let is_copied = document.to_string().contains(value);
        assert_eq!(is_copied, harmless.contains(&value), "{value}");
        assert_eq!(is_copied, document["stopped"] == json!([]), "{value}");
    }
}

#[test]
fn passwords_reach_neither_labels_nor_the_report() {
    let node = attribute_set_xml("instance_attributes", "bmc_pw=hunter2");
    let meta = attribute_set_xml("meta_attributes", "password=hunter2");
    let resource = agent_xml("app", "NoSuchAgent", "api_key=hunter2", &meta);
    let properties = properties_xml("db-password=hunter2");
    let document = import_with_nodes([&node, "", ""], &resource, "", &properties);
    assert!(!document.to_string().contains("hunter2"), "{document:#}");
}

#[test]
fn postgresql_stays_on_the_nodes_of_its_node_list() {
    let database = |nodes: &str| {
        let agent = agent_xml("pg", "pgsql", &format!("node_list={nodes}"), "");
        import(&clone_xml("db", "promotable=true", &agent), "", "").0
    };
    let pair = database("A&#32;b");
    assert_table(&pair, "groups.db", &[r#"only = ["a", "b"]"#]);
    assert_listed(&pair, "pg", "c is not in node_list");
    assert_eq!(database("a&#32;b&#32;c")["not_translated"], json!([]));
    assert_eq!(database("a&#32;192.0.2.1")["stopped"], json!(["db"]));
}

#[test]
fn rule_that_counts_reachable_hosts_is_a_difference() {
    let ping = agent_xml("ping", "pingd", "host_list=192.0.2.1&#32;192.0.2.2", "");
    let resources = clone_xml("pings", "", &ping) + &units_xml("both any");
    let constraints = [("both", 2), ("any", 1)].map(|(id, count)| {
        format!(
            r#"<rsc_location id="l-{id}" rsc="{id}"><rule score="-INFINITY"><expression attribute="pingd" operation="lt" value="{count}"/></rule></rsc_location>"#
        )
    });
    let (document, _) = import(&resources, &constraints.concat(), "");
    assert_eq!(document["differs"], json!(["both"]));
}

#[test]
fn expired_ban_has_no_effect() {
    let constraints = [("old", 2019), ("new", 9019)].map(|(id, year)| {
        format!(
            r##"<rsc_location id="cli-ban-{id}" rsc="{id}"><rule score="-INFINITY"><expression attribute="#uname" operation="eq" value="a"/><date_expression operation="lt" end="{year}-03-01 12:00:00 -05:00"/></rule></rsc_location>"##
        )
    });
    let (document, _) = import(&units_xml("old new"), &constraints.concat(), "");
    assert_eq!(document["stopped"], json!(["new"]));
    assert_eq!(
        simulate(&document, "")["old"]["alone"],
        json!(["a", "b", "c"])
    );
}

#[test]
fn work_outside_a_group_never_gets_less_fencing_than_it_had() {
    let live = attribute_set_xml("meta_attributes", "allow-migrate=true");
    let session = agent_xml("session", "iscsi", "portal=192.0.2.1 target=t", "");
    let resources = agent_xml("guest", "Xen", "xmfile=/etc/xen/guest.cfg", &live)
        + &agent_xml("nfs", "nfsserver", "", "")
        + &agent_xml(
            "lun",
            "iSCSILogicalUnit",
            "target_iqn=t lun=1 path=/dev/vg/a",
            "",
        )
        + &clone_xml("sessions", "", &session);
    let device = fence_xml("pdu", "fence_apc", "ip=192.0.2.1 pcmk_host_map=a:1;b:2;c:3");
    let (fenced, _) = import(&(device + &resources), "", "");
    assert_eq!(fenced["missing"], json!([]));
    assert_eq!(fenced["stopped"], json!(["lun"]));
    assert_eq!(fenced["hand_over"], json!(["guest"]));
    assert_listed(&fenced, "lun", "scsi_sn");
    assert_listed(&fenced, "guest", "a move stops the resource");
    assert_table(&fenced, "groups.guest", &[r#"proof = "power""#]);
    assert_table(&fenced, "groups.nfs", &[r#"proof = "power""#]);

    let (without_device, _) = import(&resources, "", "");
    assert_eq!(without_device["stopped"], json!(["guest", "nfs", "lun"]));

    let (unfenced, _) = import(&resources, "", &properties_xml("stonith-enabled=false"));
    assert_eq!(unfenced["stopped"], json!(["nfs", "lun"]));
    assert_table(&unfenced, "groups.guest", &[r#"proof = "lease""#]);
    assert!(unfenced["notes"].to_string().contains("can corrupt"));
}

#[test]
fn groups_that_would_lose_their_fencing_are_stopped() {
    let mount = agent_xml(
        "share",
        "Filesystem",
        "device=server:/x directory=/x fstype=nfs",
        "",
    );
    let resources = mount + &units_xml("db") + &clone_xml("proxy", "", &units_xml("haproxy"));
    for (device, properties) in [
        (fence_xml("sbd", "fence_sbd", ""), ""),
        (fence_xml("vmware", "fence_vmware_rest", "ip=192.0.2.1"), ""),
        (fence_xml("pdu", "fence_apc", "pcmk_host_map=a:1;b:2"), ""),
        (String::new(), "stonith-watchdog-timeout=10s"),
    ] {
        let resources = device + &resources;
        let (document, _) = import(&resources, "", &properties_xml(properties));
        assert_eq!(document["stopped"], json!(["share", "db"]));
        assert_listed(&document, "db", "no longer wait");
        let disabled = properties_xml(&format!("{properties} stonith-enabled=false"));
        let (document, _) = import(&resources, "", &disabled);
        assert_eq!(document["stopped"], json!([]));
        assert_table(&document, "groups.share", &[r#"proof = "auto-or-lease""#]);
    }
}

/// Returns a group with a logical volume, a file system, an address and a unit.
fn lvm_group_xml(id: &str, host: u8, volume_options: &str) -> String {
    let member = |agent: &str, parameters: String| {
        agent_xml(&format!("{id}-{agent}"), agent, &parameters, "")
    };
    let members = [
        member(
            "LVM-activate",
            format!("vgname=vg vg_access_mode=system_id {volume_options}"),
        ),
        member(
            "Filesystem",
            format!("device=/dev/vg/{id} directory=/srv/{id} fstype=xfs"),
        ),
        member("IPaddr2", format!("ip=192.0.2.{host} cidr_netmask=24")),
        units_xml(&format!("{id}-server")),
    ];
    format!(r#"<group id="{id}">{}</group>"#, members.concat())
}

#[test]
fn reservations_replace_disk_fencing() {
    for agent in ["fence_scsi", "fence_mpath", "fence_qctl"] {
        let device = fence_xml(
            "disks",
            agent,
            "devices=/dev/mapper/lun pcmk_host_list=a,b,c",
        );
        let properties = properties_xml("have-watchdog=false stonith-enabled=true");
        let (document, tables) = import(&(device + &lvm_group_xml("web", 1, "")), "", &properties);
        assert_eq!(document["resources"], 4);
        assert_eq!(document["not_translated"], json!([]));
        assert!(tables.contains(r#"kind = "filesystem""#), "{tables}");
        for setting in ["wanted", "proof", "fence"] {
            assert!(!tables.contains(setting), "{tables}");
        }
        assert!(document["notes"].to_string().contains("qctl disk pr clear"));
    }
}

#[test]
fn reservations_replace_no_other_fencing_and_cover_no_other_group() {
    let resources = fence_xml("disks", "fence_scsi", "") + &lvm_group_xml("web", 1, "lvname=web");
    for (more, properties, stopped) in [
        (units_xml("job"), "", json!(["job"])),
        (
            lvm_group_xml("db", 2, "lvname=db"),
            "",
            json!(["web", "db"]),
        ),
        (
            fence_xml("pdu", "fence_apc", "pcmk_host_map=a:1"),
            "",
            json!(["web"]),
        ),
        (String::new(), "have-watchdog=true", json!(["web"])),
    ] {
        let (document, _) = import(
            &format!("{resources}{more}"),
            "",
            &properties_xml(properties),
        );
        assert_eq!(document["stopped"], stopped, "{document:#}");
    }
}

#[test]
fn groups_on_partitions_of_one_disk_cannot_both_reserve_it() {
    let mount = |id: &str, part: u8| {
        let device = format!("device=/dev/disk/by-id/wwn-0x6001-part{part}");
        let parameters = format!("{device} directory=/srv/{id} fstype=xfs");
        agent_xml(id, "Filesystem", &parameters, "")
    };
    let resources = fence_xml("disks", "fence_scsi", "") + &mount("web", 1) + &mount("db", 2);
    let (document, _) = import(&resources, "", "");
    assert_eq!(document["stopped"], json!(["web", "db"]), "{document:#}");
}

#[test]
fn fencing_properties_are_read_under_both_names() {
    let resources = fence_xml("pdu", "fence_apc", "pcmk_host_map=a:1;b:2;c:3") + &units_xml("db");
    for properties in [
        "stonith-enabled=false fencing-enabled=true fencing-timeout=5min",
        "stonith-timeout=300",
    ] {
        let (document, _) = import(&resources, "", &properties_xml(properties));
        assert_table(&document, "groups.db", &[r#"proof = "power""#]);
        assert_listed(&document, "pdu", "timeout of 300 s");
    }
}

#[test]
fn groups_keep_their_power_fencing_and_nodes_stay_off() {
    for (option, property) in [("pcmk_reboot_action=off", ""), ("", "stonith-action=off")] {
        let options = format!("pcmk_host_map=a:1;b:2;c:3 pcmk_off_timeout=300 {option}");
        let resources = fence_xml("pdu", "fence_apc", &options) + &units_xml("db");
        let (document, _) = import(&resources, "", &properties_xml(property));
        assert_eq!(document["stopped"], json!([]));
        assert_table(&document, "groups.db", &[r#"proof = "power""#]);
        assert_table(&document, "nodes.b", &[r#"power_then = "off""#]);
        assert_listed(&document, "pdu", "power_timeout");
    }
}

#[test]
fn simulation_refuses_an_invalid_file() {
    for (options, file, words) in [
        ("", "[groups.web]", "lists no nodes"),
        (
            "",
            "[nodes.a]\n[groups.web]\nonly = ['b']",
            "line 3: unknown node b",
        ),
        ("--start db", "[nodes.a]", "db"),
    ] {
        let error = &qctl(&format!("config simulate - {options}"), file)["error"];
        assert!(
            error["message"].as_str().unwrap().contains(words),
            "{error}"
        );
    }
}

#[test]
fn invalid_cib_is_refused() {
    for (text, words) in [
        (String::new(), "is not a CIB"),
        ("node a\nprimitive ip IPaddr2".to_owned(), "is not a CIB"),
        ("<html/>".to_owned(), "the root element is <html>"),
        ("<cib><configuration>".to_owned(), "is not a CIB"),
        ("<!DOCTYPE cib [<!ENTITY a 'b'>]><cib/>".to_owned(), "DTD"),
        ("<cib a='/>'>".repeat(100_000), "nested more than"),
    ] {
        let error = &run(&text)["error"];
        assert_eq!(error["code"], 1);
        assert!(
            error["message"].as_str().unwrap().contains(words),
            "{error}"
        );
    }
}
