//! Tests of an address resource next to the host's own addresses, and of what its clients observe.

use super::namespace::{Neighbour, run_in_namespace, run_on_host};
use super::{TestDir, error_of, ignore_progress, place, refusal};
use quorum_resources::kinds::{Kind, address};
use std::net::TcpListener;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use test_support::wait_until;

/// A script that answers ARP and neighbour solicitations for an address after a delay. Its
/// arguments begin with the interface, the address and the delay in seconds.
const LATE_RESPONDER_SCRIPT: &str = r#"
import os, socket, struct, sys, time
name, address, late = sys.argv[1], sys.argv[2], float(sys.argv[3])
wire = socket.socket(socket.AF_PACKET, socket.SOCK_RAW, socket.htons(3))
wire.bind((name, 0))
mac = wire.getsockname()[4]
if ":" in address:
    wanted = socket.inet_pton(socket.AF_INET6, address)
    icmp = socket.socket(socket.AF_INET6, socket.SOCK_RAW, socket.IPPROTO_ICMPV6)
    icmp.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_MULTICAST_HOPS, 255)
    everybody = ("ff02::1", 0, 0, socket.if_nametoindex(name))
else:
    wanted = socket.inet_aton(address)
print("ready", flush=True)
while not os.path.exists(sys.argv[4]):
    time.sleep(0.005)
while True:
    frame = wire.recv(2048)
    kind, asks = frame[12:14].hex(), frame[20:22] == bytes([0, 1])
    if kind == "0806" and asks and frame[38:42] == wanted and frame[28:32] != wanted:
        time.sleep(late)
        head = frame[6:12] + mac + bytes.fromhex("0806 0001 0800 0604 0002")
        wire.send(head + mac + wanted + frame[22:28] + frame[28:32])
    if kind == "86dd" and frame[54] == 135 and frame[62:78] == wanted:
        time.sleep(late)
        head = struct.pack("!BBHI", 136, 0, 0, 0x20000000)
        icmp.sendto(head + wanted + bytes([2, 1]) + mac, everybody)
"#;

/// The host is 10.0.0.51 and fd00::51 on `client0`, its client 10.0.0.1 and fd00::1.
pub(crate) fn client() -> Neighbour {
    let client = Neighbour::behind_interface("client0");
    run_on_host(
        "ip address add 10.0.0.51/24 dev client0; ip address add fd00::51/64 dev client0 nodad",
    );
    client.run("ip address add 10.0.0.1/24 dev wire; ip address add fd00::1/64 dev wire nodad");
    client
}

fn resource(address: &str) -> Box<dyn Kind> {
    address::new(place("address", &[("address", address)])).unwrap()
}

fn resource_on_interface(address: &str, interface: &str) -> Box<dyn Kind> {
    let parameters = [("address", address), ("interface", interface)];
    address::new(place("address", &parameters)).unwrap()
}

/// Extracts the MAC address from the output of `ip -brief link`.
fn parse_mac(of: &str) -> String {
    of.split_whitespace().nth(2).unwrap().to_owned()
}

/// The addresses of the host as `ip` prints them.
pub(crate) fn addresses() -> String {
    run_on_host("ip -oneline address show client0 scope global")
}

#[test]
fn invalid_parameters_are_refused_up_front() {
    let refused = |parameters: &[(&str, &str)]| refusal(address::new(place("address", parameters)));
    assert!(refused(&[]).contains("address=10.0.0.50/24"));
    assert!(refused(&[("address", "10.0.0.50")]).contains("needs a prefix length"));
    assert!(
        refused(&[("address", "10.0.0.50/24"), ("nic", "eth0")])
            .contains("unknown parameter \"nic\"")
    );
    assert!(refused(&[("address", "fe80::1/64")]).contains("interface=eth0"));
}

#[test]
fn clients_reach_the_address_on_its_new_host() {
    run_in_namespace("address::clients_reach_the_address_on_its_new_host", || {
        let client = client();
        let own = parse_mac(&run_on_host("ip -brief link show client0"));
        let service = TcpListener::bind("[::]:0").unwrap();
        let port = service.local_addr().unwrap().port();
        for address in ["10.0.0.50", "fd00::50"] {
            // The client has a fresh neighbour entry that points to another machine.
            client.run(&format!(
                "ip neighbour replace {address} lladdr 02:00:00:00:00:99 dev wire nud reachable"
            ));
            let connect = format!("exec 3<>/dev/tcp/{address}/{port}");
            let prefix = if address.contains(':') { 64 } else { 24 };
            let mut resource = resource(&format!("{address}/{prefix}"));
            resource.start(&mut ignore_progress).unwrap();
            let knows = || {
                client
                    .run(&format!("ip neighbour show {address}"))
                    .contains(&own)
            };
            wait_until("the client has heard of it", knows);
            assert!(client.succeeds(&connect), "{address}");
            resource.check(true).unwrap();
            resource.start(&mut ignore_progress).unwrap();

            // Use a second instance of the resource. In production, the monitor process performs
            // this step and shares no state with the worker.
            let mut in_monitor = self::resource(&format!("{address}/{prefix}"));
            in_monitor.silence().unwrap();
            in_monitor.silence().unwrap();
            assert!(!addresses().contains(address));
            assert!(error_of(resource.check(false)).contains("was removed from"));
            in_monitor.restore().unwrap();
            assert!(client.succeeds(&connect), "{address}");
            resource.check(false).unwrap();

            resource.stop(&mut ignore_progress).unwrap();
            resource.stop(&mut ignore_progress).unwrap();
            in_monitor.clear().unwrap();
            assert!(!addresses().contains(address));
        }
    });
}

#[test]
fn announcement_is_repeated_for_clients_that_missed_it() {
    run_in_namespace(
        "address::announcement_is_repeated_for_clients_that_missed_it",
        || {
            let client = client();
            let own = parse_mac(&run_on_host("ip -brief link show client0"));
            let mut resource = resource("10.0.0.50/24");
            resource.start(&mut ignore_progress).unwrap();
            client.run(
                "ip neighbour replace 10.0.0.50 lladdr 02:00:00:00:00:99 dev wire nud reachable",
            );
            // The client sends no query, so only a repeated announcement can update its neighbour
            // cache.
            let knows = || client.run("ip neighbour show 10.0.0.50").contains(&own);
            wait_until("the client has heard of it", knows);

            resource.stop(&mut ignore_progress).unwrap();
            assert!(!addresses().contains("10.0.0.50"));
        },
    );
}

#[test]
fn address_in_use_is_refused_and_its_holder_named() {
    let test = "address::address_in_use_is_refused_and_its_holder_named";
    run_in_namespace(test, || {
        let client = client();
        let holder = parse_mac(&client.run("ip -brief link show wire"));
        client
            .run("ip address add 10.0.0.50/24 dev wire; ip address add fd00::50/64 dev wire nodad");
        let before = addresses();
        for address in ["10.0.0.50/24", "fd00::50/64"] {
            let mut resource = resource(address);
            let why = error_of(resource.start(&mut ignore_progress));
            assert!(why.contains("is in use") && why.contains(&holder), "{why}");
            assert_eq!(error_of(resource.restore()), why);
        }
        assert_eq!(addresses(), before);
    });
}

#[test]
fn an_address_is_taken_from_a_lost_machine_whose_kernel_still_answers() {
    let test = "address::an_address_is_taken_from_a_lost_machine_whose_kernel_still_answers";
    run_in_namespace(test, || {
        let client = client();
        let hung = Neighbour::behind_interface("hung0");
        run_on_host(
            "ip link add lan type bridge; ip link set lan up; ip address flush dev client0; \
             ip link set client0 master lan; ip link set hung0 master lan; ip address add 10.0.0.51/24 dev lan",
        );
        // The cluster knows the hung machine by an address on another network.
        hung.run("ip address add 10.0.0.50/24 dev wire; ip address add 203.0.113.2/32 dev lo");
        let theirs = parse_mac(&hung.run("ip -brief link show wire"));
        let own = parse_mac(&run_on_host("ip -brief link show lan"));
        // The connection is refused, but the client learns the hung machine's MAC address.
        client.run("(exec 3<>/dev/tcp/10.0.0.50/9) 2>/dev/null || true");
        let knows = |mac: &str| client.run("ip neighbour show 10.0.0.50").contains(mac);
        assert!(knows(&theirs));

        let lost = |address: &str| {
            let mut place = place("address", &[("address", "10.0.0.50/24")]);
            place.silent = vec![address.parse().unwrap()];
            address::new(place).unwrap()
        };
        // The start fails if another machine holds the address, unless that machine is the node
        // that the cluster has lost.
        let why = error_of(lost("203.0.113.3").start(&mut ignore_progress));
        assert!(why.contains("is in use"), "{why}");

        let service = TcpListener::bind("0.0.0.0:0").unwrap();
        let port = service.local_addr().unwrap().port();
        let reaches = || client.succeeds(&format!("exec 3<>/dev/tcp/10.0.0.50/{port}"));
        let mut messages = Vec::new();
        let mut resource = lost("203.0.113.2");
        resource
            .start(&mut |words| messages.push(words.to_owned()))
            .unwrap();
        assert!(
            messages[0].starts_with(&format!("taken over from {theirs}")),
            "{messages:?}"
        );
        wait_until("the client has heard of it", || knows(&own));
        assert!(reaches());
        // A client that resolves the address again may get the hung machine's reply first.
        client.run(&format!(
            "ip neighbour replace 10.0.0.50 lladdr {theirs} dev wire nud reachable"
        ));
        wait_until("the client has heard of it again", || knows(&own));
        assert!(reaches());
        resource.stop(&mut ignore_progress).unwrap();
    });
}

#[test]
fn removing_the_address_affects_no_other_address() {
    run_in_namespace(
        "address::removing_the_address_affects_no_other_address",
        || {
            let _client = client();
            // As on most hosts, removing a primary address also removes the secondary ones of its
            // network.
            run_on_host("echo 0 >/proc/sys/net/ipv4/conf/client0/promote_secondaries");
            run_on_host("ip address add 10.0.0.52/24 dev client0");
            let before = addresses();
            let mut first = resource("10.0.0.50/24");
            let mut second = resource("10.0.0.60/24");
            first.start(&mut ignore_progress).unwrap();
            second.start(&mut ignore_progress).unwrap();
            first.stop(&mut ignore_progress).unwrap();
            second.check(false).unwrap();
            second.stop(&mut ignore_progress).unwrap();
            assert_eq!(addresses(), before);

            // Conversely, changes to the host's addresses do not affect the resource.
            first.start(&mut ignore_progress).unwrap();
            run_on_host("ip address del 10.0.0.51/24 dev client0");
            assert!(!addresses().contains("10.0.0.52"), "{}", addresses());
            first.check(false).unwrap();
            run_on_host("ip address add 10.0.0.51/24 dev client0");
            first.stop(&mut ignore_progress).unwrap();
            assert!(addresses().contains("10.0.0.51"));
        },
    );
}

#[test]
fn an_address_of_the_host_itself_is_left_alone() {
    run_in_namespace(
        "address::an_address_of_the_host_itself_is_left_alone",
        || {
            let _client = client();
            let before = addresses();
            for address in ["10.0.0.51/24", "fd00::51/64"] {
                let mut resource = resource(address);
                let why = error_of(resource.start(&mut ignore_progress));
                assert!(why.contains("this host's own address on client0"), "{why}");
                resource.stop(&mut ignore_progress).unwrap();
                resource.silence().unwrap();
                resource.clear().unwrap();
            }
            assert_eq!(addresses(), before);
        },
    );
}

#[test]
fn an_interface_that_fails_or_goes_fails_the_check() {
    run_in_namespace(
        "address::an_interface_that_fails_or_goes_fails_the_check",
        || {
            let client = client();
            let mut resource = resource("10.0.0.50/24");
            resource.start(&mut ignore_progress).unwrap();
            client.run("ip link set wire down");
            wait_until("the host has noticed", || resource.check(false).is_err());
            assert!(error_of(resource.check(false)).contains("client0 has no link"));
            assert!(error_of(resource.restore()).contains("client0 has no link"));
            assert!(resource.cannot_run_here());
            client.run("ip link set wire up");
            wait_until("the host has noticed", || resource.check(false).is_ok());
            run_on_host("ip link set client0 down");
            assert!(error_of(resource.check(false)).contains("client0 is administratively down"));
            run_on_host("ip link del client0");
            assert!(error_of(resource.check(false)).contains("no longer exists"));
            resource.stop(&mut ignore_progress).unwrap();
            assert!(
                error_of(resource.start(&mut ignore_progress))
                    .contains("no networks are configured")
            );
        },
    );
}

#[test]
fn a_network_that_the_host_is_not_in_needs_the_interface() {
    run_in_namespace(
        "address::a_network_that_the_host_is_not_in_needs_the_interface",
        || {
            let client = client();
            client.run("ip address add 192.0.2.1/24 dev wire");
            let why = error_of(resource("192.0.2.50/24").start(&mut ignore_progress));
            assert!(why.contains("10.0.0.0/24 on client0"), "{why}");
            assert!(why.contains("fd00::/64 on client0"), "{why}");
            let why = error_of(
                resource_on_interface("192.0.2.50/24", "client1").start(&mut ignore_progress),
            );
            assert!(
                why.contains("client1 does not exist; available") && why.contains("client0"),
                "{why}"
            );

            let mut first = resource_on_interface("192.0.2.50/24", "client0");
            let mut second = resource_on_interface("192.0.2.60/24", "client0");
            first.start(&mut ignore_progress).unwrap();
            second.start(&mut ignore_progress).unwrap();
            let service = TcpListener::bind("0.0.0.0:0").unwrap();
            let port = service.local_addr().unwrap().port();
            let reaches = |address| client.succeeds(&format!("exec 3<>/dev/tcp/{address}/{port}"));
            assert!(reaches("192.0.2.50") && reaches("192.0.2.60"));
            first.stop(&mut ignore_progress).unwrap();
            assert!(
                reaches("192.0.2.60"),
                "the way to the clients is not the first one's alone"
            );
            second.stop(&mut ignore_progress).unwrap();
            assert_eq!(run_on_host("ip route show 192.0.2.0/24"), "");

            let why = error_of(
                resource_on_interface("fd01::50/64", "client0").start(&mut ignore_progress),
            );
            assert!(why.contains("fd01::/64"), "{why}");
        },
    );
}

/// Gives the host a single address with a full-length prefix, as clouds and DHCPv6 do.
fn set_single_host_address(address: &str, network: &str) {
    run_on_host(&format!(
        "ip address flush dev client0 scope global; ip address add {address} dev client0; ip route add {network} dev client0"
    ));
}

#[test]
fn slow_holder_keeps_the_address_and_the_next_start_waits_longer() {
    let test = "address::slow_holder_keeps_the_address_and_the_next_start_waits_longer";
    run_in_namespace(test, || {
        let client = client();
        let holder = parse_mac(&client.run("ip -brief link show wire"));
        let folder = TestDir::new();
        let program = folder.write_script("late.py", LATE_RESPONDER_SCRIPT);
        for address in ["10.0.0.50", "fd00::50"] {
            let ready = folder.path().join("ready");
            let ready = ready.display();
            let started = folder.path().join(address);
            let _late = client.spawn(&format!(
                "python3 {program} wire {address} 0.15 {} >{ready}",
                started.display()
            ));
            wait_until("it answers", || folder.read("ready").contains("ready"));
            let prefix = if address.contains(':') { 64 } else { 24 };
            let mut resource = resource(&format!("{address}/{prefix}"));
            let notified = Arc::new(AtomicBool::new(false));
            let flag = Arc::clone(&notified);
            resource.listen(Arc::new(move || flag.store(true, Ordering::SeqCst)));
            // The start succeeds, because no reply to the address probe arrives in time.
            resource.start(&mut ignore_progress).unwrap();
            std::fs::write(&started, "").unwrap();
            wait_until("it is heard", || notified.load(Ordering::SeqCst));
            let why = error_of(resource.check(false));
            assert!(why.contains("is in use") && why.contains(&holder), "{why}");
            assert!(!addresses().contains(address));
            resource.silence().unwrap();
            resource.clear().unwrap();
            assert_eq!(error_of(resource.start(&mut ignore_progress)), why);
            resource.clear().unwrap();
            folder.write_script("ready", "");
        }
    });
}

#[test]
fn later_claimant_is_reported_and_the_address_is_defended() {
    let test = "address::later_claimant_is_reported_and_the_address_is_defended";
    run_in_namespace(test, || {
        let client = client();
        let thief = Neighbour::behind_interface("thief0");
        run_on_host(
            "ip link add lan type bridge; ip link set lan up; ip address flush dev client0; \
             ip link set client0 master lan; ip link set thief0 master lan; ip address add 10.0.0.51/24 dev lan",
        );
        let (own, theirs) = (
            parse_mac(&run_on_host("ip -brief link show lan")),
            parse_mac(&thief.run("ip -brief link show wire")),
        );
        let mut resource = resource("10.0.0.50/24");
        resource.start(&mut ignore_progress).unwrap();
        let knows = |mac: &str| client.run("ip neighbour show 10.0.0.50").contains(mac);
        client.run("(exec 3<>/dev/tcp/10.0.0.50/9) 2>/dev/null || true");
        assert!(knows(&own));
        // Until the second announcement, another machine that claims the address could still be its
        // previous holder.
        for _ in 0..2 {
            client.run(
                "ip neighbour replace 10.0.0.50 lladdr 02:00:00:00:00:99 dev wire nud reachable",
            );
            wait_until("the client has heard of it again", || knows(&own));
        }
        // Another machine takes the address without probing, and sends packets from that address.
        thief.run("ip address add 10.0.0.50/24 dev wire");
        let is_named = || {
            thief.run(
                "ip neighbour flush dev wire; (exec 3<>/dev/tcp/10.0.0.1/9) 2>/dev/null || true",
            );
            resource
                .remark()
                .is_some_and(|output| output.contains(&theirs))
        };
        wait_until("it is noticed", is_named);
        client.run(&format!(
            "ip neighbour replace 10.0.0.50 lladdr {theirs} dev wire nud reachable"
        ));
        wait_until("the client is called back", || {
            thief.run(
                "ip neighbour flush dev wire; (exec 3<>/dev/tcp/10.0.0.1/9) 2>/dev/null || true",
            );
            // The thief's next claim undoes the defence, so watch for the defence before that.
            let end = std::time::Instant::now() + std::time::Duration::from_secs(1);
            std::iter::repeat_with(std::time::Instant::now)
                .take_while(|now| *now < end)
                .any(|_| knows(&own))
        });
        resource.check(false).unwrap();
        resource.stop(&mut ignore_progress).unwrap();
    });
}

#[test]
fn externally_removed_address_is_restored_at_once() {
    let test = "address::externally_removed_address_is_restored_at_once";
    run_in_namespace(test, || {
        let client = client();
        for (address, typed) in [
            ("10.0.0.50", "10.0.0.50/24"),
            ("fd00::50", "fd00::50/64"),
            // Removing this address also removes the route to the clients.
            ("192.0.2.50", "192.0.2.50/24"),
        ] {
            let kind = || resource_on_interface(typed, "client0");
            let mut resource = kind();
            resource.start(&mut ignore_progress).unwrap();
            let is_here = || addresses().contains(&format!(" {address}/"));
            for _ in 0..3 {
                let family = if address.contains(':') { "-6" } else { "-4" };
                // `ip` repeats a flush until no address is left, and gives up if the address keeps
                // reappearing.
                let output = run_on_host(&format!(
                    "ip {family} address flush dev client0 to {address} 2>&1 || true"
                ));
                assert!(
                    output.is_empty() || output.contains("incomplete"),
                    "{output}"
                );
                wait_until("it is back", is_here);
            }
            resource.check(false).unwrap();
            let route = run_on_host(&format!(
                "ip route get 192.0.2.1 from {address} 2>&1 || true"
            ));
            assert!(
                address != "192.0.2.50" || route.contains("dev client0"),
                "{route}"
            );

            // When the monitor removes the address, it does so on purpose. The resource must not
            // restore the address.
            let mut in_monitor = kind();
            in_monitor.silence().unwrap();
            run_on_host(
                "ip address add 10.0.0.99/24 dev client0; ip address del 10.0.0.99/24 dev client0",
            );
            assert!(error_of(resource.check(false)).contains("was removed from"));
            assert!(!is_here());
            in_monitor.restore().unwrap();
            run_on_host(&format!("ip address del {address} dev client0"));
            wait_until("it is back", is_here);
            resource.check(false).unwrap();
            resource.stop(&mut ignore_progress).unwrap();
            assert!(!is_here());
        }
        client.run("ip link set wire down");
    });
}

#[test]
fn host_address_with_a_full_prefix_is_recognized_as_the_hosts() {
    let test = "address::host_address_with_a_full_prefix_is_recognized_as_the_hosts";
    run_in_namespace(test, || {
        let _client = client();
        for (own, network, typed) in [
            ("10.0.0.51/32", "10.0.0.0/24", "10.0.0.51/24"),
            ("fd00::51/128", "fd00::/64", "fd00::51/64"),
        ] {
            set_single_host_address(own, network);
            let before = addresses();
            for kind in [
                resource(typed),
                resource_on_interface(typed, "client0"),
                resource_on_interface(own, "client0"),
            ] {
                let mut kind = kind;
                let why = error_of(kind.start(&mut ignore_progress));
                assert!(why.contains("this host's own address on client0"), "{why}");
                assert!(kind.cannot_run_here());
                // The process that cleans up knows only what the resource recorded in its state
                // file.
                let mut in_monitor = resource_on_interface(typed, "client0");
                in_monitor.silence().unwrap();
                in_monitor.clear().unwrap();
            }
            assert_eq!(addresses(), before);
        }
    });
}

#[test]
fn a_network_is_known_by_the_hosts_routes_as_well() {
    let test = "address::a_network_is_known_by_the_hosts_routes_as_well";
    run_in_namespace(test, || {
        let client = client();
        let service = TcpListener::bind("[::]:0").unwrap();
        let port = service.local_addr().unwrap().port();
        for (own, network, address) in [
            ("10.0.0.51/32", "10.0.0.0/24", "10.0.0.50"),
            ("fd00::51/128", "fd00::/64", "fd00::50"),
        ] {
            set_single_host_address(own, network);
            let prefix = if address.contains(':') { 64 } else { 24 };
            let typed = format!("{address}/{prefix}");
            let mut resource = resource(&typed);
            resource.fits().unwrap();
            resource.start(&mut ignore_progress).unwrap();
            assert!(client.succeeds(&format!("exec 3<>/dev/tcp/{address}/{port}")));
            let mut same = place("address", &[("address", &typed)]);
            same.resource = "other".to_owned();
            let why = error_of(address::new(same).unwrap().start(&mut ignore_progress));
            assert!(why.contains("is already used by web.thing"), "{why}");
            resource.stop(&mut ignore_progress).unwrap();
            assert!(!addresses().contains(address));
        }
    });
}
