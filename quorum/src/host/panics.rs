//! Aborts the process when any thread panics.
//!
//! The service and the monitors consist of several threads. A service without its log writer would
//! defend the quorum disk but serve no requests. A monitor without the thread that withdraws an
//! address would leave the address on this host. A replacement process, in contrast, can recover
//! from a crash.

/// Installs a panic hook that aborts the whole process. Use it only in a dedicated process.
pub(crate) fn end_with_any_thread() {
    let tell = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |panic| {
        tell(panic);
        std::process::abort();
    }));
}

#[cfg(test)]
mod tests {
    use super::end_with_any_thread;
    use nix::sys::signal::Signal;
    use std::os::unix::process::ExitStatusExt;
    use std::process::Command;

    #[test]
    fn a_thread_takes_its_process_along() {
        let ended = Command::new("/proc/self/exe")
            .args([
                "--exact",
                "host::panics::tests::a_process_of_its_own",
                "--ignored",
            ])
            .output()
            .unwrap();
        assert_eq!(ended.status.signal(), Some(Signal::SIGABRT as i32));
    }

    #[test]
    #[ignore = "the test above starts it"]
    fn a_process_of_its_own() {
        end_with_any_thread();
        let thread = std::thread::spawn(|| panic!("on purpose"));
        assert!(thread.join().is_err());
    }
}
