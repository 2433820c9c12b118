//! The standard library's unbounded channel.

use std::sync::Arc;
use std::sync::mpsc::{self, RecvTimeoutError, TryRecvError};
use std::time::Duration;

use crate::scheduler::{self, WakeOnDrop, key_of};

/// Creates a channel.
pub fn channel<T>() -> (Sender<T>, Receiver<T>) {
    let ((sender, receiver), key) = (mpsc::channel(), Box::new(0));
    (Sender { sender, closed: Arc::new(WakeOnDrop(key_of(&*key))) }, Receiver { receiver, key })
}

/// The sending end of a [`channel`].
pub struct Sender<T> {
    sender: mpsc::Sender<T>,
    closed: Arc<WakeOnDrop>,
}

impl<T> Clone for Sender<T> {
    fn clone(&self) -> Self {
        Self { sender: self.sender.clone(), closed: self.closed.clone() }
    }
}

impl<T> Sender<T> {
    /// Queues a value.
    ///
    /// # Errors
    /// The value, if the receiver is gone.
    pub fn send(&self, value: T) -> Result<(), T> {
        let _sent = WakeOnDrop(self.closed.0);
        self.sender.send(value).map_err(|error| error.0)
    }
}

/// The receiving end of a [`channel`].
pub struct Receiver<T> {
    receiver: mpsc::Receiver<T>,
    /// Its address identifies the channel to a scheduler.
    key: Box<u8>,
}

impl<T> Receiver<T> {
    /// Returns the next value, if one is queued.
    pub fn try_recv(&self) -> Option<T> {
        self.receiver.try_recv().ok()
    }

    /// Waits for the next value. Returns `None` once all senders are gone.
    pub fn recv(&self) -> Option<T> {
        let Some(scheduler) = scheduler::current() else { return self.receiver.recv().ok() };
        loop {
            match self.receiver.try_recv() {
                Err(TryRecvError::Empty) => scheduler.wait(key_of(&*self.key), None),
                result => return result.ok(),
            }
        }
    }

    /// Waits for the next value, for at most `timeout`.
    ///
    /// # Errors
    /// The wait timed out, or all senders are gone.
    pub fn recv_timeout(&self, timeout: Duration) -> Result<T, RecvTimeoutError> {
        let Some(scheduler) = scheduler::current() else { return self.receiver.recv_timeout(timeout) };
        let mut result = self.receiver.try_recv();
        if matches!(result, Err(TryRecvError::Empty)) {
            scheduler.wait(key_of(&*self.key), Some(timeout));
            result = self.receiver.try_recv();
        }
        result.map_err(|error| match error {
            TryRecvError::Empty => RecvTimeoutError::Timeout,
            TryRecvError::Disconnected => RecvTimeoutError::Disconnected,
        })
    }

    /// Returns the values as they arrive, until all senders are gone.
    pub fn iter(&self) -> impl Iterator<Item = T> {
        std::iter::from_fn(|| self.recv())
    }
}
