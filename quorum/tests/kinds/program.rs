//! Tests of third-party resource types: scripts that the tests write, and the two examples.

use super::namespace::{run_in_namespace, run_on_host};
use super::{TestDir, error_of, ignore_progress, place, refusal};
use quorum_resources::kinds::{Kind, Place, program};
use std::path::Path;
use test_support::wait_until;

/// Creates a resource from this script, with these parameters.
fn script_resource(dir: &TestDir, text: &str, parameters: &[(&str, &str)]) -> Box<dyn Kind> {
    let text = format!("#!/bin/sh\ncd {}\n{text}", dir.path().display());
    program::new(place_of(&dir.write_script("type", &text), parameters)).unwrap()
}

fn place_of(command: &str, parameters: &[(&str, &str)]) -> Place {
    place("program", &[&[("command", command)], parameters].concat())
}

#[test]
fn type_must_be_named_by_an_absolute_path() {
    let refused = |parameters: &[_]| refusal(program::new(place("program", parameters)));
    assert!(refused(&[]).contains("command: expected the program"));
    assert!(refused(&[("command", "queue --fast")]).contains("absolute path"));
    assert!(refused(&[("command", "/queue 'x")]).contains("unclosed quote"));
}

#[test]
fn a_type_gets_an_action_and_json() {
    let dir = TestDir::new();
    let mut thing = script_resource(
        &dir,
        "test $1 = describe && exit 3\ncat > $1",
        &[("size", "9 \"inches\"")],
    );
    thing.start(&mut ignore_progress).unwrap();
    thing.check(true).unwrap();
    let call: serde_json::Value = serde_json::from_str(&dir.read("check")).unwrap();
    assert_eq!(
        call,
        serde_json::json!({
            "version": 1,
            "action": "check",
            "thorough": true,
            "kind": "program",
            "cluster": "office",
            "node": "a",
            "group": "web",
            "resource": "thing",
            "assignment": "1.7",
            "parameters": { "size": "9 \"inches\"" },
        })
    );
}

#[test]
fn progress_and_errors_of_a_type_are_reported() {
    let dir = TestDir::new();
    let text = r#"
        case $1 in
        describe) exit 3 ;;
        start) echo '{"progress": "half"}'; printf '\n{"progress": "nearly", "later": 1}' ;;
        check) echo '{"outcome": "no answer"}'; exit 7 ;;
        stop) echo "first"; exit 0 ;;
        clear) echo "it was not fully cleaned up" >&2; exit 1 ;;
        esac"#;
    let mut thing = script_resource(&dir, text, &[]);
    let mut messages = Vec::new();
    thing
        .start(&mut |words| messages.push(words.to_owned()))
        .unwrap();
    assert_eq!(messages, ["half", "nearly"]);
    assert!(error_of(thing.check(false)).ends_with("check: the resource is not online: no answer"));
    assert!(
        error_of(thing.stop(&mut ignore_progress))
            .contains("the program printed \"first\" instead of a JSON object")
    );
    assert!(error_of(thing.clear()).ends_with("clear: failed: it was not fully cleaned up"));
}

#[test]
fn declared_requirements_of_a_type_are_enforced() {
    let dir = TestDir::new();
    let description = r#"{"description": {
        "parameters": [{"name": "size", "about": "in inches", "required": true}, {"name": "edge", "choice": ["round", "sharp"]}],
        "needs": [{"file": "sh"}, {"file": "/no/disk", "from": "the storage"}, {"file": "no-program"}],
        "seconds": {"check": 0.3}}}"#;
    let description = description.replace('\n', " ");
    let text = format!("case $1 in describe) echo '{description}';; check) exec sleep 600;; esac");
    let mut thing = script_resource(&dir, &text, &[("size", "9")]);
    let why = error_of(thing.start(&mut ignore_progress));
    assert!(
        why.ends_with("this node lacks /no/disk (from the storage), no-program"),
        "{why}"
    );
    assert!(thing.cannot_run_here());
    // A resource that cannot run on this node has nothing to clean up either.
    let cleared = text.replace("check) exec", "clear) exit 1;; check) exec");
    script_resource(&dir, &cleared, &[("size", "9")])
        .clear()
        .unwrap();

    let text = text
        .replace("/no/disk", "/dev/null")
        .replace("no-program", "env");
    let fits = |parameters: &[_]| script_resource(&dir, &text, parameters).fits();
    fits(&[("size", "9")]).unwrap();
    let why = error_of(fits(&[]));
    assert!(
        why.ends_with("a parameter is missing: size (in inches)"),
        "{why}"
    );
    assert!(error_of(fits(&[("size", "9"), ("edge", "blunt")])).contains("round, sharp"));
    let why = error_of(script_resource(&dir, &text, &[("size", "9")]).check(false));
    assert!(why.contains("longer than 0.3 s and was killed"), "{why}");
}

#[test]
fn type_with_endless_output_is_terminated() {
    let dir = TestDir::new();
    let mut thing = script_resource(
        &dir,
        "test $1 = describe && exit 3\nexec cat /dev/zero",
        &[],
    );
    assert!(error_of(thing.start(&mut ignore_progress)).contains("an output line exceeds"));
}

#[test]
fn the_example_in_python_repeats_a_job_while_it_is_online() {
    run_in_namespace(
        "program::the_example_in_python_repeats_a_job_while_it_is_online",
        || {
            run_on_host("mount -t tmpfs none /run");
            let dir = TestDir::new();
            let example = Path::new(env!("CARGO_MANIFEST_DIR")).join("examples/repeat.py");
            let job = format!("echo >>{}/runs", dir.path().display());
            let parameters = [("job", job.as_str()), ("every", "0.1")];
            let repeat = place_of(&example.display().to_string(), &parameters);
            let mut repeat = program::new(repeat).unwrap();
            repeat.fits().unwrap();
            assert!(error_of(repeat.check(false)).contains("the resource is not online"));
            repeat.start(&mut ignore_progress).unwrap();
            repeat.start(&mut ignore_progress).unwrap();
            repeat.check(true).unwrap();
            wait_until("it has run twice", || dir.read("runs").len() > 1);
            repeat.stop(&mut ignore_progress).unwrap();
            repeat.stop(&mut ignore_progress).unwrap();
            assert!(error_of(repeat.check(false)).contains("the resource is not online"));
            repeat.clear().unwrap();
        },
    );
}

#[test]
fn the_example_in_rust_waits_until_its_server_answers() {
    let test = "program::the_example_in_rust_waits_until_its_server_answers";
    // Cargo builds the examples for a full test run, but not when only these tests are selected.
    let example = test_support::example("answering_server");
    if !example.exists() {
        let why = "the example is not built; `cargo test --workspace` builds it";
        return test_support::skip(why);
    }
    let example = example.display().to_string();
    run_in_namespace(test, || {
        run_on_host("mount -t tmpfs none /run; ip link set lo up");
        let server = "python3 -m http.server 8080 --bind 127.0.0.1";
        let parameters = [("server", server), ("port", "8080")];
        let mut server = program::new(place_of(&example, &parameters)).unwrap();
        let mut messages = Vec::new();
        let outcome = server.start(&mut |words| messages.push(words.to_owned()));
        outcome.unwrap();
        assert!(messages[0].contains("does not answer at port 8080 yet"));
        server.start(&mut ignore_progress).unwrap();
        server.check(true).unwrap();
        server.stop(&mut ignore_progress).unwrap();
        server.stop(&mut ignore_progress).unwrap();
        assert!(error_of(server.check(false)).contains("the resource is not online"));
        server.clear().unwrap();

        let ends = [("server", "false"), ("port", "8080")];
        let mut ends = program::new(place_of(&example, &ends)).unwrap();
        let why = error_of(ends.start(&mut ignore_progress));
        assert!(why.ends_with("it ended before it answered"), "{why}");
    });
}
