//! Decimal numbers of any width, and terms that sort as the numbers do.

/// The significant digits that a term keeps. Numbers in queries may not have more, so every comparison is exact.
pub(crate) const DIGITS_MAX: usize = 1_000;
/// The largest exponent of a number in a query. Larger ones in records saturate well above it.
const EXPONENT_MAX: i64 = 10_i64.pow(17);
/// Exponents below this magnitude take one byte of a term.
const SHORT_EXPONENT: i64 = 40;

/// A number as it was written. Its value is `0.DIGITS × 10^exponent`.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Decimal<'a> {
    pub(crate) text: &'a str,
    is_negative: bool,
    /// The significant digits before and after the point. Both are empty for zero.
    digits: (&'a str, &'a str),
    exponent: i64,
}

impl<'a> Decimal<'a> {
    /// Parses `-12.50`, `1e400`, `+7` or `.5`, in linear time.
    pub(crate) fn parse(text: &'a str) -> Option<Self> {
        let is_digits = |text: &str| text.bytes().all(|byte| byte.is_ascii_digit());
        let (is_negative, unsigned) = split_sign(text);
        let (mantissa, power) = unsigned.split_once(['e', 'E']).unwrap_or((unsigned, "0"));
        let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));
        let (is_small, power) = split_sign(power);
        let has_digits = !power.is_empty() && whole.len() + fraction.len() > 0;
        if !(has_digits && is_digits(whole) && is_digits(fraction) && is_digits(power)) {
            return None;
        }
        let power = power.parse().unwrap_or(i64::MAX).min(10 * EXPONENT_MAX);
        let whole = whole.trim_start_matches('0');
        let rest = if whole.is_empty() { fraction.trim_start_matches('0') } else { fraction };
        let point = i64::try_from(whole.len()).ok()? - i64::try_from(fraction.len() - rest.len()).ok()?;
        let digits = match rest.trim_end_matches('0') {
            "" => (whole.trim_end_matches('0'), ""),
            rest => (whole, rest),
        };
        let exponent = if digits == ("", "") { 0 } else { point + if is_small { -power } else { power } };
        Some(Self { text, is_negative, digits, exponent })
    }

    fn digits(&self) -> impl Iterator<Item = u8> {
        self.digits.0.bytes().chain(self.digits.1.bytes()).map(|digit| digit - b'0')
    }

    fn count(&self) -> usize {
        self.digits.0.len() + self.digits.1.len()
    }

    /// Returns whether [`Self::term`] stands for exactly this number.
    pub(crate) fn has_exact_term(&self) -> bool {
        self.count() <= DIGITS_MAX && self.exponent.abs() <= EXPONENT_MAX
    }

    pub(crate) fn is_integer(&self) -> bool {
        usize::try_from(self.exponent).is_ok_and(|whole| whole >= self.count())
    }

    /// Returns the value, if it is an integer of up to 38 digits.
    pub(crate) fn as_i128(&self) -> Option<i128> {
        let whole = usize::try_from(self.exponent).ok().filter(|whole| self.is_integer() && *whole <= 38)?;
        let digits = self.digits().chain(std::iter::repeat(0)).take(whole);
        let value = digits.fold(0, |value, digit| value * 10 + i128::from(digit));
        Some(if self.is_negative { -value } else { value })
    }

    /// Returns the nearest finite float. A larger number never has a smaller float.
    pub(crate) fn nearest_float(&self) -> f64 {
        // Adding zero turns -0.0 into 0.0.
        self.text.parse::<f64>().map_or(0.0, |float| float.clamp(f64::MIN, f64::MAX) + 0.0)
    }

    /// Returns whether the nearest float prints as this number.
    pub(crate) fn fits_float(&self) -> bool {
        self.count() <= 15 && self.exponent.abs() < 300
            || self.count() <= 17 && float_term(self.nearest_float()) == Some(self.term())
    }

    /// Returns text that is the same for equal numbers, and sorts bytewise in numeric order.
    pub(crate) fn term(&self) -> String {
        let mut term = String::with_capacity(3 + self.count().min(DIGITS_MAX));
        self.write_term(&mut term);
        term
    }

    /// Appends [`Self::term`].
    pub(crate) fn write_term(&self, term: &mut String) {
        if self.count() == 0 {
            return term.push('1');
        }
        // Negative numbers sort in reverse, so their exponent and digits are complemented.
        term.push(if self.is_negative { '0' } else { '2' });
        let exponent = if self.is_negative { -self.exponent } else { self.exponent };
        match u8::try_from(i64::from(b'P') + exponent) {
            Ok(byte) if exponent.abs() < SHORT_EXPONENT => term.push(char::from(byte)),
            _ => {
                term.push(if exponent < 0 { '!' } else { '~' });
                term.push_str(&format!("{:016x}", exponent.abs_diff(i64::MIN)));
            }
        }
        // A final 1 stands for the dropped digits, which keeps the order against every shorter number.
        let dropped = (self.count() > DIGITS_MAX).then_some(1);
        for digit in self.digits().take(DIGITS_MAX).chain(dropped) {
            term.push(char::from(b'0' + if self.is_negative { 9 - digit } else { digit }));
        }
        if self.is_negative {
            term.push('~');
        }
    }
}

fn split_sign(text: &str) -> (bool, &str) {
    match text.strip_prefix('-') {
        Some(rest) => (true, rest),
        None => (false, text.strip_prefix('+').unwrap_or(text)),
    }
}

/// Returns the term of a float's shortest decimal form, or `None` if it is not finite.
pub(crate) fn float_term(float: f64) -> Option<String> {
    Some(Decimal::parse(&format!("{float:e}"))?.term())
}

/// Returns the term of an integer.
pub(crate) fn integer_term(integer: i128) -> String {
    Decimal::parse(&integer.to_string()).map(|number| number.term()).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn number(text: &str) -> Decimal<'_> {
        Decimal::parse(text).unwrap()
    }

    #[test]
    fn terms_sort_as_numbers() {
        let (long, longer) =
            (format!("1.{}1", "0".repeat(998)), format!("1.{}1{}7", "0".repeat(998), "0".repeat(50)));
        let ascending = [
            "1e-99999999999999999999999",
            "1e-400",
            "1e-41",
            "1e-40",
            "0.05",
            "0.5",
            "0.51",
            "1",
            &long,
            &longer,
            "1.0000001",
            "9.00",
            "60",
            "100.00",
            "9007199254740992",
            "9007199254740993",
            "1e38",
            "1e39",
            "1e400",
            "1e99999999999999999999999",
        ];
        let negative = ascending.iter().rev().map(|text| format!("-{text}"));
        let all: Vec<String> = negative.chain(["0".to_owned()]).chain(ascending.map(str::to_owned)).collect();
        for pair in all.windows(2) {
            assert!(number(&pair[0]).term() < number(&pair[1]).term(), "{pair:?}");
            assert!(number(&pair[0]).nearest_float() <= number(&pair[1]).nearest_float(), "{pair:?}");
        }
        assert!(number(&long).has_exact_term() && !number(&longer).has_exact_term());
    }

    #[test]
    fn equal_numbers_have_one_term() {
        for same in
            [["60", "60.00", "+6e1", "0060.", "600E-1"], ["0", "-0", "0.00", ".0", "0e999999999999999999999"]]
        {
            assert!(same.iter().all(|text| number(text).term() == number(same[0]).term()), "{same:?}");
        }
        for text in ["", "-", ".", "e5", "1e", "1.2.3", "1e5.0", "--1", "inf", "NaN", "0x10", "1 "] {
            assert!(Decimal::parse(text).is_none(), "{text}");
        }
    }

    #[test]
    fn integers_and_floats_are_recognized() {
        for (text, integer, fits_float) in [
            ("60.00", Some(60), true),
            ("-1.5e3", Some(-1500), true),
            ("0.0", Some(0), true),
            ("0.05", None, true),
            ("0.30000000000000004", None, true),
            ("9007199254740993", Some(9_007_199_254_740_993), false),
            ("1234567890123456.78", None, false),
            ("1e999999999", None, false),
        ] {
            assert_eq!((number(text).as_i128(), number(text).fits_float()), (integer, fits_float), "{text}");
        }
    }
}
