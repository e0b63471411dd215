//! The module parameters of `ipmi_watchdog`, which has no attributes in the sysfs class `watchdog`.

use std::{fs, io};

/// The name that the driver reports.
pub(super) const IDENTITY: &str = "IPMI";

fn parameter(name: &str) -> io::Result<String> {
    let path = format!("/sys/module/ipmi_watchdog/parameters/{name}");
    let text = fs::read_to_string(&path);
    let text = text.map_err(|why| io::Error::other(format!("cannot read {path}: {why}")))?;
    Ok(text.trim().to_owned())
}

/// Returns whether the module is loaded with nowayout.
pub(super) fn has_no_way_out() -> bool {
    parameter("nowayout").is_ok_and(|value| value == "Y")
}

/// Checks that a timer of this length will stop the machine. Pets succeed even if it will not.
pub(super) fn check_settings(timeout_s: u32) -> io::Result<()> {
    let fault = find_fault(&parameter("action")?, &parameter("pretimeout")?, timeout_s);
    fault.map_or(Ok(()), |why| Err(io::Error::other(why)))
}

fn find_fault(action: &str, pretimeout: &str, timeout_s: u32) -> Option<String> {
    if !["reset", "power_cycle", "power_off"].contains(&action) {
        return Some(format!(
            "ipmi_watchdog has action={action}, so it resets nothing; load it with action=reset"
        ));
    }
    // The driver does not report it if the controller rejects such a timer.
    let fits = pretimeout
        .parse()
        .is_ok_and(|seconds: i64| seconds < i64::from(timeout_s));
    (!fits).then(|| {
        format!(
            "ipmi_watchdog has pretimeout={pretimeout}, which is not below the timeout; load it \
             with pretimeout=0"
        )
    })
}

#[cfg(test)]
mod tests {
    use super::find_fault;

    #[test]
    fn an_action_that_stops_nothing_is_refused() {
        assert_eq!(find_fault("power_cycle", "0", 5), None);
        assert!(find_fault("none", "0", 5).is_some_and(|why| why.contains("action=reset")));
    }

    #[test]
    fn the_pretimeout_must_be_below_the_timeout() {
        assert_eq!(find_fault("reset", "4", 5), None);
        assert!(find_fault("reset", "5", 5).is_some_and(|why| why.contains("pretimeout=0")));
    }
}
