//! Which commands hand their work to a daemon. The tests only read them.

use super::TestDir;
use quorum_resources::kinds::handed_on::detect_on_this_node;
use std::collections::BTreeMap;

fn delegates(dir: &TestDir, command: &str) -> bool {
    let directory = dir.path().display().to_string();
    let parameters = [
        ("command".into(), command.into()),
        ("directory".into(), directory),
    ];
    detect_on_this_node("command", &BTreeMap::from(parameters)).is_some()
}

fn script_delegates(dir: &TestDir, code: &str) -> bool {
    std::fs::write(dir.path().join("outer"), format!("#!/bin/sh\n{code}\n")).unwrap();
    delegates(dir, "./outer")
}

#[test]
fn options_and_wrappers_do_not_hide_a_start() {
    let dir = TestDir::new();
    for command in [
        "/usr/bin/docker-compose -f stack.yml up -d",
        "docker-compose -p logs --env-file=a up",
        "docker --context prod compose --profile a run web",
        "docker container run web",
        "/snap/bin/docker.compose up",
        "docker compose watch",
        "start-stop-daemon --start --exec /usr/bin/docker-compose -- -f a.yml up",
        "docker service create web",
        "env A=1 nice -n 5 docker run web",
        "sudo -u docker timeout 1h docker start -a web",
        "su shop -c 'cd /srv && A=1 docker compose up'",
        "nerdctl -n shop run web",
        "podman --remote run web",
        "virsh -c qemu:///system start mail",
        "systemctl enable --now web",
        "service web start",
    ] {
        assert!(delegates(&dir, command), "{command}");
        assert!(script_delegates(&dir, command), "in a script: {command}");
    }
}

#[test]
fn scripts_are_followed_through_variables_and_other_scripts() {
    let dir = TestDir::new();
    dir.write_script("lib/inner", "#!/bin/sh\ndocker run web\n");
    std::fs::write(dir.path().join("plain"), "docker run web\n").unwrap();
    for code in [
        "exec docker-compose \\\n -f \"/srv/my shop/a.yml\" \\\n up",
        "COMPOSE=\"sudo docker compose -f a.yml\"\n$COMPOSE up",
        "D=$(command -v docker)\n\"${D}\" run web",
        "${ENGINE:-docker} $OPTIONS run web",
        "id=\"$(docker run -d web)\"",
        "up() { docker-compose -f ${FILE} \"$@\"; }",
        "\"$(dirname \"$0\")/lib/inner\"",
        "cd lib\n./inner",
        ". ./plain",
        "bash -e plain",
        "eval \"$(printf %b 'cd lib\\n./inner')\"",
    ] {
        assert!(script_delegates(&dir, code), "{code}");
    }
}

#[test]
fn reading_from_docker_is_allowed() {
    let dir = TestDir::new();
    for command in [
        "traefik --providers.docker.endpoint=unix:///run/docker.sock",
        "docker events --filter event=start",
        "docker compose -f up logs -f",
        "docker-compose $OPTIONS ps",
        "docker container inspect run",
        "podman run --rm --cgroups=disabled -v /run/docker.sock:/s web sh -c true",
        "systemctl --quiet is-active $UNIT",
        "ssh other docker run web",
    ] {
        assert!(!delegates(&dir, command), "{command}");
        assert!(!script_delegates(&dir, command), "in a script: {command}");
    }
    for text in ["echo 'no; docker run it'", "cat <<END\ndocker run web\nEND"] {
        assert!(!script_delegates(&dir, text), "{text}");
    }
}

#[test]
fn endless_scripts_are_searched_to_an_end() {
    let dir = TestDir::new();
    let nested = "$(".repeat(10_000);
    let growing = "A=$A$A\n".repeat(20_000);
    for code in [
        "./outer",
        "sh /dev/zero",
        "A='$B $B'\nB='$ $A $A'\n$A",
        &nested,
        &growing,
    ] {
        assert!(!script_delegates(&dir, code));
    }
}
