//! Finds cycles among groups or resources that wait for each other.

use std::collections::BTreeMap;

/// Finds a cycle that can be reached from `starts`, and formats it as `a, b, a`, beginning with its
/// smallest name. Follows each link once.
pub(super) fn find_cycle<'a, Next: Iterator<Item = &'a String>>(
    mut starts: impl Iterator<Item = &'a str>,
    next: impl Fn(&'a str) -> Next,
) -> Option<String> {
    // The place of each visited name in `path`, or `None` once it is known to lead to no cycle.
    let mut places: BTreeMap<&str, Option<usize>> = BTreeMap::new();
    let mut path: Vec<(&str, Next)> = Vec::new();
    loop {
        let name = match path.last_mut() {
            None => starts.next()?,
            Some((last, links)) => {
                let Some(name) = links.next() else {
                    places.insert(*last, None);
                    path.pop();
                    continue;
                };
                name.as_str()
            }
        };
        match places.get(name) {
            None => {
                places.insert(name, Some(path.len()));
                path.push((name, next(name)));
            }
            Some(None) => {}
            Some(&Some(place)) => {
                let mut cycle = Vec::from_iter(path[place..].iter().map(|(name, _)| *name));
                let smallest = (0..cycle.len()).min_by_key(|at| cycle[*at])?;
                cycle.rotate_left(smallest);
                cycle.push(cycle[0]);
                return Some(cycle.join(", "));
            }
        }
    }
}
