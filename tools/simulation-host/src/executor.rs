//! Runs the nodes' processes in steps, on one thread.
//!
//! A process has a paused tokio runtime, and a coroutine for each of its threads. A thread's step ends where it waits,
//! uses the disk, or is preempted at a lock. A task cannot be suspended there, so it runs the threads inline instead.

use std::cell::{Cell, RefCell};
use std::pin::pin;
use std::ptr::NonNull;
use std::rc::Rc;
use std::task::{Context, Waker};
use std::time::Duration;

use chronik_base::NodeId;
use chronik_base::scheduler::{self, Scheduler};
use corosensei::stack::DefaultStack;
use corosensei::{Coroutine, CoroutineResult, Yielder};
use tokio::runtime::{Builder, Runtime, RuntimeMetrics};

use crate::system::counting;
use crate::time::{self, now_us};
use crate::trace::{OrFail, ensure, fail_here};
use crate::{chance, random, tasks, within};

/// tokio does not reveal its next timer, so an idle runtime is polled this often.
const TICK_US: u64 = 10_000;
/// This many steps at one instant are a busy loop.
const STEPS_MAX: u32 = 1_000_000;
const STACK_BYTES: usize = 2 << 20;

/// Identifies the wait of a task among those of the threads.
const TASK: usize = 0;

thread_local! {
    static PROCESSES: RefCell<Vec<&'static Process>> = RefCell::default();
    static CURRENT: Cell<Option<&'static Process>> = const { Cell::new(None) };
    static STACKS: RefCell<Vec<DefaultStack>> = RefCell::default();
}

struct SimulatedThread {
    name: String,
    coroutine: RefCell<Option<Coroutine<(), (), ()>>>,
    yielder: Cell<Option<NonNull<Yielder<(), ()>>>>,
}

struct BlockedThread {
    key: usize,
    deadline_us: u64,
    /// `None` for a task.
    thread: Option<Rc<SimulatedThread>>,
}

/// One run of a node. It is never dropped, because a killed process runs no destructors.
pub struct Process {
    node: NodeId,
    runtime: Runtime,
    metrics: RuntimeMetrics,
    /// The time of the runtime's clock.
    polled_us: Cell<u64>,
    running: RefCell<Option<Rc<SimulatedThread>>>,
    ready: RefCell<Vec<Rc<SimulatedThread>>>,
    blocked: RefCell<Vec<BlockedThread>>,
    /// No blocked thread times out before this.
    next_deadline_us: Cell<u64>,
    /// The mean number of lock operations between preemptions, and the number until the next.
    preemption_interval: u64,
    until_preemption: Cell<u64>,
    is_blocking_in_place: Cell<bool>,
    /// Whether the node has started, and is not closing its logs. Its tasks must not block then.
    pub is_serving: Cell<bool>,
    /// It does not run before this time.
    pub paused_until_us: Cell<u64>,
}

fn paused_runtime(
    #[allow(unused_variables, reason = "only `tokio_unstable` can seed a runtime")] seed: u64,
) -> Runtime {
    let mut builder = Builder::new_current_thread();
    #[cfg(tokio_unstable)]
    builder.rng_seed(tokio::runtime::RngSeed::from_bytes(&seed.to_le_bytes()));
    builder.enable_time().start_paused(true).build().or_fail("no runtime")
}

/// Runs a simulation without threads, whose tasks share one runtime. Its clock advances whenever they all wait.
pub fn run_tasks<T>(seed: u64, main: impl Future<Output = T>) -> T {
    paused_runtime(seed).block_on(async {
        time::follow_runtime();
        main.await
    })
}

impl Process {
    /// Starts a process without threads or tasks.
    pub fn start(node: NodeId) -> &'static Self {
        let runtime = paused_runtime(within(0..u64::MAX));
        let process = Box::leak(Box::new(Self {
            node,
            metrics: runtime.metrics(),
            runtime,
            polled_us: now_us().into(),
            running: RefCell::default(),
            ready: RefCell::default(),
            blocked: RefCell::default(),
            next_deadline_us: u64::MAX.into(),
            preemption_interval: 1 << within(2..9),
            until_preemption: Cell::default(),
            is_blocking_in_place: Cell::default(),
            is_serving: Cell::default(),
            paused_until_us: Cell::default(),
        }));
        PROCESSES.with_borrow_mut(|all| all.push(process));
        process
    }

    /// Ends the process wherever it is.
    pub fn kill(&self) {
        self.is_serving.set(false);
        PROCESSES.with_borrow_mut(|all| all.retain(|other| !std::ptr::eq(*other, self)));
    }

    /// Returns the handle with which to spawn its tasks.
    pub fn runtime(&self) -> &tokio::runtime::Handle {
        self.runtime.handle()
    }

    /// Runs the node's code like one of its tasks.
    pub fn enter<T>(&'static self, work: impl FnOnce() -> T) -> T {
        let (outer, _runtime) = (CURRENT.replace(Some(self)), self.runtime.enter());
        let result = counting(true, work);
        CURRENT.set(outer);
        result
    }

    fn has_ready_tasks(&self) -> bool {
        #[cfg(tokio_unstable)]
        if self.metrics.worker_local_queue_depth(0) > 0 {
            return true;
        }
        self.metrics.global_queue_depth() > 0
    }

    fn next_timer_us(&self) -> u64 {
        self.next_deadline_us.get().min(self.polled_us.get() + TICK_US).max(self.paused_until_us.get())
    }

    /// Runs a thread or the tasks. Returns false if the process is idle.
    fn step(&'static self) -> bool {
        if now_us() < self.paused_until_us.get() {
            return false;
        }
        self.expire_waits();
        let has_tasks = now_us() >= self.polled_us.get() + TICK_US || self.has_ready_tasks();
        if !self.ready.borrow().is_empty() && (!has_tasks || chance(50)) {
            return self.enter(|| self.step_thread());
        }
        if has_tasks {
            self.enter(|| self.runtime.block_on(self.advance_clock()));
        }
        has_tasks
    }

    /// Brings the runtime's clock up to date, and then yields to its tasks.
    fn advance_clock(&self) -> impl Future<Output = ()> {
        tokio::time::advance(Duration::from_micros(now_us() - self.polled_us.replace(now_us())))
    }

    fn expire_waits(&self) {
        if now_us() >= self.next_deadline_us.get() {
            self.unblock(usize::MAX, |wait| wait.deadline_us <= now_us());
            let next = self.blocked.borrow().iter().map(|wait| wait.deadline_us).min();
            self.next_deadline_us.set(next.unwrap_or(u64::MAX));
        }
    }

    fn unblock(&self, mut count: usize, is_due: impl Fn(&BlockedThread) -> bool) {
        let mut blocked = self.blocked.borrow_mut();
        while count > 0
            && let Some(at) = blocked.iter().position(&is_due)
        {
            self.ready.borrow_mut().extend(blocked.swap_remove(at).thread);
            count -= 1;
        }
    }

    /// Runs a random ready thread until it is suspended. Returns false if there is none.
    fn step_thread(&self) -> bool {
        let count = self.ready.borrow().len();
        if count == 0 {
            return false;
        }
        let thread = self.ready.borrow_mut().swap_remove(random(|random| random.index(count)));
        self.running.replace(Some(thread.clone()));
        let mut coroutine = thread.coroutine.borrow_mut();
        if let Some(ended) = coroutine.take_if(|steps| steps.resume(()) == CoroutineResult::Return(())) {
            STACKS.with_borrow_mut(|stacks| stacks.push(ended.into_stack()));
        }
        self.running.take();
        true
    }

    /// Runs the threads until the calling task's wait is over. The other processes are paused meanwhile.
    fn block_task(&self, has_timeout: bool) {
        let began_us = now_us();
        while self.blocked.borrow().iter().any(|wait| wait.thread.is_none()) {
            if self.step_thread() {
                continue;
            }
            let may_block = has_timeout || !self.is_serving.get() || self.is_blocking_in_place.get();
            if !may_block || now_us() - began_us > 120_000_000 {
                fail_here(format_args!("a task of node {} waits for a blocked thread", self.node));
            }
            time::advance(self.next_deadline_us.get().min(now_us() + TICK_US));
            self.expire_waits();
        }
    }
}

impl SimulatedThread {
    #[allow(unsafe_code, reason = "the yielder cannot be passed through the node's code")]
    fn suspend(&self) {
        let yielder = self.yielder.get().or_fail("the thread has not started");
        // SAFETY: only the running thread calls this, and its yielder lives on its stack until it returns.
        unsafe { yielder.as_ref() }.suspend(());
    }
}

fn current() -> &'static Process {
    CURRENT.get().unwrap_or_else(|| fail_here("a node's code runs outside its process"))
}

/// Returns the node whose code is running, or 0.
pub fn current_node() -> NodeId {
    CURRENT.get().map_or(0, |process| process.node)
}

/// Blocks the calling thread for a disk operation. Fails the seed if that thread must not wait for a disk.
pub fn wait_for_disk(until_us: u64, path: &std::path::Path) {
    let process = current();
    let thread = process.running.borrow().clone();
    let name = thread.as_ref().map_or("a task", |thread| &thread.name);
    if process.is_serving.get()
        && (thread.is_none() && !process.is_blocking_in_place.get() || name == "raft-apply")
    {
        fail_here(format_args!("{name} of node {} blocks on {}", process.node, path.display()));
    }
    if thread.is_some() && until_us > now_us() {
        chronik_base::thread::sleep(Duration::from_micros(until_us - now_us()));
    }
}

struct Coroutines;

impl Scheduler for Coroutines {
    fn spawn(&self, name: &str, work: Box<dyn FnOnce() + Send>) {
        let stack = STACKS.with_borrow_mut(Vec::pop);
        let stack = stack.unwrap_or_else(|| DefaultStack::new(STACK_BYTES).or_fail("no stack"));
        let coroutine = Coroutine::with_stack(stack, |yielder: &Yielder<(), ()>, ()| {
            current().running.borrow().as_ref().inspect(|own| own.yielder.set(Some(yielder.into())));
            work();
        });
        let thread = SimulatedThread {
            name: name.to_owned(),
            coroutine: Some(coroutine).into(),
            yielder: None.into(),
        };
        current().ready.borrow_mut().push(Rc::new(thread));
    }

    fn thread_id(&self) -> usize {
        current().running.borrow().as_ref().map_or(TASK, |thread| Rc::as_ptr(thread).addr())
    }

    fn wait(&self, key: usize, timeout: Option<Duration>) {
        let process = current();
        let micros = timeout.and_then(|timeout| u64::try_from(timeout.as_nanos().div_ceil(1_000)).ok());
        let deadline_us = now_us().saturating_add(micros.unwrap_or(u64::MAX).max(1));
        let thread = process.running.borrow().clone();
        process.blocked.borrow_mut().push(BlockedThread { key, deadline_us, thread: thread.clone() });
        process.next_deadline_us.set(process.next_deadline_us.get().min(deadline_us));
        match thread {
            Some(thread) => thread.suspend(),
            None => {
                process.block_task(timeout.is_some());
                if now_us() >= deadline_us {
                    // The task must see that its deadline has passed. The first poll advances the clock.
                    let _ = pin!(process.advance_clock()).poll(&mut Context::from_waker(Waker::noop()));
                }
            }
        }
    }

    fn wake(&self, key: usize, threads: usize) {
        if let Some(process) = CURRENT.get() {
            process.unblock(threads, |wait| wait.key == key);
        }
    }

    fn preempt(&self) {
        let Some(process) = CURRENT.get() else { return };
        if let Some(left) = process.until_preemption.get().checked_sub(1) {
            return process.until_preemption.set(left);
        }
        process.until_preemption.set(within(0..2 * process.preemption_interval));
        let thread = process.running.borrow().clone();
        if let Some(thread) = thread {
            process.ready.borrow_mut().push(thread.clone());
            thread.suspend();
        } else if now_us() >= process.paused_until_us.get() {
            process.step_thread();
        }
    }

    fn allow_blocking(&self, is_allowed: bool) {
        if self.thread_id() == TASK {
            current().is_blocking_in_place.set(is_allowed);
        }
    }
}

/// Runs everything until `main` completes.
pub fn run<T: 'static>(main: impl Future<Output = T> + 'static) -> T {
    scheduler::install(&Coroutines);
    let (mut main, mut steps) = (tasks::spawn(main), 0);
    loop {
        if let Ok(result) = main.try_recv() {
            return result;
        }
        let has_stepped = tasks::step();
        if PROCESSES.with_borrow(|all| all.iter().fold(has_stepped, |any, process| process.step() | any)) {
            steps += 1;
            ensure!(steps < STEPS_MAX, "a busy loop keeps the time from advancing");
        } else {
            steps = 0;
            let next = PROCESSES.with_borrow(|all| all.iter().map(|process| process.next_timer_us()).min());
            time::advance(next.unwrap_or(now_us() + TICK_US));
        }
    }
}
