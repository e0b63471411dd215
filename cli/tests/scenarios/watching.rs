//! `qctl config watch` prints a key's value and then every change without gaps, even if the service
//! fails. Also tests a node's Prometheus metrics.

use crate::world::{World, until};
use std::fs::{File, read_to_string};

#[test]
fn a_running_watch_warns_while_its_node_has_no_lease() {
    let mut world = World::cluster(&["a"]);
    world.run_line("a", "config set apps/n=1").done();
    let path = world.file("watched");
    let file = File::create(&path).unwrap();
    let mut watch = world.text_command("a", "config watch apps");
    let watch = watch.stdout(file.try_clone().unwrap()).stderr(file);
    let mut watch = watch.spawn().unwrap();
    let shows = |text| until(text, || read_to_string(&path).unwrap().find(text));
    shows("apps/n=1");
    let address = world.stop_disk();
    shows("may be out of date");
    world.restart_disk(&address);
    shows("up to date again");
    watch.kill().unwrap();
    watch.wait().unwrap();
}
