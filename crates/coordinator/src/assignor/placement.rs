//! Decides which partitions of a pool each member gets, once their number is fixed. A member's position in its pool is
//! its seat.

use std::collections::BTreeMap;

/// A partition to place.
#[derive(Clone, Copy, Debug)]
pub(super) struct Candidate<'a> {
    /// The seat of its previous owner.
    pub(super) owner: Option<usize>,
    /// The racks that have a replica.
    pub(super) racks: &'a [String],
}

/// Returns the seat for each candidate. `room` has each seat's quota, and adds up to the number of candidates.
///
/// A member in a partition's rack is preferred to its previous owner: a move happens once, but traffic between racks is
/// paid for continuously.
pub(super) fn place(
    candidates: &[Candidate<'_>],
    mut room: Vec<usize>,
    racks: &[Option<&str>],
) -> Vec<usize> {
    let mut placed: Vec<Option<usize>> = vec![None; candidates.len()];
    if candidates.windows(2).any(|pair| pair[0].racks != pair[1].racks) {
        let is_local = |candidate: &Candidate<'_>, seat: usize| {
            racks[seat].is_none_or(|own| candidate.racks.iter().any(|rack| rack == own))
        };
        keep_owners(candidates, &mut placed, &mut room, is_local);
        fill_racks(candidates, &mut placed, &mut room, racks);
    }
    keep_owners(candidates, &mut placed, &mut room, |_, _| true);
    let mut free = room.iter().enumerate().flat_map(|(seat, room)| std::iter::repeat_n(seat, *room));
    placed.into_iter().filter_map(|seat| seat.or_else(|| free.next())).collect()
}

fn keep_owners(
    candidates: &[Candidate<'_>],
    placed: &mut [Option<usize>],
    room: &mut [usize],
    may_keep: impl Fn(&Candidate<'_>, usize) -> bool,
) {
    for (candidate, placed) in candidates.iter().zip(placed).filter(|(_, placed)| placed.is_none()) {
        if let Some(seat) = candidate.owner.filter(|seat| room[*seat] > 0 && may_keep(candidate, *seat)) {
            room[seat] -= 1;
            *placed = Some(seat);
        }
    }
}

/// Gives each free partition to a member in the one of its racks that has the most room.
fn fill_racks(
    candidates: &[Candidate<'_>],
    placed: &mut [Option<usize>],
    room: &mut [usize],
    racks: &[Option<&str>],
) {
    let mut vacancies: BTreeMap<&str, Vec<usize>> = BTreeMap::new();
    for (seat, rack) in racks.iter().enumerate().rev() {
        if let Some(rack) = rack {
            vacancies.entry(rack).or_default().extend(std::iter::repeat_n(seat, room[seat]));
        }
    }
    for (candidate, placed) in candidates.iter().zip(placed).filter(|(_, placed)| placed.is_none()) {
        let emptiest = candidate.racks.iter().max_by_key(|rack| vacancies.get(rack.as_str()).map(Vec::len));
        if let Some(seat) = emptiest.and_then(|rack| vacancies.get_mut(rack.as_str())?.pop()) {
            room[seat] -= 1;
            *placed = Some(seat);
        }
    }
}
