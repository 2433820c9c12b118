//! The node's published image, and everything that reacts to its changes: the owner, offset waiters, observers, and the
//! controller.

use std::sync::Arc;

use bytes::Bytes;
use chronik_base::sync::{Mutex, RwLock};
use chronik_base::{Capacity, invariant};
use chronik_meta::{Image, ImageChange, MetaOffset};
use tokio::sync::watch;

use crate::history::CommandHistory;
use crate::options::OnChange;
use crate::signals::ControllerSignals;

/// How many bytes of commands are kept for observers.
const HISTORY_BYTES: Capacity = Capacity::new(4 << 20, 512);

/// The maximum bytes of commands in one response to an observer. A single larger command is sent alone.
const RESPONSE_BYTES: Capacity = Capacity::new(1 << 20, 64);

/// The image after the last change that the owner has handled.
pub(crate) struct PublishedImage {
    image: RwLock<Arc<Image>>,
    /// The last offset that is in the image and that the owner has handled.
    applied: watch::Sender<MetaOffset>,
    history: Mutex<CommandHistory>,
    owner: Mutex<OnChange>,
    signals: Arc<ControllerSignals>,
}

impl PublishedImage {
    pub(crate) fn new(on_change: OnChange, signals: Arc<ControllerSignals>) -> Self {
        Self {
            image: RwLock::default(),
            applied: watch::Sender::new(0),
            history: Mutex::new(CommandHistory::new(0, HISTORY_BYTES.get())),
            owner: Mutex::new(on_change),
            signals,
        }
    }

    /// Publishes the image from the disk, unless a later one is already there.
    pub(crate) fn begin(&self, image: Arc<Image>) {
        let _in_order = self.owner.lock();
        let offset = image.offset();
        if offset < self.image().offset() {
            return;
        }
        *self.image.write() = image;
        self.history.lock().restart(offset);
        self.applied.send_replace(offset);
    }

    pub(crate) fn image(&self) -> Arc<Image> {
        Arc::clone(&self.image.read())
    }

    /// Returns the last offset that is in the image and that the owner has handled.
    pub(crate) fn applied(&self) -> MetaOffset {
        *self.applied.borrow()
    }

    pub(crate) fn watch(&self) -> watch::Receiver<MetaOffset> {
        self.applied.subscribe()
    }

    /// Publishes a change. Call it for each change, in order.
    pub(crate) fn change(&self, change: ImageChange<'_>) {
        self.publish(&mut self.owner.lock(), change);
    }

    /// Publishes the new part of a Raft change. The same change may arrive twice: from this node's Raft, and from
    /// another voter that applied it first.
    pub(crate) fn advance(&self, change: ImageChange<'_>) {
        let mut owner = self.owner.lock();
        let shown = self.image();
        let ImageChange { before, after, commands } = change;
        if after.offset() <= shown.offset() {
            if after.offset() == shown.offset() {
                // The two images are equal, but share none of the parts that arrived from another voter first. Keeping
                // both would eventually double the memory.
                *self.image.write() = Arc::clone(after);
            }
            return;
        }
        if before.offset() >= shown.offset() {
            return self.publish(&mut owner, change);
        }
        let known = usize::try_from(shown.offset() - before.offset()).unwrap_or(usize::MAX);
        let commands = commands.get(known..).unwrap_or_default();
        self.publish(&mut owner, ImageChange { before: &shown, after, commands });
    }

    fn publish(&self, owner: &mut OnChange, change: ImageChange<'_>) {
        let ImageChange { before, after, commands } = change;
        invariant(
            commands.is_empty() || after.offset() > before.offset(),
            "commands advance the metadata offset",
        );
        {
            let mut history = self.history.lock();
            *self.image.write() = Arc::clone(after);
            // Without another broker there is no observer, so nothing is kept for one.
            if after.brokers().nth(1).is_some() {
                history.push(before.offset(), after.offset(), commands);
            } else {
                history.restart(after.offset());
            }
        }
        (*owner)(ImageChange { before, after, commands });
        self.applied.send_replace(after.offset());
        self.signals.on_change(after, commands);
    }

    /// The image, and the commands after `offset` for an observer, if they are still available.
    pub(crate) fn image_and_commands_after(&self, offset: MetaOffset) -> (Arc<Image>, Option<Vec<Bytes>>) {
        let history = self.history.lock();
        (self.image(), history.after(offset, RESPONSE_BYTES.get()))
    }

    /// Returns all commands committed after `offset`, if they are still available.
    pub(crate) fn all_after(&self, offset: MetaOffset) -> Option<Vec<Bytes>> {
        self.history.lock().after(offset, usize::MAX)
    }
}

#[cfg(test)]
mod tests {
    use chronik_meta::Command;

    use super::*;

    #[test]
    fn duplicate_image_is_stored_once() {
        let published = PublishedImage::new(Box::new(|_| {}), Arc::default());
        let commands = [Command::AllocateProducerIds { count: 1 }];
        let before = published.image();
        let next = || {
            let mut next = (*before).clone();
            next.apply(&commands[0]);
            Arc::new(next)
        };
        // The change arrives from another voter first, then from this node's Raft.
        for after in [next(), next()] {
            published.advance(ImageChange { before: &before, after: &after, commands: &commands });
            assert!(Arc::ptr_eq(&published.image(), &after));
        }
        assert_eq!(published.applied(), 1);
    }
}
