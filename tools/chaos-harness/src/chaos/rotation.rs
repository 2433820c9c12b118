//! Rotates certificates, passwords and the cluster secret of a running cluster while faults continue. The secret is
//! rotated in the three rounds of `docs/guides/inter-broker-authentication.md`.

use super::cluster::Console;
use super::secured::{ENCRYPTED, LOAD, Secured};
use anyhow::Result;
use parking_lot::Mutex;
use serde::Serialize;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

type Step = fn(&Operator, usize) -> Result<()>;

/// Time after which every node has reloaded a file: a node checks at least every 5 s, and may be paused for 5 s.
const READ_BY_ALL: Duration = Duration::from_secs(11);
const PAUSE: Duration = Duration::from_secs(2);
/// A command may fail for the duration of a fault.
const COMMAND_WITHIN: Duration = Duration::from_secs(60);

/// The completed rotations.
#[derive(Clone, Default, Serialize)]
pub struct RotationReport {
    pub certificates: usize,
    pub passwords: usize,
    pub secrets: usize,
    /// The rotations that failed.
    #[serde(skip)]
    pub failures: Vec<String>,
}

/// The running rotation thread.
pub struct CredentialRotation {
    state: Arc<State>,
    thread: Option<JoinHandle<()>>,
}

#[derive(Default)]
struct State {
    stop: AtomicBool,
    done: Mutex<RotationReport>,
}

impl CredentialRotation {
    /// Starts rotating, beginning with the certificates.
    pub fn start(console: &Console, secured: &Arc<Secured>, nodes: usize) -> Self {
        let state = Arc::<State>::default();
        let operator =
            Operator { console: console.clone(), secured: secured.clone(), nodes, state: state.clone() };
        Self { state, thread: Some(std::thread::spawn(move || operator.work())) }
    }

    /// Stops after the current step. Every step leaves a working cluster.
    pub fn finish(&mut self) -> RotationReport {
        self.state.stop.store(true, Ordering::SeqCst);
        if let Some(thread) = self.thread.take() {
            let _ = thread.join();
        }
        self.state.done.lock().clone()
    }
}

impl Drop for CredentialRotation {
    fn drop(&mut self) {
        self.state.stop.store(true, Ordering::SeqCst);
    }
}

struct Operator {
    console: Console,
    secured: Arc<Secured>,
    nodes: usize,
    state: Arc<State>,
}

impl Operator {
    fn work(&self) {
        for number in 1.. {
            let steps: [(&str, Step); 3] = [
                ("rotating certificates", Operator::renew_certificates),
                ("rotating passwords", Operator::change_passwords),
                ("rotating the cluster secret", Operator::change_secret),
            ];
            for (what, step) in steps {
                if !self.wait(PAUSE) {
                    return;
                }
                if let Err(error) = step(self, number) {
                    self.note(|done| done.failures.push(format!("{what}: {error:#}")));
                }
            }
        }
    }

    /// Sleeps. Returns false if the run has ended.
    fn wait(&self, time: Duration) -> bool {
        let started = Instant::now();
        while started.elapsed() < time && !self.state.stop.load(Ordering::SeqCst) {
            std::thread::sleep(Duration::from_millis(50));
        }
        !self.state.stop.load(Ordering::SeqCst)
    }

    fn note(&self, what: impl FnOnce(&mut RotationReport)) {
        what(&mut self.state.done.lock());
    }

    fn renew_certificates(&self, number: usize) -> Result<()> {
        self.secured.renew_certificates(&self.console.binary, number)?;
        if self.wait(READ_BY_ALL) {
            self.note(|done| done.certificates += 1);
        }
        Ok(())
    }

    /// Gives one user a new password. The other users' clients cannot change theirs, so they get the same password with
    /// a new salt.
    fn change_passwords(&self, number: usize) -> Result<()> {
        let new = format!("{ENCRYPTED}.next");
        let password = format!("password {number}");
        self.secured.replace(&format!("{new}.pw"), &password)?;
        self.set_password(ENCRYPTED, &new)?;
        self.secured.replace(&format!("{ENCRYPTED}.pw"), &password)?;
        self.set_password(LOAD, LOAD)?;
        self.note(|done| done.passwords += 1);
        Ok(())
    }

    /// Sets a user's password to the contents of the file `name`.
    fn set_password(&self, user: &str, name: &str) -> Result<()> {
        let started = Instant::now();
        let file = self.secured.password_file(name);
        loop {
            match self.console.command(&["user", "create", user, "--password-file", &file]) {
                Err(error) if started.elapsed() > COMMAND_WITHIN => return Err(error),
                Err(_) => std::thread::sleep(Duration::from_millis(200)),
                Ok(_) => return Ok(()),
            }
        }
    }

    fn change_secret(&self, number: usize) -> Result<()> {
        let old = if number == 1 { "first secret".to_owned() } else { format!("secret {}", number - 1) };
        let new = format!("secret {number}");
        for lines in [&[&*old, &*new][..], &[&*new, &*old], &[&*new]] {
            for node in 1..=self.nodes {
                self.secured.set_secret(node, lines)?;
            }
            // A run may end between two rounds.
            if !self.wait(READ_BY_ALL) {
                return Ok(());
            }
        }
        self.note(|done| done.secrets += 1);
        Ok(())
    }
}
