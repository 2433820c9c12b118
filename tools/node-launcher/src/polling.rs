//! Waiting for a condition whose check may be expensive, such as running a command.

use std::time::{Duration, Instant};

const PAUSE_MIN: Duration = Duration::from_millis(20);
const PAUSE_MAX: Duration = Duration::from_millis(500);

/// Calls `attempt` until it succeeds. Each pause is four times as long as the attempt before it, so that waiting tests
/// leave the CPU to the others.
///
/// # Errors
/// Returns the last error once `timeout` has passed.
pub fn poll<T, E>(timeout: Duration, mut attempt: impl FnMut() -> Result<T, E>) -> Result<T, E> {
    let deadline = Instant::now() + timeout;
    loop {
        let started = Instant::now();
        match attempt() {
            Err(_) if Instant::now() < deadline => {
                std::thread::sleep((started.elapsed() * 4).clamp(PAUSE_MIN, PAUSE_MAX));
            }
            result => return result,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn polling_ends_with_the_first_success_or_the_last_error() {
        let mut results = [Err(1), Err(2), Ok(3), Ok(4)].into_iter();
        assert_eq!(poll(Duration::from_secs(60), || results.next().unwrap()), Ok(3));
        let mut results = [Err(1), Ok(2)].into_iter();
        assert_eq!(poll(Duration::ZERO, || results.next().unwrap()), Err(1));
    }
}
