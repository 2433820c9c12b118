//! Counts atomic writes: lock acquisitions, counter updates and handle clones.
//!
//! A contended atomic write must fetch its cache line from another core, which costs as much as a hundred instructions
//! or more. Atomic writes, rather than instructions, therefore limit how a path scales across cores.

use super::callgrind;
use crate::shell;
use anyhow::{Context, Result, bail};
use std::collections::{BTreeMap, HashMap, HashSet};
use std::path::Path;
use std::process::Command;

/// Callgrind options that record a count per instruction, with uncompressed names.
const EACH_INSTRUCTION: [&str; 4] =
    ["--dump-instr=yes", "--dump-line=no", "--compress-pos=no", "--compress-strings=no"];

/// Prints the atomic writes per iteration of each path, by function.
pub fn print(binary: &Path, paths: &[(String, u64)]) -> Result<()> {
    if !shell::is_installed("objdump") {
        bail!("objdump is not installed (Debian package binutils)");
    }
    let profile = shell::target_dir()?.join("guard.callgrind");
    let mut atomic = HashMap::new();
    for (path, iterations) in paths {
        let per_turn = |times: u64| times as f64 / *iterations as f64;
        callgrind(binary, path, &profile, &EACH_INSTRUCTION)?;
        let text =
            std::fs::read_to_string(&profile).with_context(|| format!("reading {}", profile.display()))?;
        let executed = executed(&text);
        for object in executed.iter().map(|one| one.object) {
            if !atomic.contains_key(object) && Path::new(object).is_file() {
                let code = shell::output(Command::new("objdump").args(["-d", "--no-show-raw-insn", object]))?;
                atomic.insert(object.to_owned(), atomic_writes(&code));
            }
        }
        let mut by_function: BTreeMap<&str, u64> = BTreeMap::new();
        for one in &executed {
            if atomic.get(one.object).is_some_and(|writes| writes.contains(&one.address)) {
                *by_function.entry(one.function).or_default() += one.times;
            }
        }
        let mut functions: Vec<(&str, u64)> = by_function.into_iter().collect();
        functions.sort_by_key(|(_, times)| std::cmp::Reverse(*times));
        let all: u64 = functions.iter().map(|(_, times)| times).sum();
        shell::line(format_args!("  {path:16} {:>6.1} atomic writes", per_turn(all)));
        for (function, times) in functions.iter().filter(|(_, times)| per_turn(*times) >= 0.1) {
            shell::line(format_args!("  {:16} {:>6.1} {function}", "", per_turn(*times)));
        }
    }
    Ok(())
}

/// An executed instruction.
#[derive(Debug, PartialEq, Eq)]
struct Executed<'a> {
    object: &'a str,
    function: &'a str,
    address: u64,
    times: u64,
}

/// Parses a callgrind profile.
fn executed(profile: &str) -> Vec<Executed<'_>> {
    let (mut object, mut function) = ("", "");
    let mut all = Vec::new();
    let mut lines = profile.lines();
    while let Some(line) = lines.next() {
        if let Some(name) = line.strip_prefix("ob=") {
            object = name;
        } else if let Some(name) = line.strip_prefix("fn=") {
            function = name;
        } else if line.starts_with("calls=") {
            // Skip the cost of the call on the next line: it is listed again under the callee.
            lines.next();
        } else if let Some((address, times)) = line.strip_prefix("0x").and_then(|cost| cost.split_once(' '))
            && let Ok(address) = u64::from_str_radix(address, 16)
            && let Ok(times) = times.trim().parse()
        {
            all.push(Executed { object, function, address, times });
        }
    }
    all
}

/// Returns the addresses of the atomic writes in objdump's disassembly.
fn atomic_writes(code: &str) -> HashSet<u64> {
    let instructions = code.lines().filter_map(|line| line.trim_start().split_once(":\t"));
    // An exchange with memory is atomic without the prefix.
    let atomic = instructions
        .filter(|(_, text)| text.starts_with("lock ") || (text.starts_with("xchg") && text.contains('(')));
    atomic.filter_map(|(address, _)| u64::from_str_radix(address, 16).ok()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn instructions_are_counted_where_they_ran() {
        let profile = "positions: instr\nevents: Ir\n\nob=/bin/guard\nfl=???\nfn=push\n0x10 5\n0x14 5\n\
                       cfn=take\ncalls=5 0x90\n0x18 700\n0x1c 5\n\nfn=take\n0x90 5\n";
        let found: Vec<_> =
            executed(profile).iter().map(|one| (one.function, one.address, one.times)).collect();
        assert_eq!(found, [("push", 0x10, 5), ("push", 0x14, 5), ("push", 0x1c, 5), ("take", 0x90, 5)]);
        assert!(executed(profile).iter().all(|one| one.object == "/bin/guard"));
    }

    #[test]
    fn atomic_writes_are_recognised() {
        let code = "0000000000000010 <push>:\n  10:\tlock cmpxchg %ecx,0x8(%rdi)\n  14:\txchg   %ax,%ax\n  \
                    18:\txchg   %eax,(%rbx)\n  1c:\tmov    %eax,(%rbx)\n  20:\tlock xadd %rax,(%rdi)\n";
        assert_eq!(atomic_writes(code), HashSet::from([0x10, 0x18, 0x20]));
    }
}
