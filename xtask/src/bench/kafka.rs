//! Apache Kafka as a server under test.

use super::servers::{Server, epoch_ms};
use crate::apache_kafka::KafkaCluster;
use anyhow::Result;
use std::path::PathBuf;
use std::time::Duration;

impl Server for KafkaCluster {
    fn side(&self) -> &'static str {
        "kafka"
    }
    fn bootstrap(&self) -> String {
        Self::bootstrap(self)
    }
    fn tls(&self) -> Option<(String, PathBuf)> {
        Self::tls(self)
    }
    fn pids(&self) -> Vec<u32> {
        Self::pids(self)
    }
    fn start(&mut self, keep: bool) -> Result<f64> {
        Self::start(self, keep).map(epoch_ms)
    }
    fn kill(&mut self) -> Result<()> {
        Self::kill(self)
    }
    fn stop(&mut self) -> Result<()> {
        Self::stop(self)
    }
    fn discard_data(&self) -> Result<()> {
        // Kafka removes a deleted topic's files after a second. That I/O must not affect the next run.
        std::thread::sleep(Duration::from_millis(1500));
        Ok(())
    }
    fn kill_node(&mut self, node: usize) -> Result<()> {
        Self::kill_node(self, node)
    }
    fn start_node_empty(&mut self, node: usize) -> Result<()> {
        Self::start_node_empty(self, node)
    }
    fn data_dir(&self, node: usize) -> PathBuf {
        Self::data_dir(self, node)
    }
}
