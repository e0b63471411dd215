//! HTTPS certificates that expire or cannot be served.

use crate::curl::{curl, send};
use crate::fixtures::access::address;
use crate::world::{World, until};
use data_encoding::BASE64;
use rcgen::{CertificateParams, KeyPair};
use std::path::Path;
use time::{Duration, OffsetDateTime};

fn write_pem(path: &Path, label: &str, der: &[u8]) {
    let lines: Vec<_> = der.chunks(48).map(|line| BASE64.encode(line)).collect();
    let lines = lines.join("\n");
    let new = path.with_extension("new");
    std::fs::write(
        &new,
        format!("-----BEGIN {label}-----\n{lines}\n-----END {label}-----\n"),
    )
    .unwrap();
    std::fs::rename(new, path).unwrap();
}

#[test]
fn an_expiring_certificate_is_a_problem_and_an_invalid_one_does_not_replace_it() {
    let world = World::cluster(&["a", "b"]);
    let (chain, key, trusted) = (
        world.file("chain"),
        world.file("key"),
        world.file("trusted"),
    );
    let (pair, address) = (KeyPair::generate().unwrap(), address(&world, "a"));
    write_pem(&key, "PRIVATE KEY", pair.serialized_der());
    // Installs a certificate that lasts 90 days, and returns its end date.
    let install = |days_left| {
        let mut parameters = CertificateParams::new([address.replace(":3345", "")]).unwrap();
        parameters.not_after = OffsetDateTime::now_utc() + Duration::days(days_left);
        parameters.not_before = parameters.not_after - Duration::days(90);
        write_pem(
            &chain,
            "CERTIFICATE",
            parameters.self_signed(&pair).unwrap().der(),
        );
        parameters.not_after.date().to_string()
    };
    let wait_for_problem = |host, text: &str| {
        until(text, || {
            let status = world.run(host, &["status"]).document;
            status["problems"].to_string().contains(text).then_some(())
        });
    };
    let finding = |text: &str| {
        let check = world.run_line("a", "cluster check").document;
        let mut findings = check["findings"].as_array().unwrap().iter();
        let found = findings.find(|one| one["text"].as_str().unwrap().contains(text));
        found.unwrap_or_else(|| panic!("{text}: {check}")).clone()
    };

    let end = install(10);
    std::fs::copy(&chain, &trusted).unwrap();
    let files = format!("--certificate {} --key {}", chain.display(), key.display());
    let opened = world.run_line("a", &format!("access open {files}")).done();
    assert!(
        opened["certificate_until"]
            .as_str()
            .unwrap()
            .starts_with(&end)
    );
    let expiring = format!("the HTTPS certificate of b expires at {end}");
    wait_for_problem("a", &expiring);
    assert_eq!(finding(&expiring)["good"], false);

    for (days_left, why) in [(-1, "expired at"), (91, "is not valid before")] {
        install(days_left);
        wait_for_problem(
            "b",
            &format!("of a was not replaced, because the new one {why}"),
        );
        let mut request = curl();
        request.arg("--cacert").arg(&trusted);
        assert_eq!(send(request.arg(format!("https://{address}/"))).status, 200);
    }

    let valid = format!("is valid until {}", install(89));
    world.until_healthy("a");
    assert_eq!(finding(&valid)["good"], true);
    assert!(world.text("a", "access list").contains(&valid));
}

#[test]
fn a_missing_certificate_and_an_occupied_port_are_problems() {
    let world = World::cluster(&["a", "b"]);
    let expect_problem = |text: &str| {
        until(text, || {
            let status = world.run_line("a", "status").document;
            status["problems"].to_string().contains(text).then_some(())
        });
        let check = world.run_line("a", "cluster check").document;
        assert!(check["findings"].to_string().contains(text), "{check}");
    };
    let missing = world.file("missing").display().to_string();
    world.run_line(
        "a",
        &format!("access open --certificate {missing} --key {missing}"),
    );
    expect_problem(&format!("of b cannot be loaded: {missing}"));

    let occupant = std::net::TcpListener::bind(address(&world, "b")).unwrap();
    world.run_line("a", "access open");
    expect_problem("of b cannot be served on");
    drop(occupant);
    world.until_healthy("a");
}
