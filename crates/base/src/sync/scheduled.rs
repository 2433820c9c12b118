//! The locks of a simulation build. Without a scheduler, they behave like the system's.

#![allow(missing_docs, reason = "`system.rs` documents the same interface")]

use std::ops::{Deref, DerefMut};
use std::time::Duration;

use super::system;
use crate::scheduler::{self, WakeOnDrop, key_of};

pub struct LockGuard<'a, L: ?Sized, G> {
    guard: G,
    lock: &'a L,
    _unlocked: WakeOnDrop,
}

pub type MutexGuard<'a, T> = LockGuard<'a, Mutex<T>, system::MutexGuard<'a, T>>;
pub type RwLockReadGuard<'a, T> = LockGuard<'a, RwLock<T>, system::RwLockReadGuard<'a, T>>;
pub type RwLockWriteGuard<'a, T> = LockGuard<'a, RwLock<T>, system::RwLockWriteGuard<'a, T>>;

impl<'a, L: ?Sized, G> LockGuard<'a, L, G> {
    fn new(lock: &'a L, guard: G) -> Self {
        Self { guard, lock, _unlocked: WakeOnDrop(key_of(lock)) }
    }

    fn acquire(lock: &'a L, attempt: impl Fn() -> Option<G>, block: impl FnOnce() -> G) -> Self {
        let Some(scheduler) = scheduler::current() else { return Self::new(lock, block()) };
        scheduler.preempt();
        loop {
            match attempt() {
                Some(guard) => return Self::new(lock, guard),
                None => scheduler.wait(key_of(lock), None),
            }
        }
    }
}

impl<L: ?Sized, G: Deref> Deref for LockGuard<'_, L, G> {
    type Target = G::Target;

    fn deref(&self) -> &G::Target {
        &self.guard
    }
}

impl<L: ?Sized, G: DerefMut> DerefMut for LockGuard<'_, L, G> {
    fn deref_mut(&mut self) -> &mut G::Target {
        &mut self.guard
    }
}

#[derive(Debug, Default)]
pub struct Mutex<T: ?Sized>(system::Mutex<T>);

impl<T> Mutex<T> {
    pub const fn new(value: T) -> Self {
        Self(system::Mutex::new(value))
    }
}

impl<T: ?Sized> Mutex<T> {
    pub fn lock(&self) -> MutexGuard<'_, T> {
        LockGuard::acquire(self, || self.0.try_lock(), || self.0.lock())
    }

    pub fn try_lock(&self) -> Option<MutexGuard<'_, T>> {
        self.0.try_lock().map(|guard| LockGuard::new(self, guard))
    }
}

#[derive(Debug, Default)]
pub struct RwLock<T>(system::RwLock<T>);

impl<T> RwLock<T> {
    pub const fn new(value: T) -> Self {
        Self(system::RwLock::new(value))
    }

    pub fn read(&self) -> RwLockReadGuard<'_, T> {
        LockGuard::acquire(self, || self.0.0.try_read().ok(), || self.0.read())
    }

    pub fn write(&self) -> RwLockWriteGuard<'_, T> {
        LockGuard::acquire(self, || self.0.0.try_write().ok(), || self.0.write())
    }
}

#[derive(Debug, Default)]
pub struct Condvar(system::Condvar);

impl Condvar {
    pub fn wait<'a, T>(&self, guard: MutexGuard<'a, T>) -> MutexGuard<'a, T> {
        self.block(guard, None)
    }

    pub fn wait_for<'a, T>(&self, guard: MutexGuard<'a, T>, timeout: Duration) -> MutexGuard<'a, T> {
        self.block(guard, Some(timeout))
    }

    fn block<'a, T>(&self, held: MutexGuard<'a, T>, timeout: Option<Duration>) -> MutexGuard<'a, T> {
        let mutex = held.lock;
        match (scheduler::current(), timeout) {
            (Some(scheduler), _) => {
                // A notification that is sent without the lock can be lost here.
                scheduler.preempt();
                drop(held);
                scheduler.wait(key_of(self), timeout);
                mutex.lock()
            }
            (None, Some(timeout)) => LockGuard::new(mutex, self.0.wait_for(held.guard, timeout)),
            (None, None) => LockGuard::new(mutex, self.0.wait(held.guard)),
        }
    }

    pub fn notify_one(&self) {
        self.notify(1, system::Condvar::notify_one);
    }

    pub fn notify_all(&self) {
        self.notify(usize::MAX, system::Condvar::notify_all);
    }

    fn notify(&self, threads: usize, notify: fn(&system::Condvar)) {
        let Some(scheduler) = scheduler::current() else { return notify(&self.0) };
        scheduler.preempt();
        scheduler.wake(key_of(self), threads);
    }
}
