use super::{Definition, Settings};

const LUN: &str = "<disk type='block'><source dev='/dev/disk/by-id/wwn-1'/></disk>";
const IMAGE: &str = "<disk type='file'><source file='/srv/vm/web.img'/></disk>";

fn xml(outer: &str, devices: &str) -> String {
    format!(
        "<domain type='kvm'>\n <name>web</name>\n <!-- </a> -->\n <memory unit='GiB'>2</memory>{outer}<devices>{devices}</devices></domain>"
    )
}

fn settings(xml: &str, more: &[(&str, &str)]) -> Result<Settings, String> {
    let mut parameters = Definition::parse(xml).map_err(|why| why.0)?.parameters();
    assert!(
        parameters
            .iter()
            .all(|(_, value)| value.len() <= 4096 && !value.contains(char::is_control))
    );
    parameters.extend(
        more.iter()
            .map(|(name, value)| ((*name).to_owned(), (*value).to_owned())),
    );
    Settings::new(&parameters.into_iter().collect()).map_err(|why| why.0)
}

#[test]
fn what_a_cluster_cannot_run_is_refused_with_its_cause() {
    let tpm = |backend| format!("<tpm><backend {backend}/></tpm>");
    for (xml, why) in [
        ("<network/>".to_owned(), "not a <domain>"),
        ("<domain".to_owned(), "not valid XML"),
        ("<a b='/>'>".repeat(50_000), "nests"),
        (xml("", "").replace("web", "../web"), "<name>"),
        (
            xml("", "").replace(">2<", ">99999999999999999<"),
            "<memory>",
        ),
        (xml(&"<a/>".repeat(20_000), ""), "more than 48000 bytes"),
        (xml("<os firmware='efi'/>", ""), "firmware variables"),
        (xml("", &tpm("type='emulator'")), "persistent_state"),
        (xml("", &tpm("type='passthrough'")), "TPM of one host"),
        (xml("", "<graphics passwd='x'/>"), "password"),
        (xml("", "<hostdev/>"), "live=no"),
        (xml("", IMAGE), "--fence none"),
        (xml("", &LUN.replace("disk/by-id/wwn-1", "sdb")), "by-id"),
    ] {
        let refusal = settings(&xml, &[]).err().unwrap_or_default();
        assert!(refusal.contains(why), "{why}: {refusal}");
    }
    for wrong in [
        ("memory", "1"),
        ("uri", "--help"),
        ("live", "maybe"),
        ("colour", "red"),
    ] {
        let refusal = settings(&xml("", ""), &[wrong]).err().unwrap_or_default();
        assert!(refusal.contains(wrong.0), "{refusal}");
    }
}

#[test]
fn block_devices_are_reserved_unless_other_disks_are_named_or_none() {
    let reserved =
        |devices: &str, more: &[(&str, &str)]| settings(&xml("", devices), more).unwrap().reserved;
    assert_eq!(reserved(LUN, &[]), ["/dev/disk/by-id/wwn-1"]);
    assert_eq!(reserved(LUN, &[("fence", "/dev/below")]), ["/dev/below"]);
    assert_eq!(
        reserved(IMAGE, &[("fence", "/dev/below,none")]),
        ["/dev/below"]
    );
    assert!(reserved(LUN, &[("fence", "none")]).is_empty());
    assert!(reserved(IMAGE, &[("within", "/srv/vm")]).is_empty());
}

#[test]
fn a_long_definition_survives_its_parts_and_gets_the_same_identity_everywhere() {
    let words = "ü & '\n".repeat(900);
    let outer = format!(
        "<description>{}</description><on_crash>restart</on_crash>\
         <metadata><os:info xmlns:os='urn:os'><os:is id='12'/></os:info></metadata>",
        words.replace('&', "&amp;")
    );
    let definition = settings(&xml(&outer, "<interface/><interface/>"), &[])
        .unwrap()
        .definition;
    assert_eq!(definition.memory(), 2048);
    let given = definition.for_libvirt("alpha/web").unwrap();
    assert_eq!(given, definition.for_libvirt("alpha/web").unwrap());
    let document = roxmltree::Document::parse(&given).unwrap();
    let all = |name: &str| -> Vec<_> {
        document
            .descendants()
            .filter(|one| one.has_tag_name(name))
            .collect()
    };
    assert_eq!(all("description")[0].text(), Some(words.as_str()));
    assert_eq!(all("is")[0].tag_name().namespace(), Some("urn:os"));
    assert_eq!(all("guest")[0].attribute("owner"), Some("alpha/web"));
    assert_eq!((all("uuid").len(), all("on_crash").len()), (1, 0));
    assert_ne!(
        all("mac")[0].attribute("address"),
        all("mac")[1].attribute("address")
    );
}
