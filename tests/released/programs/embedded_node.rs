//! A cluster node with its own resource type, and without `qctl`. See `docs/reference/library.md`.

#![expect(clippy::print_stdout, reason = "an example that reports what happens")]

use quorum::node::{Kind, LocalNode, Node, Outcome, Place, Program, Trouble};
use std::io::{Write, stdin};
use std::{error::Error, fs::File, thread, time::Duration};

/// Keeps appending its node's name to a file. The cluster runs it on one node at a time.
struct Ticker(Place, Option<thread::JoinHandle<()>>);

impl Kind for Ticker {
    fn start(&mut self, _progress: &mut dyn FnMut(&str)) -> Outcome {
        let path = self.0.parameters.get("file").map_or("", String::as_str);
        let file = File::options().create(true).append(true).open(path);
        let mut file = file.map_err(|why| Trouble(format!("file={path}: {why}")))?;
        let line = format!("{} {}\n", self.0.node, std::process::id());
        self.1 = Some(thread::spawn(move || {
            while file.write_all(line.as_bytes()).is_ok() {
                thread::sleep(Duration::from_millis(10));
            }
        }));
        Ok(())
    }

    fn check(&mut self, _thorough: bool) -> Outcome {
        let writer = self.1.as_ref().filter(|writer| !writer.is_finished());
        writer.map(drop).ok_or(Trouble("a write failed".into()))
    }

    fn stop(&mut self, _progress: &mut dyn FnMut(&str)) -> Outcome {
        Ok(()) // The worker process exits next, which ends the thread.
    }
}

fn main() -> Result<(), Box<dyn Error>> {
    let program = Program::new().resource_type("ticker", |place| Ok(Ticker(place, None)));
    let builder = program.run_helper_role()?;
    let mut lines = stdin().lines().map_while(Result::ok);
    let node = match &Vec::from_iter(std::env::args())[1..] {
        [dir] => builder.directory(dir).start()?,
        [dir, verb, name, address, disk] if verb == "found" || verb == "join" => {
            let builder = builder.directory(dir);
            let me = LocalNode::new(name.clone(), vec![address.parse()?]);
            match verb.as_str() {
                "found" => builder.found("shop", &me, disk)?,
                _ => builder.join(&lines.next().unwrap_or_default(), &me, Some(disk))?,
            }
        }
        _ => return Err("usage: embedded_node DIR [found|join NODE ADDRESS DISK]".into()),
    };
    let changes = node.watch("apps/shop").flatten();
    thread::spawn(|| changes.for_each(|values| println!("settings: {values:?}")));
    for line in lines {
        let reply = execute(&node, &line).unwrap_or_else(|why| format!("error: {why}"));
        println!("{reply}");
    }
    Ok(node.stop()?)
}

fn execute(node: &Node, line: &str) -> Result<String, Box<dyn Error>> {
    match Vec::from_iter(line.split_whitespace())[..] {
        ["invite"] => return Ok(node.invite()?),
        ["members"] => return Ok(format!("{:?}", node.members()?)),
        ["get", key] => return Ok(format!("{:?}", node.get(key)?)),
        ["set", key, value] => node.set(key, value)?,
        ["create", group, file] => node.create_group(group, "ticker", &[("file", file)])?,
        ["move", group, to] => node.move_group(group, to)?,
        _ => return Err("expected invite, members, get, set, create or move".into()),
    }
    Ok("done".into())
}
