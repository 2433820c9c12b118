//! Fuzzes distinguished names in certificates and the principal mapping rules.

use chronik_auth::PrincipalRules;
use rustls::pki_types::CertificateDer;

use crate::input::Input;

/// Name attributes: their DER object identifiers and their Java names.
const KINDS: [(&[u8], &str); 6] = [
    (&[0x55, 4, 3], "CN"),
    (&[0x55, 4, 10], "O"),
    (&[0x55, 4, 11], "OU"),
    (&[0x55, 4, 6], "C"),
    (&[0x09, 0x92, 0x26, 0x89, 0x93, 0xf2, 0x2c, 0x64, 1, 25], "DC"),
    // A serial number. It has no short name, so its value is written as bytes.
    (&[0x55, 4, 5], "2.5.4.5"),
];
const UTF8_STRING: u8 = 12;

/// An attribute, as encoded in a certificate and parsed from a principal name.
type Attribute = (String, String);

/// Reads `data` as a certificate, as a distinguished name, or as mapping rules with a name. Different names must never
/// map to one principal, and a name must not grow without bound.
pub fn names(data: &[u8]) {
    let mut input = Input::new(data);
    match input.below(3) {
        0 => drop(PrincipalRules::default().principal(&CertificateDer::from(input.rest()))),
        1 => name(input),
        _ => rules(input.rest()),
    }
}

fn name(mut input: Input<'_>) {
    let mut parts: Vec<Vec<Attribute>> = Vec::new();
    while !input.is_empty() {
        let choice = input.byte();
        let (_, kind) = KINDS[usize::from(choice) % KINDS.len()];
        let attribute = (kind.to_owned(), String::from_utf8_lossy(input.bytes(40)).into_owned());
        match parts.last_mut() {
            Some(part) if choice & 0x80 != 0 => part.push(attribute),
            _ => parts.push(vec![attribute]),
        }
    }
    let principal = PrincipalRules::default().principal(&certificate(&parts));
    let principal = principal.expect("every distinguished name maps to a principal");
    // Java writes the last part first.
    parts.reverse();
    assert_eq!(read(principal.name()), parts, "{}", principal.name());
}

fn rules(data: &[u8]) {
    let text = String::from_utf8_lossy(data);
    let (name, rules) = text.split_once('\n').unwrap_or((&text, ""));
    let Ok(parsed) = rules.parse::<PrincipalRules>() else { return };
    let mapped = parsed.name_of(name);
    let length = mapped.as_ref().map_or(0, String::len);
    // Each character may be replaced, by the whole name for each two characters of a rule. Capital letters
    // may take three times as many bytes.
    let longest = 3 * (name.len() + 1) * (rules.len() + 1) * 2;
    assert!(length <= longest, "{length} bytes of {} and {}", name.len(), rules.len());
    if let Ok(more) = format!("{rules},DEFAULT").parse::<PrincipalRules>() {
        let expected = mapped.unwrap_or_else(|| name.to_owned());
        assert_eq!(more.name_of(name), Some(expected), "the first matching rule applies");
    }
}

/// Parses an RFC 2253 name.
fn read(name: &str) -> Vec<Vec<Attribute>> {
    let mut parts = vec![Vec::new()];
    let mut rest = name.chars().peekable();
    while rest.peek().is_some() {
        let kind: String = std::iter::from_fn(|| rest.next_if(|c| *c != '=')).collect();
        assert_eq!(rest.next(), Some('='));
        let mut value = String::new();
        let is_hex = rest.next_if_eq(&'#').is_some();
        while let Some(c) = rest.next_if(|c| !matches!(c, ',' | '+')) {
            value.push(match c {
                '\\' => match rest.next() {
                    Some('0') => rest.next().map(|_| '\0').expect("two digits"),
                    other => other.expect("something to escape"),
                },
                c => c,
            });
        }
        if is_hex {
            let bytes: Vec<u8> = (0..value.len() / 2)
                .map(|at| u8::from_str_radix(&value[at * 2..at * 2 + 2], 16).expect("hex digits"))
                .collect();
            // Skip the tag and the length.
            value = String::from_utf8_lossy(&bytes[2..]).into_owned();
        }
        parts.last_mut().expect("there is at least one part").push((kind, value));
        if rest.next() == Some(',') {
            parts.push(Vec::new());
        }
    }
    parts.retain(|part| !part.is_empty());
    parts
}

/// Returns an unsigned DER certificate with this name.
fn certificate(parts: &[Vec<Attribute>]) -> CertificateDer<'static> {
    let attribute = |(kind, value): &Attribute| {
        let id = KINDS.iter().find(|(_, known)| known == kind).map_or(&[][..], |(id, _)| id);
        sequence(&[element(6, id), element(UTF8_STRING, value.as_bytes())])
    };
    let part =
        |part: &Vec<Attribute>| element(0x31, &part.iter().map(attribute).collect::<Vec<_>>().concat());
    let subject = sequence(&parts.iter().map(part).collect::<Vec<_>>());
    let algorithm = sequence(&[element(6, &[0x2b, 0x65, 0x70])]);
    let time = element(23, b"231114000000Z");
    let key = sequence(&[algorithm.clone(), element(3, &[0; 33])]);
    let version = element(0xa0, &element(2, &[2]));
    let validity = sequence(&[time.clone(), time]);
    let body =
        sequence(&[version, element(2, &[1]), algorithm.clone(), sequence(&[]), validity, subject, key]);
    CertificateDer::from(sequence(&[body, algorithm, element(3, &[0; 65])]))
}

fn sequence(elements: &[Vec<u8>]) -> Vec<u8> {
    element(0x30, &elements.concat())
}

/// Encodes one DER element.
fn element(tag: u8, content: &[u8]) -> Vec<u8> {
    let length = u16::try_from(content.len()).expect("inputs are short").to_be_bytes();
    let head = match content.len() {
        0..128 => vec![tag, length[1]],
        128..256 => vec![tag, 0x81, length[1]],
        _ => vec![tag, 0x82, length[0], length[1]],
    };
    [&head, content].concat()
}
