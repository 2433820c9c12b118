//! A node as a process: started, ended in any way, and started again on what it kept.

use crate::{chronik, http};
use anyhow::{Context, Result, anyhow, bail, ensure};
use rustix::process::{Pid, Signal, kill_process};
use std::fs::File;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::time::{Duration, Instant};

/// Longest wait for anything, on a machine that has much else to do.
const TIMEOUT: Duration = Duration::from_secs(120);
/// How long a node may take to answer over HTTP.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(2);
const POLL: Duration = Duration::from_millis(1);
const LOG_LINES_SHOWN: usize = 40;
/// How a node says where it is.
const SERVING: &str = "serving Kafka and HTTP on ";

/// A node, running or not. It is killed when this value goes.
pub struct Node {
    command: Command,
    address: String,
    home: PathBuf,
    log: Log,
    child: Option<Child>,
}

impl Node {
    /// A node at HOST:PORT that keeps its data in `home/data`, with its log beside `home`. `command` is the
    /// binary with its mode and all other settings. Nothing is started yet. The node ends with this process,
    /// however this process ends.
    ///
    /// # Errors
    /// The disk can't be written.
    pub fn new(command: &Command, address: &str, home: &Path) -> Result<Self> {
        let mut node = Self::that_stays(command, address, home)?;
        node.command.arg("--until-stdin-closes");
        Ok(node)
    }

    /// The same for one that may outlive this process, see [`Node::leave_running`].
    ///
    /// # Errors
    /// The disk can't be written.
    pub fn that_stays(command: &Command, address: &str, home: &Path) -> Result<Self> {
        let mut node = Self::of_command(command, address, home)?;
        node.command.args(["--listen", address, "--data-dir"]).arg(home.join("data"));
        Ok(node)
    }

    /// Any server whose `command` says itself where it listens and that its data go to `home/data`.
    ///
    /// # Errors
    /// The disk can't be written.
    pub fn of_command(command: &Command, address: &str, home: &Path) -> Result<Self> {
        std::fs::create_dir_all(home).with_context(|| format!("making {}", home.display()))?;
        let log = Log::open(&home.with_extension("log"))?;
        Ok(Self {
            command: copy(command),
            address: address.to_owned(),
            home: home.to_owned(),
            log,
            child: None,
        })
    }

    /// Starts a node whose `command` says everything itself, and waits until it serves. It may listen on port
    /// 0: what it got stands in its output. That goes to the file that the variable `BROKER_LOG` names, if
    /// there is one.
    ///
    /// # Errors
    /// It does not serve; the error holds its log.
    pub fn serving(command: &Command) -> Result<Self> {
        let log = match std::env::var_os("BROKER_LOG") {
            Some(path) => Log::open(Path::new(&path))?,
            None => Log { file: tempfile::tempfile().context("making a file for a log")?, from: 0 },
        };
        let (address, home) = (String::new(), PathBuf::new());
        let mut node = Self { command: copy(command), address, home, log, child: None };
        node.spawn()?;
        let line = node.wait_for_log(SERVING)?;
        let address = line.split(SERVING).nth(1).and_then(|rest| rest.split([',', ' ']).next());
        node.address = address.unwrap_or_default().to_owned();
        Ok(node)
    }

    /// Starts a node on a free port that keeps nothing, and waits until it serves. It ends with this process.
    ///
    /// # Errors
    /// It does not serve; the error holds its log.
    pub fn ephemeral(binary: &Path) -> Result<Self> {
        let settings = ["standalone", "--ephemeral", "--listen", "127.0.0.1:0", "--until-stdin-closes"];
        Self::serving(chronik(binary).args(settings))
    }

    /// HOST:PORT, the same over restarts.
    pub fn address(&self) -> &str {
        &self.address
    }

    /// Where the node keeps its data.
    pub fn data_dir(&self) -> PathBuf {
        self.home.join("data")
    }

    /// The id of the process; none if it does not run.
    pub fn pid(&self) -> Option<u32> {
        self.child.as_ref().map(Child::id)
    }

    /// Starts the process without waiting for anything.
    ///
    /// # Errors
    /// It can't be started.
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
    /// It ended, or is not ready in time.
    pub fn start(&mut self) -> Result<Duration> {
        let started = Instant::now();
        self.spawn()?;
        self.wait_ready()?;
        Ok(started.elapsed())
    }

    /// Waits until the node says that it is ready.
    ///
    /// # Errors
    /// It ended, or is not ready in time.
    pub fn wait_ready(&mut self) -> Result<()> {
        let address = self.address.clone();
        let ready = || {
            http::get(&address, "/health/ready", RESPONSE_TIMEOUT).is_some_and(|(status, _)| status == 200)
        };
        self.wait_until(&format!("{address}/health/ready is answered with 200"), ready)
    }

    /// Waits until a line of the log holds `text`, and returns the line.
    ///
    /// # Errors
    /// There is none in time, or the node ended without it.
    pub fn wait_for_log(&mut self, text: &str) -> Result<String> {
        let log = Log { file: self.log.file.try_clone()?, from: self.log.from };
        let mut found = None;
        self.wait_until(&format!("a line with {text:?}"), || {
            // The last line may still be on its way.
            let whole = log.read();
            let mut lines = whole.split_inclusive('\n').filter_map(|line| line.strip_suffix('\n'));
            found = lines.find(|line| line.contains(text)).map(str::to_owned);
            found.is_some()
        })?;
        found.context("it was found")
    }

    /// Waits until something holds that the node is to bring about; `what` says it in words.
    ///
    /// # Errors
    /// It does not in time, or the node ended before.
    pub fn wait_until(&mut self, what: &str, mut holds: impl FnMut() -> bool) -> Result<()> {
        let started = Instant::now();
        loop {
            // Asked first: what a node did just before its end counts.
            let running = self.check_running();
            if holds() {
                return Ok(());
            }
            running.with_context(|| format!("waiting until {what}"))?;
            if started.elapsed() > TIMEOUT {
                bail!("not within {} s: {what}; {}", TIMEOUT.as_secs(), self.log_tail());
            }
            std::thread::sleep(POLL);
        }
    }

    /// True while the process is there.
    pub fn is_running(&mut self) -> bool {
        self.ended().is_none() && self.child.is_some()
    }

    /// An error where the process ended by itself or was never started.
    ///
    /// # Errors
    /// See above; it holds the end of the log.
    pub fn check_running(&mut self) -> Result<()> {
        if let Some(status) = self.ended() {
            bail!("it ended by itself with {status}; {}", self.log_tail());
        }
        ensure!(self.child.is_some(), "the node at {} does not run", self.address);
        Ok(())
    }

    /// How the process ended, if it did so since somebody last asked.
    pub fn ended(&mut self) -> Option<ExitStatus> {
        let status = self.child.as_mut()?.try_wait().ok()??;
        self.child = None;
        Some(status)
    }

    /// Ends the process as `kill -9` does, and waits until it is gone.
    ///
    /// # Errors
    /// The system refuses.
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
    /// The process does not run.
    pub fn signal(&self, signal: Signal) -> Result<()> {
        let child =
            self.child.as_ref().ok_or_else(|| anyhow!("the node at {} does not run", self.address))?;
        kill_process(Pid::from_child(child), signal).context("sending a signal")
    }

    /// Waits for the end of a process that was told to end.
    ///
    /// # Errors
    /// It goes on; it is not killed then, so that somebody can look at it.
    pub fn wait(&mut self) -> Result<ExitStatus> {
        let started = Instant::now();
        // Not `Child::wait`: it closes standard input first, which a node takes for a second signal.
        loop {
            if let Some(status) = self.ended() {
                return Ok(status);
            }
            ensure!(self.child.is_some(), "the node at {} does not run", self.address);
            ensure!(started.elapsed() < TIMEOUT, "it did not end within {TIMEOUT:?}; {}", self.log_tail());
            std::thread::sleep(POLL);
        }
    }

    /// Stops the node as an operator does, and waits until it is gone.
    ///
    /// # Errors
    /// It does not end, or not with exit code 0.
    pub fn stop(&mut self) -> Result<()> {
        self.signal(Signal::TERM)?;
        let status = self.wait()?;
        ensure!(status.success(), "it ended with {status} after SIGTERM; {}", self.log_tail());
        Ok(())
    }

    /// Removes all data of a node that does not run.
    ///
    /// # Errors
    /// The disk can't be written.
    pub fn wipe(&self) -> Result<()> {
        match std::fs::remove_dir_all(self.data_dir()) {
            Err(error) if error.kind() != std::io::ErrorKind::NotFound => {
                Err(error).with_context(|| format!("emptying {}", self.data_dir().display()))
            }
            _ => Ok(()),
        }
    }

    /// All that it printed, over all starts.
    pub fn log(&self) -> String {
        self.log.read()
    }

    /// Lets the process go on when this value goes.
    pub fn leave_running(mut self) {
        self.child = None;
    }

    /// The end of the log, for errors.
    fn log_tail(&self) -> String {
        let log = self.log();
        let lines: Vec<&str> = log.lines().collect();
        let shown = lines.get(lines.len().saturating_sub(LOG_LINES_SHOWN)..).unwrap_or_default();
        format!("its log ends with:\n{}", shown.join("\n"))
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        // An error has nowhere to go; the process is ours and dies with the kill in any case.
        let _ = self.kill();
        if std::thread::panicking() {
            eprintln!("--- the node at {}: {}", self.address, self.log_tail());
        }
    }
}

/// Where a node's output goes.
struct Log {
    file: File,
    /// What others left in the file ends here.
    from: u64,
}

impl Log {
    fn open(path: &Path) -> Result<Self> {
        let file = File::options().create(true).append(true).read(true).open(path);
        let file = file.with_context(|| format!("opening {}", path.display()))?;
        Ok(Self { from: file.metadata()?.len(), file })
    }

    /// Does not move the place that the node writes at.
    fn read(&self) -> String {
        let end = self.file.metadata().map_or(0, |metadata| metadata.len());
        let mut bytes = vec![0; end.saturating_sub(self.from) as usize];
        let read = self.file.read_exact_at(&mut bytes, self.from);
        read.map_or_else(|_| String::new(), |()| String::from_utf8_lossy(&bytes).into_owned())
    }
}

/// A command of its own, so that a node can be made of what a chain of calls gives back.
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
    fn one_that_ends_before_it_serves_is_an_error_with_its_log() {
        let error = shell("echo 'error: no room'; exit 14").map(drop).unwrap_err();
        let error = format!("{error:#}");
        assert!(error.contains("exit status: 14") && error.contains("error: no room"), "{error}");
    }
}
