//! A node process that can be started, stopped, killed and restarted on its existing data.

use crate::{chronik, http};
use anyhow::{Context, Result, anyhow, bail, ensure};
use rustix::process::{Pid, Signal, kill_process};
use std::fs::File;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::time::{Duration, Instant};

/// The timeout for every wait, generous enough for a busy machine.
const TIMEOUT: Duration = Duration::from_secs(120);
/// The timeout of an HTTP request.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(2);
const POLL: Duration = Duration::from_millis(1);
const LOG_LINES_SHOWN: usize = 40;
/// The prefix of the ready line, which is followed by the node's address.
const SERVING: &str = "serving Kafka and HTTP on ";

/// A node, running or not. It is killed on drop.
pub struct Node {
    command: Command,
    address: String,
    home: PathBuf,
    log: Log,
    child: Option<Child>,
}

impl Node {
    /// Creates a node at HOST:PORT without starting it. Its data goes to `home/data` and its log next to `home`.
    /// `command` is the binary with its mode and all other settings. The node exits when this process does, for any
    /// reason.
    ///
    /// # Errors
    /// Fails if the files cannot be created.
    pub fn new(command: &Command, address: &str, home: &Path) -> Result<Self> {
        let mut node = Self::that_stays(command, address, home)?;
        node.command.arg("--until-stdin-closes");
        Ok(node)
    }

    /// Creates a node that may outlive this process; see [`Node::leave_running`].
    ///
    /// # Errors
    /// Fails if the files cannot be created.
    pub fn that_stays(command: &Command, address: &str, home: &Path) -> Result<Self> {
        let mut node = Self::of_command(command, address, home)?;
        node.command.args(["--listen", address, "--data-dir"]).arg(home.join("data"));
        Ok(node)
    }

    /// Creates a node like [`Node::new`], with a second log directory beside the first.
    ///
    /// # Errors
    /// Fails if the files cannot be created.
    pub fn with_two_dirs(command: &Command, address: &str, home: &Path) -> Result<Self> {
        let mut node = Self::of_command(command, address, home)?;
        let dirs = node.log_dirs().map(|dir| dir.display().to_string()).join(",");
        node.command.args(["--listen", address, "--log-dirs", &dirs, "--until-stdin-closes"]);
        Ok(node)
    }

    fn log_dirs(&self) -> [PathBuf; 2] {
        [self.data_dir(), self.home.join("data-2")]
    }

    /// Wraps any server whose `command` already sets its listen address and `home/data` as its data directory.
    ///
    /// # Errors
    /// Fails if the files cannot be created.
    pub fn of_command(command: &Command, address: &str, home: &Path) -> Result<Self> {
        std::fs::create_dir_all(home).with_context(|| format!("creating {}", home.display()))?;
        let log = Log::open(&home.with_extension("log"))?;
        Ok(Self {
            command: copy(command),
            address: address.to_owned(),
            home: home.to_owned(),
            log,
            child: None,
        })
    }

    /// Starts a node from a complete `command` and waits until it is serving. It may listen on port 0: the address is
    /// parsed from its output. The output goes to the file named by `BROKER_LOG`, if set.
    ///
    /// # Errors
    /// Fails if the node does not start serving. The error includes its log.
    pub fn serving(command: &Command) -> Result<Self> {
        let log = match std::env::var_os("BROKER_LOG") {
            Some(path) => Log::open(Path::new(&path))?,
            None => Log { file: tempfile::tempfile().context("creating a log file")?, from: 0 },
        };
        let (address, home) = (String::new(), PathBuf::new());
        let mut node = Self { command: copy(command), address, home, log, child: None };
        node.spawn()?;
        let line = node.wait_for_log(SERVING)?;
        let address = line.split(SERVING).nth(1).and_then(|rest| rest.split([',', ' ']).next());
        node.address = address.unwrap_or_default().to_owned();
        Ok(node)
    }

    /// Starts an ephemeral node on a free port and waits until it is serving. It exits with this process.
    ///
    /// # Errors
    /// Fails if the node does not start serving. The error includes its log.
    pub fn ephemeral(binary: &Path) -> Result<Self> {
        let settings = ["standalone", "--ephemeral", "--listen", "127.0.0.1:0", "--until-stdin-closes"];
        Self::serving(chronik(binary).args(settings))
    }

    /// Returns HOST:PORT, which is stable across restarts.
    pub fn address(&self) -> &str {
        &self.address
    }

    /// Returns the data directory.
    pub fn data_dir(&self) -> PathBuf {
        self.home.join("data")
    }

    /// Returns the process id, or `None` if the node is not running.
    pub fn pid(&self) -> Option<u32> {
        self.child.as_ref().map(Child::id)
    }

    /// Starts the process without waiting.
    ///
    /// # Errors
    /// Fails if the process cannot be started.
    pub fn spawn(&mut self) -> Result<()> {
        let (out, err) = (self.log.file.try_clone()?, self.log.file.try_clone()?);
        let child = self.command.stdin(Stdio::piped()).stdout(out).stderr(err).spawn();
        let program = self.command.get_program();
        self.child = Some(child.with_context(|| format!("starting {}", program.display()))?);
        Ok(())
    }

    /// Starts the process, waits until the node is ready, and returns how long that took.
    ///
    /// # Errors
    /// Fails if the node exits or the wait times out.
    pub fn start(&mut self) -> Result<Duration> {
        let started = Instant::now();
        self.spawn()?;
        self.wait_ready()?;
        Ok(started.elapsed())
    }

    /// Waits until the node reports that it is ready.
    ///
    /// # Errors
    /// Fails if the node exits or the wait times out.
    pub fn wait_ready(&mut self) -> Result<()> {
        let address = self.address.clone();
        let ready = || {
            http::get(&address, "/health/ready", RESPONSE_TIMEOUT).is_some_and(|(status, _)| status == 200)
        };
        self.wait_until(&format!("{address}/health/ready returns 200"), ready)
    }

    /// Waits for a log line that contains `text`, and returns the line.
    ///
    /// # Errors
    /// Fails if the node exits first or the wait times out.
    pub fn wait_for_log(&mut self, text: &str) -> Result<String> {
        let log = Log { file: self.log.file.try_clone()?, from: self.log.from };
        let mut found = None;
        self.wait_until(&format!("a line with {text:?}"), || {
            // The last line may be incomplete.
            let whole = log.read();
            let mut lines = whole.split_inclusive('\n').filter_map(|line| line.strip_suffix('\n'));
            found = lines.find(|line| line.contains(text)).map(str::to_owned);
            found.is_some()
        })?;
        found.context("no matching line")
    }

    /// Waits until a condition holds. `what` describes it for the error.
    ///
    /// # Errors
    /// Fails if the node exits first or the wait times out.
    pub fn wait_until(&mut self, what: &str, mut holds: impl FnMut() -> bool) -> Result<()> {
        let started = Instant::now();
        loop {
            // Check the process before the condition, so that its last actions before exiting count.
            let running = self.check_running();
            if holds() {
                return Ok(());
            }
            running.with_context(|| format!("waiting until {what}"))?;
            if started.elapsed() > TIMEOUT {
                bail!("timed out after {} s waiting until {what}; {}", TIMEOUT.as_secs(), self.log_tail());
            }
            // Long waits poll less often, and are still measured to within 2 %.
            std::thread::sleep(POLL.max(started.elapsed() / 50));
        }
    }

    /// Returns whether the process is running.
    pub fn is_running(&mut self) -> bool {
        self.ended().is_none() && self.child.is_some()
    }

    /// Checks that the process is running.
    ///
    /// # Errors
    /// Fails if it has exited or was never started. After an exit, the error includes the tail of the log.
    pub fn check_running(&mut self) -> Result<()> {
        if let Some(status) = self.ended() {
            bail!("the node exited unexpectedly with {status}; {}", self.log_tail());
        }
        ensure!(self.child.is_some(), "the node at {} is not running", self.address);
        Ok(())
    }

    /// Returns the exit status, if the process has exited since the last check.
    pub fn ended(&mut self) -> Option<ExitStatus> {
        let status = self.child.as_mut()?.try_wait().ok()??;
        self.child = None;
        Some(status)
    }

    /// Kills the process with SIGKILL and waits for it to exit.
    ///
    /// # Errors
    /// Fails if a system call fails.
    pub fn kill(&mut self) -> Result<()> {
        if let Some(mut child) = self.child.take() {
            child.kill().context("killing a node")?;
            child.wait().context("waiting for a killed node")?;
        }
        Ok(())
    }

    /// Sends a signal.
    ///
    /// # Errors
    /// Fails if the process is not running.
    pub fn signal(&self, signal: Signal) -> Result<()> {
        let child =
            self.child.as_ref().ok_or_else(|| anyhow!("the node at {} is not running", self.address))?;
        kill_process(Pid::from_child(child), signal).context("sending a signal")
    }

    /// Waits for a process that is shutting down to exit.
    ///
    /// # Errors
    /// Fails on timeout. The process is then left running for inspection.
    pub fn wait(&mut self) -> Result<ExitStatus> {
        let started = Instant::now();
        // Not `Child::wait`: it closes stdin first, which a node treats as a second signal.
        loop {
            if let Some(status) = self.ended() {
                return Ok(status);
            }
            ensure!(self.child.is_some(), "the node at {} is not running", self.address);
            ensure!(
                started.elapsed() < TIMEOUT,
                "the node did not exit within {TIMEOUT:?}; {}",
                self.log_tail()
            );
            std::thread::sleep(POLL);
        }
    }

    /// Shuts the node down with SIGTERM and waits for it to exit.
    ///
    /// # Errors
    /// Fails on timeout or a nonzero exit code.
    pub fn stop(&mut self) -> Result<()> {
        self.signal(Signal::TERM)?;
        let status = self.wait()?;
        ensure!(status.success(), "the node exited with {status} after SIGTERM; {}", self.log_tail());
        Ok(())
    }

    /// Removes all data of a stopped node.
    ///
    /// # Errors
    /// Fails if the data cannot be removed.
    pub fn wipe(&self) -> Result<()> {
        match self.log_dirs().iter().try_for_each(std::fs::remove_dir_all) {
            Err(error) if error.kind() != std::io::ErrorKind::NotFound => {
                Err(error).with_context(|| format!("wiping {}", self.data_dir().display()))
            }
            _ => Ok(()),
        }
    }

    /// Returns the node's output across all starts.
    pub fn log(&self) -> String {
        self.log.read()
    }

    /// Leaves the process running instead of killing it on drop.
    pub fn leave_running(mut self) {
        self.child = None;
    }

    /// Returns the tail of the log, for errors.
    fn log_tail(&self) -> String {
        let log = self.log();
        let lines: Vec<&str> = log.lines().collect();
        let shown = lines.get(lines.len().saturating_sub(LOG_LINES_SHOWN)..).unwrap_or_default();
        format!("its log ends with:\n{}", shown.join("\n"))
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        // Ignore errors: the process is our child, so the kill cannot miss it.
        let _ = self.kill();
        if std::thread::panicking() {
            eprintln!("--- the node at {}: {}", self.address, self.log_tail());
        }
    }
}

/// A node's log file.
struct Log {
    file: File,
    /// The position where this node's output starts.
    from: u64,
}

impl Log {
    fn open(path: &Path) -> Result<Self> {
        let file = File::options().create(true).append(true).read(true).open(path);
        let file = file.with_context(|| format!("opening {}", path.display()))?;
        Ok(Self { from: file.metadata()?.len(), file })
    }

    /// Reads the log without moving the file position that the node writes at.
    fn read(&self) -> String {
        let end = self.file.metadata().map_or(0, |metadata| metadata.len());
        let mut bytes = vec![0; end.saturating_sub(self.from) as usize];
        let read = self.file.read_exact_at(&mut bytes, self.from);
        read.map_or_else(|_| String::new(), |()| String::from_utf8_lossy(&bytes).into_owned())
    }
}

/// Clones a command, so that a node can be created from the reference that a builder chain returns.
fn copy(command: &Command) -> Command {
    let mut copy = Command::new(command.get_program());
    copy.args(command.get_args());
    for (name, value) in command.get_envs() {
        match value {
            Some(value) => copy.env(name, value),
            None => copy.env_remove(name),
        };
    }
    copy
}

#[cfg(test)]
mod tests {
    use super::*;

    fn shell(script: &str) -> Result<Node> {
        Node::serving(Command::new("sh").args(["-c", script]).env("WHERE", "127.0.0.1:7"))
    }

    #[test]
    fn a_node_reports_its_address_and_stops_on_request() {
        let mut node =
            shell("echo \"INFO serving Kafka and HTTP on $WHERE, node 1\"; exec sleep 60").unwrap();
        assert_eq!(node.address(), "127.0.0.1:7");
        assert!(node.is_running());
        let error = node.stop().unwrap_err().to_string();
        assert!(error.contains("SIGTERM") && error.contains("node 1"), "{error}");
        assert!(!node.is_running() && node.signal(Signal::TERM).is_err());
    }

    #[test]
    fn an_early_exit_is_an_error_with_the_log() {
        let error = shell("echo 'error: no room'; exit 14").map(drop).unwrap_err();
        let error = format!("{error:#}");
        assert!(error.contains("exit status: 14") && error.contains("error: no room"), "{error}");
    }
}
