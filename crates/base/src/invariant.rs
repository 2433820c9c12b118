//! Checks of what must hold whatever input, disks and peers do.

/// Ends the process unless `holds`, because continuing could corrupt data. No input may be able to violate it.
#[inline]
#[track_caller]
pub fn invariant(holds: bool, what: &'static str) {
    if !holds {
        violated(what);
    }
}

/// Like [`invariant`], for a check that is too slow for a release build. Tests and the simulations run it.
#[inline]
#[track_caller]
pub fn debug_invariant(holds: impl FnOnce() -> bool, what: &'static str) {
    if cfg!(debug_assertions) {
        invariant(holds(), what);
    }
}

/// Panics so that the panic hook logs the cause, and aborts so that no request handler catches the panic.
#[cold]
#[track_caller]
fn violated(what: &str) -> ! {
    struct AbortOnUnwind;
    impl Drop for AbortOnUnwind {
        fn drop(&mut self) {
            std::process::abort();
        }
    }
    let _abort = AbortOnUnwind;
    panic!("invariant violated: {what}");
}

#[cfg(test)]
mod tests {
    use std::os::unix::process::ExitStatusExt;

    #[test]
    fn a_violation_ends_the_process_even_if_panics_are_caught() {
        if std::env::var_os("VIOLATE_INVARIANT").is_some() {
            return drop(std::panic::catch_unwind(|| super::invariant(false, "offsets grow")));
        }
        let mut child = std::process::Command::new("sh");
        child
            .args(["-c", "ulimit -c 0; exec \"$0\" --nocapture a_violation_ends"])
            .arg(std::env::current_exe().unwrap());
        let output = child.env("VIOLATE_INVARIANT", "1").output().unwrap();
        assert_eq!(output.status.signal(), Some(6));
        assert!(String::from_utf8_lossy(&output.stderr).contains("invariant violated: offsets grow"));
    }
}
