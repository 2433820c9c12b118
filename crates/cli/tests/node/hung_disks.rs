//! Disks that hang: each test freezes file systems that it has mounted itself.

use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use tempfile::TempDir;

use crate::common::{Node, stderr, stdout};
use crate::disk_faults::partition;
use crate::fleet::{Fleet, wait_until};

/// An ext4 file system on a loop device.
struct LoopMount {
    path: PathBuf,
    _image: TempDir,
}

/// Thaws the file system when its input is closed, so even if the test is killed.
struct Frozen(Child);

impl LoopMount {
    fn new(path: &Path) -> Self {
        let image = TempDir::new().unwrap();
        let script = r#"truncate -s 4G "$0" && mkfs.ext4 -q "$0" && mkdir -p "$1" && mount -o loop "$0" "$1" && rmdir "$1/lost+found""#;
        let made = Command::new("sh")
            .args(["-c", script])
            .arg(image.path().join("disk"))
            .arg(path)
            .output()
            .unwrap();
        assert!(made.status.success(), "this test needs root, loop devices and e2fsprogs: {}", stderr(&made));
        Self { path: path.to_owned(), _image: image }
    }

    fn freeze(&self) -> Frozen {
        let mut thaw = Command::new("setsid");
        thaw.args(["sh", "-c", r#"read _; fsfreeze -u "$0""#]).arg(&self.path).stdin(Stdio::piped());
        let frozen = Frozen(thaw.spawn().unwrap());
        assert!(Command::new("fsfreeze").arg("-f").arg(&self.path).status().unwrap().success());
        frozen
    }
}

impl Drop for Frozen {
    fn drop(&mut self) {
        let _ = self.0.wait();
    }
}

impl Drop for LoopMount {
    fn drop(&mut self) {
        let _ = Command::new("umount").arg("--lazy").arg(&self.path).status();
    }
}

const FLAGS: [&str; 2] = ["--journal-memory-bytes=1MiB", "--auto-leader-rebalance-enable=false"];

fn produce(node: &Node, topic: &str, lines: &str) -> bool {
    node.admin_with_input(&["produce", topic, "--timeout", "2"], lines).status.success()
}

/// Runs `test` while several producers send records of 100 KB.
fn under_load(fleet: &Fleet, topic: &str, test: impl FnOnce()) {
    let (is_done, lines) = (AtomicBool::new(false), format!("{}\n", "x".repeat(100_000)).repeat(8));
    std::thread::scope(|scope| {
        for node in fleet.nodes.values() {
            scope.spawn(|| {
                while !is_done.load(Ordering::Relaxed) {
                    produce(node, topic, &lines);
                    std::thread::sleep(Duration::from_millis(300));
                }
            });
        }
        let result = std::panic::catch_unwind(std::panic::AssertUnwindSafe(test));
        is_done.store(true, Ordering::Relaxed);
        if result.is_err() {
            fleet.nodes.iter().for_each(|(id, node)| println!("node {id}:\n{}", node.log_lines().join("\n")));
        }
        result.unwrap();
    });
}

fn create(fleet: &Fleet, topic: &str, leader: u16) {
    fleet.ok(&format!("topic create {topic} -p 1 -r 3 -c min.insync.replicas=2"));
    fleet.ok(&format!(
        "topic reassign {topic} --replicas 0={leader},{},{} --watch",
        next(leader),
        next(next(leader))
    ));
    wait_until("the node leads", || {
        fleet.attempt(&format!("topic elect {topic}"));
        partition(&fleet.servers(), topic)["leader"] == leader
    });
}

fn next(id: u16) -> u16 {
    id % 3 + 1
}

fn controller(fleet: &Fleet) -> u16 {
    fleet.status()["metadata"]["leader"].as_u64().unwrap().try_into().unwrap()
}

fn assert_never_fenced(fleet: &Fleet, id: u16) {
    let is_fencing =
        |line: &String| line.contains("fencing broker after") && line.contains(&format!("node={id}"));
    assert_eq!(fleet.nodes.values().flat_map(Node::log_lines).find(is_fencing), None);
}

/// Waits until a record is acknowledged, well before `replica.lag.time.max.ms`.
fn assert_writes_resume(node: &Node, topic: &str, since: Instant) {
    wait_until("writes resume", || produce(node, topic, "during\n"));
    println!("writes to {topic} resumed after {:?}", since.elapsed());
    assert!(since.elapsed() < Duration::from_secs(20));
}

fn the_only_disk_hangs(of_controller: bool) {
    let mut fleet = Fleet::new(3);
    let mounts = [1, 2, 3].map(|id| LoopMount::new(&fleet.data_dir(id)));
    (1..=3).for_each(|id| fleet.start_with(id, &FLAGS));
    wait_until("all nodes are registered", || fleet.status()["brokers"][2].is_object());
    fleet.wait_healthy();
    let hung = if of_controller { controller(&fleet) } else { next(controller(&fleet)) };
    let (mount, healthy) = (&mounts[usize::from(hung) - 1], &fleet.nodes[&next(hung)]);
    create(&fleet, "led", hung);
    create(&fleet, "followed", next(hung));
    under_load(&fleet, "led", || {
        under_load(&fleet, "followed", || {
            let leaders =
                || ["led", "followed"].map(|topic| partition(&healthy.bootstrap, topic)["leader"].clone());
            let (before, frozen) = (leaders(), mount.freeze());
            healthy.admin(&["topic", "create", "meanwhile", "--timeout", "500ms"]);
            std::thread::sleep(Duration::from_secs(3));
            drop(frozen);
            assert_writes_resume(healthy, "led", Instant::now());
            assert_eq!(leaders(), before, "a short stall caused an election");

            let (frozen, since) = (mount.freeze(), Instant::now());
            ["led", "followed"].iter().for_each(|topic| assert_writes_resume(healthy, topic, since));
            assert!(fleet.nodes[&hung].http("GET", "/health/ready").contains(" 503 "));
            assert!(fleet.fails("cluster status --check").contains("the disk has not responded"));
            assert!(healthy.admin(&["topic", "create", "new", "-p", "3", "-r", "2"]).status.success());
            drop(frozen);
            fleet.wait_healthy();
            [next(hung), next(next(hung))].into_iter().for_each(|id| assert_never_fenced(&fleet, id));
        })
    });
    assert!(stdout(&fleet.attempt("consume followed")).contains("during\n"));
}

#[test]
#[ignore = "needs root and loop devices"]
fn partitions_fail_over_from_a_hung_disk_and_it_returns() {
    the_only_disk_hangs(false);
}

#[test]
#[ignore = "needs root and loop devices"]
fn partitions_fail_over_from_the_hung_disk_of_the_metadata_leader() {
    the_only_disk_hangs(true);
}

/// Freezes the first or the second directory of the metadata leader.
fn one_of_two_disks_hangs(index: usize) {
    let mut fleet = Fleet::new(3);
    let mounts = [1, 2, 3].map(|id| ["a", "b"].map(|name| LoopMount::new(&fleet.data_dir(id).join(name))));
    for (id, [first, second]) in (1..).zip(&mounts) {
        let mut command = crate::common::chronik();
        command.args(fleet.layout().arguments(id)).args(["--listen", &fleet.address(id)]);
        command.args(FLAGS).arg(format!("--log-dirs={},{}", first.path.display(), second.path.display()));
        fleet.nodes.insert(id, Node::start_command(&mut command));
    }
    wait_until("all nodes are registered", || fleet.status()["brokers"][2].is_object());
    fleet.wait_healthy();
    let hung = controller(&fleet);
    let (mount, healthy) = (&mounts[usize::from(hung) - 1][index], &fleet.nodes[&next(hung)]);
    // Each directory gets one of the two, and half of the others.
    ["one", "two"].iter().for_each(|topic| create(&fleet, topic, hung));
    fleet.ok("topic create doomed -p 4 -r 3");
    under_load(&fleet, "one", || {
        under_load(&fleet, "two", || {
            let (frozen, since) = (mount.freeze(), Instant::now());
            for words in
                [&["topic", "delete", "doomed"][..], &["topic", "create", "new", "-p", "6", "-r", "3"]]
            {
                let output = healthy.admin(words);
                // The first directory records new replicas, so the response may come too late.
                assert!(output.status.success() || index == 0, "{}", stderr(&output));
            }
            ["one", "two", "new"].iter().for_each(|topic| assert_writes_resume(healthy, topic, since));
            for n in 0..6 {
                assert!(
                    healthy
                        .admin_with_input(&["produce", "new", "-p", &n.to_string()], "x\n")
                        .status
                        .success()
                );
            }
            assert!(since.elapsed() < Duration::from_secs(25));
            let stays = ["one", "two"].map(|topic| partition(&healthy.bootstrap, topic)["leader"] == hung);
            assert!(stays[0] != stays[1] || index == 0, "{stays:?}");
            assert!(fleet.fails("cluster status --check").contains(mount.path.to_str().unwrap()));
            drop(frozen);
            fleet.wait_healthy();
            (1..=3).filter(|id| *id != hung || index > 0).for_each(|id| assert_never_fenced(&fleet, id));
        })
    });
}

#[test]
#[ignore = "needs root and loop devices"]
fn a_hung_second_disk_affects_only_its_own_partitions() {
    one_of_two_disks_hangs(1);
}

#[test]
#[ignore = "needs root and loop devices"]
fn a_hung_first_disk_does_not_stop_the_cluster() {
    one_of_two_disks_hangs(0);
}
