//! Keys that multipathd registers automatically on every path that comes up (multipath.conf(5),
//! `reservation_key`).

use super::fstab::entries;
use super::read_lossy;
use scsi::disk::Identity;
use std::path::{Path, PathBuf};

/// The `reservation_key` value that refers to the `prkeys` file.
const USE_PRKEYS: &str = "file";

/// A key that multipath would register, and the file that configures it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct ConfiguredKey {
    pub(super) key: String,
    pub(super) file: PathBuf,
}

/// Returns the configured key for the disk with these names.
pub(super) fn key_for(names: &[String], etc: &Path) -> Option<ConfiguredKey> {
    let drop_ins = entries(&etc.join("multipath/conf.d"));
    let is_read = |file: &PathBuf| file.extension().is_some_and(|kind| kind == "conf");
    let files =
        std::iter::once(etc.join("multipath.conf")).chain(drop_ins.into_iter().filter(is_read));
    let (mut general, mut own) = (None, None);
    for file in files {
        let text = read_lossy(&file).unwrap_or_default();
        let found = parse(&text, names);
        let configured = |key| ConfiguredKey {
            key,
            file: file.clone(),
        };
        // Later files override earlier ones.
        general = found.general.map(configured).or(general);
        own = found.own.map(configured).or(own);
    }
    let configured = own.or(general)?;
    if configured.key != USE_PRKEYS {
        return Some(configured);
    }
    let file = etc.join("multipath/prkeys");
    let key = find_in_prkeys(&read_lossy(&file)?, names)?;
    Some(ConfiguredKey { key, file })
}

/// Returns the names that multipath may use for a disk. They come from udev's `scsi_id`, which
/// prefixes each identifier with its type.
pub(super) fn multipath_disk_names(identity: &Identity) -> Vec<String> {
    let all = identity.names.iter().chain(&identity.wwid);
    let mut names: Vec<String> = all
        .flat_map(|name| {
            let typed = match name.split_once('.') {
                Some(("naa", digits)) => Some(format!("3{digits}")),
                Some(("eui", digits)) => Some(format!("2{digits}")),
                Some(("t10", text)) => {
                    let words: Vec<&str> = text.split_whitespace().collect();
                    Some(format!("1{}", words.join("_")))
                }
                _ => None,
            };
            typed.into_iter().chain([name.clone()])
        })
        .collect();
    names.sort();
    names.dedup();
    names
}

/// The keys in one configuration file: the default, and the one for this disk.
#[derive(Default, PartialEq, Eq, Debug)]
struct KeysInFile {
    general: Option<String>,
    own: Option<String>,
}

fn parse(text: &str, names: &[String]) -> KeysInFile {
    let mut found = KeysInFile::default();
    let mut sections: Vec<String> = Vec::new();
    let (mut wwid, mut key) = (None, None);
    for line in text.lines() {
        let words = split_words(line);
        match words.as_slice() {
            [name, .., open] if open == "{" => {
                sections.push(name.clone());
                (wwid, key) = (None, None);
            }
            [close, ..] if close == "}" => {
                let ended = sections.pop();
                let ours = wwid.take().is_some_and(|wwid| names.contains(&wwid));
                if ended.as_deref() == Some("multipath") && ours {
                    found.own = key.take().or(found.own);
                }
            }
            [name, value, ..] => match (sections.last().map(String::as_str), name.as_str()) {
                (Some("defaults"), "reservation_key") => found.general = Some(value.clone()),
                (Some("multipath"), "reservation_key") => key = Some(value.clone()),
                (Some("multipath"), "wwid") => wwid = Some(value.clone()),
                _ => {}
            },
            _ => {}
        }
    }
    found
}

/// Splits a line into words. Braces are separate words, quotes preserve spaces, and an unquoted `#`
/// or `!` starts a comment.
fn split_words(line: &str) -> Vec<String> {
    let mut words = Vec::new();
    let mut word = String::new();
    let mut quoted = false;
    for character in line.chars() {
        match character {
            '"' => {
                quoted = !quoted;
                continue;
            }
            _ if quoted => {}
            '#' | '!' => break,
            '{' | '}' => {
                words.extend((!word.is_empty()).then(|| std::mem::take(&mut word)));
                words.push(character.to_string());
                continue;
            }
            _ if character.is_whitespace() => {
                words.extend((!word.is_empty()).then(|| std::mem::take(&mut word)));
                continue;
            }
            _ => {}
        }
        word.push(character);
    }
    words.extend((!word.is_empty()).then_some(word));
    words
}

/// Looks up a disk's key in the `prkeys` file, where each line has a key and a WWID.
fn find_in_prkeys(text: &str, names: &[String]) -> Option<String> {
    text.lines().find_map(|line| {
        let words = split_words(line);
        let [key, wwid, ..] = words.as_slice() else {
            return None;
        };
        names.contains(wwid).then(|| key.clone())
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sample_disk_names() -> Vec<String> {
        multipath_disk_names(&Identity {
            wwid: Some("naa.6001".to_owned()),
            ..Identity::default()
        })
    }

    #[test]
    fn per_disk_key_applies_only_to_its_disk() {
        let text = "defaults {\n  # reservation_key 0x1\n  reservation_key \"0xabc\"\n}\n\
                    multipaths {\n multipath {\n  reservation_key 0x7 ! ours\n  wwid 36001\n }\n \
                    multipath {\n  wwid \"other\"\n  reservation_key 0x9\n }\n}\n";
        let found = parse(text, &sample_disk_names());
        assert_eq!(found.general.as_deref(), Some("0xabc"));
        assert_eq!(found.own.as_deref(), Some("0x7"));
        let other = "multipaths {\n multipath {\n  wwid other\n  reservation_key 0x9\n }\n}\n";
        assert_eq!(parse(other, &sample_disk_names()), KeysInFile::default());
    }

    #[test]
    fn prkeys_file_maps_wwids_to_keys() {
        let text = "# made by multipath\n0x5 other\n0x6 36001\n";
        assert_eq!(
            find_in_prkeys(text, &sample_disk_names()).as_deref(),
            Some("0x6")
        );
        assert_eq!(find_in_prkeys("0x5 other\n", &sample_disk_names()), None);
    }

    #[test]
    fn a_disk_has_the_names_that_udev_gives_it() {
        let identity = Identity {
            wwid: Some("t10.LIO-ORG  disk 1".to_owned()),
            ..Identity::default()
        };
        assert!(multipath_disk_names(&identity).contains(&"1LIO-ORG_disk_1".to_owned()));
    }
}
