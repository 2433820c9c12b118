//! Checks the output of Kafka Streams: for each record of an account, the resulting balance, in order. A lost or
//! duplicated record affects every later balance.

use super::bank::Leg;
use super::history::History;
use std::collections::BTreeMap;

/// Balances of each account, in the order in which they were written.
type Balances<'a> = BTreeMap<&'a str, Vec<i64>>;

/// Reports the accounts whose balances do not match their transfers.
pub fn compare(transfers: &History, balances: &History) -> Vec<String> {
    let (mut wanted, mut found) = (Balances::new(), Balances::new());
    for (_, record) in transfers.records() {
        let amount = Leg::parse(&record.key, &record.value).map_or(0, |leg| leg.amount);
        let balances = wanted.entry(&record.key).or_default();
        balances.push(balances.last().copied().unwrap_or_default() + amount);
    }
    let mut findings = Vec::new();
    for (partition, record) in balances.records() {
        match record.value.parse() {
            Ok(balance) => found.entry(&record.key).or_default().push(balance),
            Err(_) => findings.push(format!(
                "{:?} at offset {} of partition {partition} is not a balance",
                record.value, record.offset
            )),
        }
    }
    for (account, wanted) in wanted {
        let found = found.remove(account).unwrap_or_default();
        let same = wanted.iter().zip(&found).take_while(|(wanted, found)| wanted == found).count();
        if wanted.len().max(found.len()) > same {
            findings.push(format!(
                "account {account}: balance {same} is {:?} instead of {:?}; there are {} of {}",
                found.get(same),
                wanted.get(same),
                found.len(),
                wanted.len()
            ));
        }
    }
    findings.extend(found.keys().map(|account| format!("account {account} has a balance but no transfers")));
    findings
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_balance_follows_each_transfer() {
        let mut transfers = History::default();
        for (offset, (account, transfer)) in (0..).zip([("1", "0 1 -5"), ("7", "0 1 5"), ("1", "0 2 20")]) {
            transfers.give(1, offset, account, transfer);
        }
        let count_findings = |balances: &[(&str, &str)]| {
            let mut found = History::default();
            for (offset, (account, balance)) in (0..).zip(balances) {
                found.give(0, offset, account, balance);
            }
            compare(&transfers, &found).len()
        };
        assert_eq!(count_findings(&[("1", "-5"), ("1", "15"), ("7", "5")]), 0);
        assert_eq!(count_findings(&[("1", "-5"), ("7", "5")]), 1, "one is missing");
        assert_eq!(count_findings(&[("1", "20"), ("7", "5")]), 1, "one was not counted");
        assert_eq!(
            count_findings(&[("1", "-5"), ("1", "-10"), ("1", "10"), ("7", "5")]),
            1,
            "one was counted twice"
        );
        assert_eq!(
            count_findings(&[("1", "-5"), ("1", "15"), ("1", "15"), ("7", "5")]),
            1,
            "one was written twice"
        );
        assert_eq!(count_findings(&[("1", "-5"), ("1", "15"), ("7", "5"), ("8", "0")]), 1, "invented");
        assert_eq!(count_findings(&[("1", "-5"), ("1", "15"), ("7", "5"), ("7", "much")]), 1, "no balance");
    }
}
