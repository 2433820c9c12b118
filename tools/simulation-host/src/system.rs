//! Replaces the operating system's entropy, and counts the nodes' memory.

#![allow(unsafe_code, reason = "both interfaces take raw pointers")]

use std::alloc::{GlobalAlloc, Layout, System};
use std::cell::Cell;

use chronik_base::Random;

thread_local! {
    static ENTROPY: Cell<u64> = const { Cell::new(0) };
    static IS_COUNTING: Cell<bool> = const { Cell::new(false) };
    static COUNTED_BYTES: Cell<usize> = const { Cell::new(0) };
}

/// Decides the order of this thread's hash maps, and its random ids. Call it before the first of either.
pub(crate) fn seed_entropy(seed: u64) {
    ENTROPY.set(seed);
}

/// On Linux, the standard library takes its hash keys from this symbol, and lets a program replace it.
#[unsafe(no_mangle)]
unsafe extern "C" fn getrandom(buffer: *mut u8, length: usize, _flags: u32) -> isize {
    let mut random = Random::new(ENTROPY.get());
    for at in 0..length {
        // SAFETY: the caller passes a buffer of `length` bytes.
        unsafe { buffer.add(at).write(random.u64() as u8) };
    }
    ENTROPY.set(random.u64());
    length as isize
}

/// Runs `work`, and counts its allocations as the nodes' or not. It must not suspend a coroutine.
pub fn counting<T>(is_counting: bool, work: impl FnOnce() -> T) -> T {
    let outer = IS_COUNTING.replace(is_counting);
    let result = work();
    IS_COUNTING.set(outer);
    result
}

/// Returns the bytes that the nodes have allocated and not freed.
pub fn node_memory() -> usize {
    COUNTED_BYTES.get()
}

/// Appends a byte to each allocation, which says whether it is counted.
struct CountingAllocator;

#[global_allocator]
static ALLOCATOR: CountingAllocator = CountingAllocator;

// SAFETY: both methods pass the same extended layout to the system's allocator, and touch only the added byte.
unsafe impl GlobalAlloc for CountingAllocator {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        let Ok(extended) = Layout::from_size_align(layout.size() + 1, layout.align()) else {
            return std::ptr::null_mut();
        };
        let (block, is_counted) = (unsafe { System.alloc(extended) }, IS_COUNTING.get());
        if !block.is_null() {
            unsafe { block.add(layout.size()).write(is_counted.into()) };
            COUNTED_BYTES.set(COUNTED_BYTES.get() + usize::from(is_counted) * layout.size());
        }
        block
    }

    unsafe fn dealloc(&self, block: *mut u8, layout: Layout) {
        unsafe {
            let counted = usize::from(block.add(layout.size()).read()) * layout.size();
            COUNTED_BYTES.set(COUNTED_BYTES.get().saturating_sub(counted));
            System.dealloc(block, Layout::from_size_align_unchecked(layout.size() + 1, layout.align()));
        }
    }
}
