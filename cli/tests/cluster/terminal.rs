//! What `status`, `why`, `history` and `events` print on a pseudo-terminal, and into a pipe.

use crate::fixtures::history::cluster_with_web_on_a;
use crate::fixtures::virtual_server::make_network;
use crate::namespace::run_in_namespace;
use crate::world::{World, until};
use nix::pty::{Winsize, openpty};
use std::fs::File;
use std::io::{BufRead, BufReader, Write};

/// Runs `line` on a terminal of this size, and returns what it printed.
#[expect(clippy::print_stdout, reason = "shown only if the test fails")]
fn on_terminal(world: &World, host: &str, line: &str, (ws_col, ws_row): (u16, u16)) -> String {
    let size = Winsize {
        ws_row,
        ws_col,
        ws_xpixel: 0,
        ws_ypixel: 0,
    };
    let terminal = openpty(&size, None).unwrap();
    let mut slave = File::from(terminal.slave);
    let mut command = world.text_command(host, &format!("--color never {line}"));
    command.stdout(slave.try_clone().unwrap());
    // Another test's service may inherit the terminal and keep it open, so a NUL marks the end.
    let writer = std::thread::spawn(move || {
        let status = command.status();
        slave.write_all(&[0]).unwrap();
        status.unwrap().code()
    });
    let mut master = BufReader::new(File::from(terminal.master));
    let mut bytes = Vec::new();
    master.read_until(0, &mut bytes).unwrap();
    let text = String::from_utf8(bytes).unwrap().replace(['\r', '\0'], "");
    println!("$ qctl {line}\n{text}");
    assert!(matches!(writer.join().unwrap(), Some(0 | 36)));
    text
}

/// Asserts that the terminal folds no line within a word, unless that word fills a whole row.
#[track_caller]
fn assert_fits(text: &str, columns: usize) {
    for line in text.lines() {
        let characters = Vec::from_iter(line.chars());
        let rows = Vec::from_iter(characters.chunks(columns));
        let is_clean = |[row, next]: &[&[char]; 2]| {
            row.ends_with(&[' ']) || next.starts_with(&[' ']) || !row.contains(&' ')
        };
        assert!(rows.array_windows().all(is_clean), "{line}");
    }
}

#[test]
#[ignore = "slow"]
fn reports_fit_the_terminal_and_keep_commands_whole() {
    let world = cluster_with_web_on_a();
    let reason = "the power supply of the first machine is to be replaced during the afternoon";
    world
        .run("a", &["group", "move", "web", "b", "--reason", reason])
        .done();
    world.kill_host("b");
    until("the failover", || {
        let status = world.text("a", "status");
        (status.contains("web  is online on a") && status.contains("qctl node evict b"))
            .then_some(())
    });
    until("an entry", || {
        world.text("a", "history").contains("  down ").then_some(())
    });

    // A serial console reports no size.
    for (size, columns) in [((80, 24), 80), ((60, 24), 60), ((0, 0), 80)] {
        let status = on_terminal(&world, "a", "status", size);
        assert_fits(&status, columns);
        assert!(status.contains("qctl cluster start") && status.contains("qctl node evict b"));
        for line in ["why", "history", "history web", "events"] {
            let text = on_terminal(&world, "a", line, size);
            assert_fits(&text, columns);
            assert!(text.contains(" (UTC+05:45)\n") && !text.contains("+05:45  "));
        }
    }

    let piped = world.text("a", "events");
    assert!(piped.contains(reason), "{piped}");
    assert!(
        piped.lines().all(|line| &line[23..31] == "+05:45  "),
        "{piped}"
    );
    assert!(on_terminal(&world, "a", "events web --json", (80, 24)).contains(reason));
}

#[test]
fn status_summarises_200_groups() {
    run_in_namespace("terminal::status_summarises_200_groups", check_200_groups);
}

fn check_200_groups() {
    make_network();
    let world = World::cluster(&["a"]);
    let mut config = "cluster = 'alpha'\n[groups.shop]\nwanted = false\n\
        [groups.shop.resources.address]\nkind = 'address'\nparameters.address = '10.9.0.50/24'\n"
        .to_owned();
    for number in 0..198 {
        config += &format!("[groups.idle{number}]\nwanted = false\n");
    }
    let file = world.file("cluster.toml");
    std::fs::write(&file, config).unwrap();
    world
        .run_line("a", &format!("config apply {file:?} --yes"))
        .done();
    world
        .run_line("a", "group create web -- false")
        .created_a_failing_group();

    let brief = until("the failure", || {
        Some(on_terminal(&world, "a", "status", (80, 24)))
            .filter(|text| text.contains("GROUPS  ! web") && text.starts_with("alpha  DOWN: web"))
    });
    assert_fits(&brief, 80);
    assert!(brief.lines().count() < 24);
    assert_eq!(brief.matches("as seen by a").count(), 1);
    assert!(brief.contains("199 other groups: 199 stopped   to list them: qctl status --all"));

    // The verdict has scrolled away, and is repeated.
    let all = on_terminal(&world, "a", "status --all", (80, 24));
    assert_eq!(
        all.split("\n\n").next(),
        all.trim_end().rsplit("\n\n").next()
    );
    for text in [all, on_terminal(&world, "a", "group list", (80, 24))] {
        assert_eq!(text.matches(" idle").count(), 198);
        assert!(text.contains("  shop     10.9.0.50  is stopped"));
    }
    let piped = world.text("a", "status");
    assert_eq!(piped.matches(" idle").count(), 198);
    assert_eq!(piped.matches("as seen by a").count(), 1);
    assert!(piped.contains("\n          shop     is stopped"), "{piped}");
}
