//! Maximum bipartite matching.

/// The maximum number of candidates to try. Beyond it the result may be too small, which is the conservative direction.
const MAX_CANDIDATES: usize = 20_000_000;

/// Returns the size of a maximum matching. `edges` lists, for each member of one group, the indexes of its candidates
/// in the other group.
pub(super) fn size(edges: &[Vec<usize>], others: usize) -> usize {
    let mut partners = vec![None; others];
    let mut pairs = 0;
    let mut left = MAX_CANDIDATES;
    for start in 0..edges.len() {
        let mut seen = vec![false; others];
        pairs += usize::from(find(edges, start, &mut seen, &mut partners, 0, &mut left));
    }
    pairs
}

/// Finds an augmenting path.
fn find(
    edges: &[Vec<usize>],
    of: usize,
    seen: &mut [bool],
    partners: &mut [Option<usize>],
    depth: usize,
    left: &mut usize,
) -> bool {
    // Give up on longer paths too.
    if depth > 500 {
        return false;
    }
    for other in edges.get(of).into_iter().flatten() {
        let Some(fewer) = left.checked_sub(1) else { return false };
        *left = fewer;
        if seen.get(*other).copied().unwrap_or(true) {
            continue;
        }
        if let Some(seen) = seen.get_mut(*other) {
            *seen = true;
        }
        let free = match partners.get(*other).copied().flatten() {
            Some(before) => find(edges, before, seen, partners, depth + 1, left),
            None => true,
        };
        if let Some(partner) = partners.get_mut(*other).filter(|_| free) {
            *partner = Some(of);
            return true;
        }
    }
    false
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn augmenting_paths_increase_the_matching() {
        assert_eq!(size(&[vec![0, 1], vec![0]], 2), 2);
        assert_eq!(size(&[vec![0], vec![0]], 2), 1);
        assert_eq!(size(&[vec![0, 1], vec![0, 2], vec![0], vec![]], 3), 3);
        assert_eq!(size(&[], 0), 0);
    }
}
