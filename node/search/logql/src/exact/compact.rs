//! An exact sum that usually needs no allocation, for queries with many groups.

use logmesh_base::varint::{put_i64, put_u64, take_i64, take_u64};
use serde::{Deserialize, Serialize};

use super::{ExactSum, parts, power_of_two};

/// An exact sum like [`ExactSum`], with the same encoding. Numbers of similar magnitude are added in 128 bits.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "ExactSum", into = "ExactSum")]
pub struct CompactSum {
    /// The halves of an integer whose magnitude is less than 2^127. An `i128` would need padding.
    halves: (u64, i64),
    /// The integer is multiplied by 2^`exponent`.
    exponent: i32,
    /// The sum of the numbers that did not fit.
    rest: Option<Box<ExactSum>>,
}

impl CompactSum {
    /// Adds a number.
    #[inline]
    pub(crate) fn add(&mut self, number: f64) {
        if !number.is_finite() {
            return self.rest.get_or_insert_default().add(number);
        }
        let (mantissa, exponent) = signed_parts(number);
        self.add_scaled(mantissa, exponent);
    }

    /// Adds numbers. If they have similar magnitudes, it checks for an overflow only once.
    pub(crate) fn add_all(&mut self, numbers: &[f64]) {
        let exponents = numbers.iter().filter(|number| **number != 0.0).map(|number| parts(*number).1);
        let (least, most) = exponents.fold((EXPONENT_MAX, -EXPONENT_MAX), |(a, b), it| (a.min(it), b.max(it)));
        let bits = most - least + (f64::MANTISSA_DIGITS + usize::BITS - numbers.len().leading_zeros()).cast_signed();
        if most > parts(f64::MAX).1 || bits > 126 {
            return numbers.iter().for_each(|number| self.add(*number));
        }
        // Only a zero can have a lower exponent.
        let scaled = |(mantissa, exponent): (i128, i32)| mantissa << (exponent - least).max(0);
        self.add_scaled(numbers.iter().map(|number| scaled(signed_parts(*number))).sum(), least);
    }

    /// Adds another sum.
    pub(crate) fn merge(&mut self, other: &Self) {
        self.add_scaled(other.integer(), other.exponent);
        other.rest.iter().for_each(|rest| self.rest.get_or_insert_default().merge(rest));
    }

    /// Subtracts a sum that was added before.
    pub(crate) fn subtract(&mut self, other: &Self) {
        self.add_scaled(-other.integer(), other.exponent);
        other.rest.iter().for_each(|rest| self.rest.get_or_insert_default().subtract(rest));
    }

    /// Returns the sum, rounded once to the nearest number, ties to even.
    pub(crate) fn value(&self) -> f64 {
        self.normal_value().unwrap_or_else(|| ExactSum::from(self.clone()).value())
    }

    /// Like [`ExactSum::mean`].
    pub(crate) fn mean(&self, count: u64) -> f64 {
        self.normal_value().map_or_else(|| ExactSum::from(self.clone()).mean(count), |value| value / count as f64)
    }

    /// Returns whether all numbers did fit, so that the sum has not allocated.
    #[inline]
    pub(crate) fn is_short(&self) -> bool {
        self.rest.is_none()
    }

    /// Appends a sum that [`CompactSum::is_short`].
    pub(crate) fn put_short(&self, out: &mut Vec<u8>) {
        let zeros = self.integer().trailing_zeros() % 128;
        let integer = self.integer() >> zeros;
        put_i64(out, i64::from(self.exponent) + i64::from(zeros));
        put_u64(out, integer as u64);
        put_i64(out, (integer >> 64) as i64);
    }

    /// Takes a sum from the front of `input`.
    pub(crate) fn take_short(input: &mut &[u8]) -> Option<Self> {
        let exponent = i32::try_from(take_i64(input).ok()?).ok()?;
        let sum = Self { halves: (take_u64(input).ok()?, take_i64(input).ok()?), exponent, rest: None };
        ((-EXPONENT_MAX..=EXPONENT_MAX).contains(&exponent) && sum.integer() != i128::MIN).then_some(sum)
    }

    /// Returns the value, unless it may be subnormal or infinite. The conversion rounds, and the product is exact.
    fn normal_value(&self) -> Option<f64> {
        let is_normal = self.is_short() && (-1_000..=890).contains(&self.exponent);
        is_normal.then(|| self.integer() as f64 * power_of_two(self.exponent))
    }

    #[inline]
    fn integer(&self) -> i128 {
        i128::from(self.halves.1) << 64 | i128::from(self.halves.0)
    }

    /// Adds `more` times 2^`exponent`.
    #[inline]
    fn add_scaled(&mut self, more: i128, exponent: i32) {
        if more == 0 {
            return;
        }
        let lowest = exponent.min(self.exponent);
        let (integer, exponent) =
            match (shifted(self.integer(), self.exponent - lowest), shifted(more, exponent - lowest)) {
                _ if self.integer() == 0 => (more, exponent),
                (Some(own), Some(more)) => (own + more, lowest),
                _ => {
                    self.move_to_rest();
                    (more, exponent)
                }
            };
        (self.halves, self.exponent) = ((integer as u64, (integer >> 64) as i64), exponent);
    }

    #[cold]
    fn move_to_rest(&mut self) {
        let (integer, rest) = (self.integer(), self.rest.get_or_insert_default());
        rest.add_bits(integer.unsigned_abs() as u64, self.exponent, integer < 0);
        rest.add_bits((integer.unsigned_abs() >> 64) as u64, self.exponent + 64, integer < 0);
        self.halves = (0, 0);
    }
}

/// Like [`parts`], with the sign in the mantissa.
#[inline]
fn signed_parts(number: f64) -> (i128, i32) {
    let (mantissa, exponent) = parts(number);
    (if number.is_sign_negative() { -mantissa.cast_signed() } else { mantissa.cast_signed() }.into(), exponent)
}

/// Returns `integer` times 2^`bits`, if its magnitude is less than 2^126.
#[inline]
fn shifted(integer: i128, bits: i32) -> Option<i128> {
    (bits + 2 <= integer.unsigned_abs().leading_zeros().cast_signed()).then(|| integer << bits)
}

impl From<ExactSum> for CompactSum {
    fn from(sum: ExactSum) -> Self {
        Self { rest: Some(Box::new(sum)), ..Self::default() }
    }
}

impl From<CompactSum> for ExactSum {
    fn from(mut sum: CompactSum) -> Self {
        sum.move_to_rest();
        *sum.rest.unwrap_or_default()
    }
}

/// Maximum magnitude of the exponent of a sum from a peer. Sums of `f64` stay below it.
const EXPONENT_MAX: i32 = 1_200;

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::{Strategy, any, prop_assert_eq, proptest};
    use proptest::{prop_oneof, sample};

    use super::*;

    fn number() -> impl Strategy<Value = f64> {
        prop_oneof![
            8 => (-1_000i32..1_000, -12..12).prop_map(|(digits, power)| f64::from(digits) * 10f64.powi(power)),
            1 => any::<f64>(),
            1 => sample::select(vec![f64::MAX, -f64::MAX, 5e-324, -0.0, f64::INFINITY, f64::NAN]),
        ]
    }

    #[test]
    fn many_numbers_at_once_do_not_overflow() {
        for (power, count) in (55..80).flat_map(|power| [1, 2, 15, 5_000].map(|count| (power, count))) {
            let (large, mut sum) = ((2.0 - f64::EPSILON) * 2f64.powi(power), CompactSum::default());
            for number in [large, large, -large, -large] {
                sum.add_all(&[vec![1.0, 0.0], vec![number; count]].concat());
            }
            assert_eq!(sum.value().to_string(), "4", "{count} numbers of 2^{power}");
        }
    }

    proptest! {
        #[test]
        fn adding_at_once_equals_adding_each(lists in vec(vec(number(), 0..6), 1..4)) {
            let (mut sum, mut long) = (CompactSum::default(), ExactSum::default());
            for numbers in &lists {
                sum.add_all(numbers);
                numbers.iter().for_each(|number| long.add(*number));
                prop_assert_eq!(format!("{:?}", sum.value()), format!("{:?}", long.value()));
            }
        }

        #[test]
        fn compact_sums_equal_long_ones(kept in vec(number(), 0..8), removed in vec(number(), 0..4)) {
            let (mut sum, mut other, mut long) = (CompactSum::default(), CompactSum::default(), ExactSum::default());
            removed.iter().for_each(|number| other.add(*number));
            let shown = |value: f64| format!("{value:?}");
            for number in &kept {
                sum.add(*number);
                long.add(*number);
                prop_assert_eq!(shown(sum.value()), shown(long.value()));
            }
            if sum.is_short() {
                let mut bytes = Vec::new();
                sum.put_short(&mut bytes);
                sum = CompactSum::take_short(&mut &bytes[..]).unwrap();
            }
            sum.merge(&other);
            sum.subtract(&other);
            prop_assert_eq!(shown(sum.mean(3)), shown(long.mean(3)));
        }
    }
}
