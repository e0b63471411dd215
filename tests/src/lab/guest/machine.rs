//! Configures and starts the QEMU process, which never outlives the lab.
//!
//! Guests run under emulation without KVM, so that they behave the same on every host. The
//! configuration was chosen by measurement: PVH entry, qboot instead of a BIOS, and no unused
//! devices. With `panic=-1` and `-no-reboot`, a panic or watchdog reset terminates the QEMU
//! process.
//!
//! The guest uses the host's time stamp counter. On a busy host, the guest kernel cannot calibrate
//! the counter reliably at boot: one guest's clock ran twelve times too fast. The lab therefore
//! passes the frequency to the guest kernel.
#![expect(unsafe_code, reason = "one instruction that reads the clock")]

use ::tests::protocol::PORT_NAME;
use anyhow::{Context as _, Result};
use quorum_arbiter::keeper::die_with_parent;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::OnceLock;
use std::time::{Duration, Instant};

const KERNEL_ARGS: &str = "console=ttyS0 quiet panic=-1 mitigations=off nokaslr no_timer_check \
     cryptomgr.notests random.trust_cpu=on audit=0 8250.nr_uarts=1 raid=noautodetect apparmor=0 tsc=reliable";

/// A virtual machine's configuration. Restoring a snapshot requires the same kernel, memory and
/// processors.
#[derive(Clone, Debug)]
pub(crate) struct Machine {
    pub(crate) vmlinux: PathBuf,
    pub(crate) initramfs: PathBuf,
    pub(crate) cpus: u32,
    pub(crate) memory_mib: u32,
    /// Further devices, as QEMU's arguments.
    pub(crate) devices: Vec<String>,
}

impl Machine {
    /// Starts QEMU. The agent socket and the QMP socket must already be listening, because QEMU
    /// connects to them.
    pub(crate) fn start(
        &self,
        agent_socket: &Path,
        qmp_socket: &Path,
        console: &Path,
        saved: Option<&Path>,
    ) -> Result<Child> {
        let mut command = Command::new("qemu-system-x86_64");
        command
            .args(["-M", "pc,usb=off,smm=off,vmport=off,hpet=off"])
            .args(["-bios", "qboot.rom"])
            .args(["-accel", "tcg,thread=multi"])
            .args([
                "-nodefaults",
                "-no-user-config",
                "-display",
                "none",
                "-no-reboot",
            ])
            .arg("-smp")
            .arg(self.cpus.to_string())
            .arg("-m")
            .arg(self.memory_mib.to_string())
            .arg("-kernel")
            .arg(&self.vmlinux)
            .arg("-initrd")
            .arg(&self.initramfs)
            .arg("-append")
            .arg(kernel_args())
            .arg("-serial")
            .arg(format!("file:{}", console.display()))
            .arg("-chardev")
            .arg(format!("socket,id=agent,path={}", agent_socket.display()))
            .args(["-device", "virtio-serial-pci", "-device"])
            .arg(format!("virtserialport,chardev=agent,name={PORT_NAME}"))
            .arg("-chardev")
            .arg(format!("socket,id=qmp,path={}", qmp_socket.display()))
            .args(["-mon", "chardev=qmp,mode=control"])
            .args(&self.devices)
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(Stdio::piped());
        if let Some(saved) = saved {
            command
                .arg("-incoming")
                .arg(format!("exec:cat '{}'", saved.display()));
        }
        die_with_parent(&mut command);
        command.spawn().context("start qemu-system-x86_64")
    }
}

fn kernel_args() -> String {
    match counter_khz() {
        Some(khz) => format!("{KERNEL_ARGS} tsc_early_khz={khz}"),
        None => KERNEL_ARGS.to_owned(),
    }
}

/// Returns the time stamp counter's frequency in kHz, which is measured once.
#[cfg(target_arch = "x86_64")]
fn counter_khz() -> Option<u128> {
    static KHZ: OnceLock<Option<u128>> = OnceLock::new();
    const CALIBRATION_TIME: Duration = Duration::from_millis(200);
    *KHZ.get_or_init(|| {
        let (count, at) = sample_tsc_and_clock();
        std::thread::sleep(CALIBRATION_TIME);
        let (later_count, later) = sample_tsc_and_clock();
        let counted = u128::from(later_count.checked_sub(count)?);
        Some(counted * 1_000_000 / (later - at).as_nanos())
    })
}

#[cfg(not(target_arch = "x86_64"))]
fn counter_khz() -> Option<u128> {
    None
}

/// Reads the time stamp counter and the clock together. Takes several samples, and keeps the one
/// that took the least time.
#[cfg(target_arch = "x86_64")]
fn sample_tsc_and_clock() -> (u64, Instant) {
    let pair = || {
        let before = Instant::now();
        // SAFETY: every x86-64 processor has this instruction, which touches no memory.
        let count = unsafe { core::arch::x86_64::_rdtsc() };
        (before.elapsed(), count, before)
    };
    let (_, count, at) =
        (0..9).map(|_| pair()).fold(
            pair(),
            |best, next| if next.0 < best.0 { next } else { best },
        );
    (count, at)
}
