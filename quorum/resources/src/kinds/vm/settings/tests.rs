use super::super::{Machine, check_change};
use super::{Definition, STRICT, Settings};
use crate::kinds::Place;
use std::collections::BTreeMap;
use test_support::Scratch;

const LUN: &str = "<disk type='block'><source dev='/dev/disk/by-id/wwn-1'/></disk>";
const IMAGE: &str =
    "<disk type='file'><driver cache='none'/><source file='/srv/vm/web.img'/></disk>";

fn xml(outer: &str, devices: &str) -> String {
    format!(
        "<domain type='kvm'>\n <name>web</name>\n <!-- </a> -->\n <memory unit='GiB'>2</memory>{outer}<devices>{devices}</devices></domain>"
    )
}

fn parameters(xml: &str, more: &[(&str, &str)]) -> Result<BTreeMap<String, String>, String> {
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
    Ok(parameters.into_iter().collect())
}

/// The settings of a new guest.
fn settings(xml: &str, more: &[(&str, &str)]) -> Result<Settings, String> {
    let parameters = parameters(xml, more)?;
    check_change(None, &parameters).map_err(|why| why.0)?;
    Settings::new(&parameters).map_err(|why| why.0)
}

#[test]
fn unsupported_definitions_are_refused_with_the_cause() {
    let tpm = |backend| format!("<tpm><backend {backend}/></tpm>");
    for (xml, why) in [
        ("<network/>".to_owned(), "not a <domain>"),
        ("<domain".to_owned(), "not valid XML"),
        ("<a b='/>'>".repeat(50_000), "is nested"),
        (xml("", "").replace("web", "../web"), "<name>"),
        (
            xml("", "").replace(">2<", ">99999999999999999<"),
            "<memory>",
        ),
        (xml(&"<a/>".repeat(20_000), ""), "exceeds 48000 bytes"),
        (xml("<os firmware='efi'/>", ""), "firmware variables"),
        (xml("", &tpm("type='emulator'")), "persistent_state"),
        (xml("", &tpm("type='passthrough'")), "a host TPM"),
        (xml("", "<graphics passwd='x'/>"), "password"),
        (xml("", "<hostdev/>"), "live=no"),
        (xml("", IMAGE), "--fence none"),
        (
            xml("<os><loader type='pflash'>/efi.fd</loader></os>", ""),
            "/efi.fd cannot be reserved",
        ),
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
fn waiver_admits_unreservable_but_not_host_local_storage() {
    let disk = |kind: &str, inner: &str| {
        format!("<disk type='{kind}'><driver cache='none'/>{inner}</disk>")
    };
    let nbd = |host: &str| {
        disk(
            "network",
            &format!("<source protocol='nbd'><host {host}/></source>"),
        )
    };
    let data = "<source dev='/dev/disk/by-id/wwn-1'><dataStore type='file'><source file='/srv/d'/></dataStore></source>";
    let waived = [("fence", "none")];
    for device in [
        nbd("name='nas'"),
        disk("file", "<source file='/srv/a'/><shareable/>"),
        disk("block", data),
        disk("volume", "<source pool='p' volume='v'/>"),
        "<filesystem type='mount'><source dir='/srv/a'/></filesystem>".to_owned(),
        "<memory model='nvdimm'><source><path>/srv/a</path></source></memory>".to_owned(),
    ] {
        let refusal = settings(&xml("", &device), &[]).err().unwrap_or_default();
        assert!(refusal.contains("--fence none"), "{device}: {refusal}");
        assert_eq!(settings(&xml("", &device), &waived).err(), None, "{device}");
    }
    for device in [
        nbd("name='localhost'"),
        nbd("transport='unix' socket='/run/nbd'"),
        disk("nvme", "<source type='pci'/>"),
        disk("vhostvdpa", "<source dev='/dev/vhost-vdpa-0'/>"),
        disk("future", "<source somewhere='x'/>"),
    ] {
        let refusal = settings(&xml("", &device), &waived)
            .err()
            .unwrap_or_default();
        assert!(
            refusal.contains("is local to one host"),
            "{device}: {refusal}"
        );
    }
}

#[test]
fn firmware_variables_on_a_server_and_memory_in_cells_are_accepted() {
    let outer = "<os firmware='efi'><nvram type='network'><source protocol='iscsi' name='iqn.x/1'/></nvram></os>\
                 <cpu><numa><cell memory='1' unit='GiB'/><cell memory='1024'/></numa></cpu>";
    let xml = xml(outer, "").replace("<memory unit='GiB'>2</memory>", "");
    let settings = settings(&xml, &[("fence", "none")]).unwrap();
    assert_eq!(settings.definition.memory(), 1025);
}

#[test]
fn existing_hazards_are_tolerated_and_new_ones_refused() {
    let cached = IMAGE.replace("<driver cache='none'/>", "");
    let cookie = "<disk type='network'><source protocol='http' name='x'><cookies><cookie name='a'>b</cookie></cookies></source><readonly/></disk>";
    for (device, why) in [
        (cached.as_str(), "cache='none'"),
        (cookie, "<cookie>"),
        ("<shmem/>", "live=no"),
    ] {
        let with = |devices: &str, more| {
            parameters(&xml("", devices), &[("fence", "none"), more]).unwrap()
        };
        let old = with(device, ("agent", "no"));
        assert!(
            check_change(None, &old).unwrap_err().0.contains(why),
            "{why}"
        );
        assert_eq!(
            check_change(Some(&old), &with(device, ("agent", "yes"))),
            Ok(())
        );
        assert_eq!(crate::kinds::check("vm", &old), Ok(()));
        assert!(check_change(Some(&with(LUN, ("agent", "no"))), &old).is_err());
    }
}

#[test]
fn fence_setting_leaves_luns_unreserved_only_for_legacy_guests() {
    let folder = Scratch::dir();
    let [one, two] = ["one", "two"].map(|name| format!("emu:{}/{name}?nexus=a", folder.display()));
    let luns = [&one, &two]
        .map(|lun| LUN.replace("/dev/disk/by-id/wwn-1", lun))
        .concat();
    let reserved = |more: &[(&str, &str)]| {
        let parameters = parameters(&xml("", &format!("{luns}{IMAGE}")), more).unwrap();
        let place = Place {
            parameters,
            ..Place::default()
        };
        Machine::new(place).unwrap().disks_to_reserve().unwrap()
    };
    let both = [one.as_str(), two.as_str()];
    assert_eq!(reserved(&[]), both);
    assert_eq!(reserved(&[(STRICT, "yes"), ("fence", "none")]), both);
    assert_eq!(reserved(&[(STRICT, "yes"), ("fence", &one)]), both);
    assert!(reserved(&[("fence", "none")]).is_empty());
    assert_eq!(reserved(&[("fence", &one)]), [one.as_str()]);
}

#[test]
fn long_definition_round_trips_and_gets_a_derived_identity() {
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
    let given = definition.domain_to_boot("alpha/web").to_string();
    let edited = Definition::parse(&definition.indented()).unwrap();
    assert_eq!(edited.parameters(), definition.parameters());
    let document = roxmltree::Document::parse(&given).unwrap();
    let all = |name: &str| -> Vec<_> {
        document
            .descendants()
            .filter(|one| one.has_tag_name(name))
            .collect()
    };
    assert_eq!(all("description")[0].text(), Some(words.as_str()));
    assert_eq!(all("is")[0].tag_name().namespace(), Some("urn:os"));
    assert_eq!((all("uuid").len(), all("on_crash").len()), (1, 0));
    assert_ne!(
        all("mac")[0].attribute("address"),
        all("mac")[1].attribute("address")
    );
}

#[test]
fn unfenced_locations_are_images_and_servers_but_not_luns() {
    let remote = "<disk type='network'><source protocol='rbd' name='pool/web'>\
        <host name='2001:db8::1' port='6789'/><host name='ceph'/></source></disk>";
    let parameters = parameters(&xml("", &[LUN, IMAGE, remote].concat()), &[]).unwrap();
    let (paths, servers) = super::super::unfenced_locations(&parameters);
    assert_eq!(paths, ["/srv/vm/web.img"]);
    assert_eq!(servers, ["[2001:db8::1]:6789", "ceph"]);
}
