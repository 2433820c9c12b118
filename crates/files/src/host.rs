//! The disk and threads for metadata and other small files: either the operating system's or simulated ones.

use std::fmt;
use std::io;
use std::path::Path;
use std::sync::{Arc, PoisonError};

use chronik_base::sync::{Mutex, Receiver, Sender, channel};
use chronik_base::thread::{self, JoinHandle};

use crate::disk::{Disk, OpenMode, OsDisk};
use crate::{FileError, error, folder_of, is_blank, replace_on};

/// Runs a job later, on the simulation's only thread.
pub type Scheduler = Arc<dyn Fn(Box<dyn FnOnce() + Send>) + Send + Sync>;

/// A disk and a way to run blocking I/O. Defaults to the operating system.
#[derive(Clone)]
pub struct Host {
    disk: Arc<dyn Disk>,
    scheduler: Option<Scheduler>,
}

impl Default for Host {
    fn default() -> Self {
        Self { disk: Arc::new(OsDisk), scheduler: None }
    }
}

impl fmt::Debug for Host {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Host").field("is_simulated", &self.is_simulated()).finish()
    }
}

impl Host {
    /// Creates a host with real threads on this disk.
    pub fn on(disk: Arc<dyn Disk>) -> Self {
        Self { disk, scheduler: None }
    }

    /// Creates a host that starts no threads. `disk` must never block.
    pub fn simulated(disk: Arc<dyn Disk>, scheduler: Scheduler) -> Self {
        Self { disk, scheduler: Some(scheduler) }
    }

    /// Returns whether work must stay on the calling thread.
    pub fn is_simulated(&self) -> bool {
        self.scheduler.is_some()
    }

    /// Returns the disk.
    pub fn disk(&self) -> &dyn Disk {
        &*self.disk
    }

    /// Returns whether a file or directory exists.
    ///
    /// # Errors
    /// The disk cannot determine this.
    pub fn exists(&self, path: &Path) -> Result<bool, FileError> {
        self.disk.exists(path).map_err(error("stat", path))
    }

    /// Reads a whole file; `None` if it is missing.
    ///
    /// # Errors
    /// The file exists and can't be read.
    pub fn read_raw(&self, path: &Path) -> Result<Option<Vec<u8>>, FileError> {
        let read = self.disk.open(path, OpenMode::Read).and_then(|file| {
            let mut bytes = vec![0; usize::try_from(file.len()?).map_err(io::Error::other)?];
            let length = file.read_at(&mut bytes, 0)?;
            bytes.truncate(length);
            Ok(bytes)
        });
        match read {
            Ok(bytes) => Ok(Some(bytes)),
            Err(source) if source.kind() == io::ErrorKind::NotFound => Ok(None),
            Err(source) => Err(error("read", path)(source)),
        }
    }

    /// [`read`](crate::read) on this host.
    ///
    /// # Errors
    /// The file exists and can't be read.
    pub fn read(&self, path: &Path) -> Result<Option<Vec<u8>>, FileError> {
        Ok(self.read_raw(path)?.filter(|bytes| !is_blank(bytes)))
    }

    /// [`replace`](crate::replace) on this host.
    ///
    /// # Errors
    /// Any I/O error.
    pub fn replace(&self, path: &Path, bytes: &[u8], flush: bool) -> Result<(), FileError> {
        replace_on(&self.disk(), path, bytes, flush)
    }

    /// Renames a file or directory within its directory. With `flush`, the new name is durable.
    ///
    /// # Errors
    /// Any I/O error.
    pub fn rename(&self, from: &Path, to: &Path, flush: bool) -> Result<(), FileError> {
        self.disk.rename(from, to).map_err(error("rename to", to))?;
        folder_of(to).filter(|_| flush).map_or(Ok(()), |folder| self.flush_folder(folder))
    }

    /// Removes a directory recursively, if it exists.
    ///
    /// # Errors
    /// Any I/O error.
    pub fn remove_folder(&self, path: &Path) -> Result<(), FileError> {
        self.disk.remove_dir_all(path).map_err(error("remove", path))
    }

    /// Removes a file, if it exists. With `flush`, the removal is durable.
    ///
    /// # Errors
    /// Any I/O error.
    pub fn remove(&self, path: &Path, flush: bool) -> Result<(), FileError> {
        self.disk.remove(path).map_err(error("remove", path))?;
        folder_of(path).filter(|_| flush).map_or(Ok(()), |folder| self.flush_folder(folder))
    }

    /// Creates a directory and any missing parent. With `flush`, its name is durable.
    ///
    /// # Errors
    /// Any I/O error.
    pub fn make_folder(&self, path: &Path, flush: bool) -> Result<(), FileError> {
        self.disk.create_dir_all(path).map_err(error("create", path))?;
        folder_of(path).filter(|_| flush).map_or(Ok(()), |folder| self.flush_folder(folder))
    }

    /// [`flush_folder`](crate::flush_folder) on this host.
    ///
    /// # Errors
    /// Any I/O error.
    pub fn flush_folder(&self, folder: &Path) -> Result<(), FileError> {
        self.disk.sync_dir(folder).map_err(error("fsync", folder))
    }

    /// Starts a worker that passes its jobs to `handle`, in order. `handle` may take further jobs from the queue to
    /// batch them, without blocking. It is dropped when the worker exits.
    ///
    /// # Errors
    /// The thread cannot be spawned.
    pub fn worker<J: Send + 'static>(
        &self,
        name: &str,
        mut handle: impl FnMut(J, &Receiver<J>) + Send + 'static,
    ) -> io::Result<Worker<J>> {
        let (sender, queue) = channel();
        let runner = match &self.scheduler {
            Some(scheduler) => {
                let step = move || queue.try_recv().map(|job| handle(job, &queue)).is_some();
                Runner::Scheduled(
                    Arc::clone(scheduler),
                    Arc::new(std::sync::Mutex::new(Some(Box::new(step)))),
                )
            }
            None => {
                let run = move || queue.iter().for_each(|job| handle(job, &queue));
                Runner::Thread(Mutex::new(Some(thread::spawn(name, run)?)))
            }
        };
        Ok(Worker { sender: Mutex::new(Some(sender)), runner })
    }
}

/// Handles the next job. Returns false if there is none.
type WorkerStep = Box<dyn FnMut() -> bool + Send>;

enum Runner {
    Thread(Mutex<Option<JoinHandle>>),
    /// Uses the standard library's mutex, for its poisoning: after a job has panicked, [`Worker::stop`] does not
    /// drain the queue.
    Scheduled(Scheduler, Arc<std::sync::Mutex<Option<WorkerStep>>>),
}

/// A queue of jobs that are handled one at a time: see [`Host::worker`].
pub struct Worker<J> {
    sender: Mutex<Option<Sender<J>>>,
    runner: Runner,
}

impl<J> Worker<J> {
    /// Queues a job.
    ///
    /// # Errors
    /// The job, if the worker has stopped.
    pub fn send(&self, job: J) -> Result<(), J> {
        match &*self.sender.lock() {
            Some(sender) => sender.send(job)?,
            None => return Err(job),
        }
        if let Runner::Scheduled(scheduler, step) = &self.runner {
            let step = Arc::clone(step);
            scheduler(Box::new(move || {
                if let Some(step) = &mut *step.lock().unwrap_or_else(PoisonError::into_inner) {
                    step();
                }
            }));
        }
        Ok(())
    }

    /// Rejects further jobs. The worker exits after draining its queue.
    pub fn stop(&self) {
        drop(self.sender.lock().take());
        // The lock is already held if a job stops its own worker.
        if let Runner::Scheduled(_, step) = &self.runner
            && let Some(mut step) = step.try_lock().ok().and_then(|mut step| step.take())
        {
            while step() {}
        }
    }

    /// Calls [`Worker::stop`] and waits for the worker to exit, unless called from a job. Returns false if a job
    /// panicked.
    pub fn join(&self) -> bool {
        self.stop();
        let Runner::Thread(thread) = &self.runner else { return true };
        let thread = thread.lock().take();
        thread.is_none_or(JoinHandle::join)
    }
}
