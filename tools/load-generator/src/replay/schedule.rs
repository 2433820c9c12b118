//! The send times of a load with a fixed rate.

use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::sync::Semaphore;

/// Evenly spaced send times, which go to the connections in turn.
pub struct Schedule {
    started: Instant,
    requests_per_second: f64,
    /// For each connection, one permit per request that is due and not yet sent.
    due: Vec<Semaphore>,
}

impl Schedule {
    /// Starts a thread that releases requests until the schedule is closed or dropped. Tokio's timers would add up
    /// to 2 ms to every latency.
    pub fn start(requests_per_second: f64, connections: usize) -> Arc<Self> {
        let due = (0..connections).map(|_| Semaphore::new(0)).collect();
        let schedule = Arc::new(Self { started: Instant::now(), requests_per_second, due });
        let weak = Arc::downgrade(&schedule);
        std::thread::spawn(move || {
            for turn in 0.. {
                let Some(schedule) = weak.upgrade() else { return };
                for (connection, due) in schedule.due.iter().enumerate() {
                    std::thread::sleep(
                        schedule.time(connection, turn).saturating_duration_since(Instant::now()),
                    );
                    if due.is_closed() {
                        return;
                    }
                    due.add_permits(1);
                }
            }
        });
        schedule
    }

    fn time(&self, connection: usize, turn: u64) -> Instant {
        let index = turn * self.due.len() as u64 + connection as u64;
        self.started + Duration::from_secs_f64(index as f64 / self.requests_per_second)
    }

    /// Waits until a connection's request number `turn` is due, and returns its scheduled time, however long ago
    /// that is. Returns `None` once the schedule is closed.
    pub async fn wait(&self, connection: usize, turn: u64) -> Option<Instant> {
        self.due.get(connection)?.acquire().await.ok()?.forget();
        Some(self.time(connection, turn))
    }

    /// Ends the schedule, and returns the number of requests that were due but not sent.
    pub fn close(&self) -> u64 {
        self.due.iter().for_each(Semaphore::close);
        self.due.iter().map(|due| due.available_permits() as u64).sum()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_late_connection_keeps_its_scheduled_times() {
        let schedule = Schedule::start(1000.0, 2);
        for turn in 0..5 {
            assert!(schedule.wait(1, turn).await.unwrap() <= Instant::now());
        }
        assert_eq!(schedule.wait(0, 0).await, Some(schedule.started));
        assert_eq!(schedule.wait(0, 1).await, Some(schedule.started + Duration::from_millis(2)));
        assert!(schedule.close() >= 3);
        assert_eq!(schedule.wait(0, 2).await, None);
    }
}
