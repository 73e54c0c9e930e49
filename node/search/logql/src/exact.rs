//! Exact sums of floating-point numbers. Only the final result is rounded, so it depends neither on the order of the
//! numbers nor on their distribution over nodes.
//!
//! A sum is a long fixed-point number, stored in limbs of 32 bits (a Kulisch accumulator; Kulisch and Miranker, "The
//! arithmetic of the digital computer", SIAM Review 28, 1986). Only the limbs in use are stored: three or four for
//! numbers of similar magnitude. Numbers can be subtracted again, which makes sliding ranges cheap.

mod compact;

use serde::{Deserialize, Serialize};

pub use compact::CompactSum;

/// An exact sum of numbers or of their squares.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "Wire", into = "Wire")]
pub struct ExactSum {
    /// The position of the first limb. The value of `limbs[at]` is multiplied by 2^(32·(low + at)).
    low: i16,
    /// The limbs, least significant first. After additions, a limb can be negative or exceed 32 bits.
    /// [`ExactSum::carry`] restores the canonical form: all limbs except the last are in 0..2^32, and the first and
    /// last are not zero.
    limbs: Vec<i64>,
    /// Approximate number of additions since the last carry.
    pending: u32,
    /// Number of NaN, +Inf and −Inf values in the sum.
    non_finite: [i64; 3],
}

impl ExactSum {
    /// Adds a number.
    pub fn add(&mut self, number: f64) {
        self.add_signed(number, false);
    }

    /// Subtracts a number that was added before.
    pub fn remove(&mut self, number: f64) {
        self.add_signed(number, true);
    }

    fn add_signed(&mut self, number: f64, remove: bool) {
        if let Some(kind) = non_finite_kind(number) {
            self.non_finite[kind] += if remove { -1 } else { 1 };
            return;
        }
        let (mantissa, exponent) = parts(number);
        self.add_bits(mantissa, exponent, number.is_sign_negative() != remove);
    }

    /// Adds the square of a number.
    pub fn add_square(&mut self, number: f64) {
        if let Some(kind) = non_finite_kind(number) {
            self.non_finite[kind.min(1)] += 1;
            return;
        }
        let (mantissa, exponent) = parts(number);
        let square = u128::from(mantissa) * u128::from(mantissa);
        self.add_bits(square as u64, 2 * exponent, false);
        self.add_bits((square >> 64) as u64, 2 * exponent + 64, false);
    }

    /// Adds another sum.
    pub fn merge(&mut self, other: &ExactSum) {
        self.merge_signed(other, 1);
    }

    /// Subtracts a sum that was added before.
    pub fn subtract(&mut self, other: &ExactSum) {
        self.merge_signed(other, -1);
    }

    fn merge_signed(&mut self, other: &ExactSum, sign: i64) {
        for (count, more) in self.non_finite.iter_mut().zip(other.non_finite) {
            *count += sign * more;
        }
        if other.limbs.is_empty() {
            return;
        }
        let from = self.reserve(other.low, other.limbs.len());
        for (limb, more) in self.limbs[from..].iter_mut().zip(&other.limbs) {
            *limb += sign * more;
        }
        self.pending = self.pending.saturating_add(other.pending).saturating_add(1);
        self.carry_if_due();
    }

    /// Adds `bits` times 2^`exponent`.
    fn add_bits(&mut self, bits: u64, exponent: i32, negative: bool) {
        if bits == 0 {
            return;
        }
        let (place, shift) = (exponent.div_euclid(LIMB_BITS), exponent.rem_euclid(LIMB_BITS));
        let shifted = u128::from(bits) << shift;
        let from = self.reserve(place as i16, 3);
        let sign = if negative { -1 } else { 1 };
        for (at, limb) in self.limbs[from..from + 3].iter_mut().enumerate() {
            *limb += sign * i64::from((shifted >> (32 * at)) as u32);
        }
        self.pending += 1;
        self.carry_if_due();
    }

    /// Ensures that there are limbs for the `len` positions from `place` on, and returns the index of the first.
    fn reserve(&mut self, place: i16, len: usize) -> usize {
        if self.limbs.is_empty() {
            self.low = place;
        }
        if place < self.low {
            let missing = usize::from(self.low.abs_diff(place));
            self.limbs.splice(0..0, std::iter::repeat_n(0, missing));
            self.low = place;
        }
        let from = usize::from(place.abs_diff(self.low));
        if self.limbs.len() < from + len {
            self.limbs.resize(from + len, 0);
        }
        from
    }

    fn carry_if_due(&mut self) {
        // Each addition changes a limb by less than 2^32, so a limb of 64 bits cannot overflow before about 2^31
        // additions.
        if self.pending >= PENDING_MAX {
            self.carry();
        }
    }

    /// Converts the limbs to their canonical form.
    fn carry(&mut self) {
        self.pending = 0;
        let mut carried = 0i64;
        for limb in &mut self.limbs {
            let whole = *limb + carried;
            carried = whole >> LIMB_BITS;
            *limb = whole & LIMB_MASK;
        }
        if carried != 0 {
            self.limbs.push(carried);
        }
        // A last limb of −1 only carries the sign. Merging it into the limb below saves one limb.
        while let [.., before, -1] = self.limbs[..] {
            if before == 0 {
                break;
            }
            let len = self.limbs.len();
            self.limbs.truncate(len - 1);
            self.limbs[len - 2] = before - (1 << LIMB_BITS);
        }
        while self.limbs.last() == Some(&0) {
            self.limbs.pop();
        }
        let zeros = self.limbs.iter().take_while(|limb| **limb == 0).count();
        self.limbs.drain(..zeros);
        self.low = if self.limbs.is_empty() { 0 } else { self.low + zeros as i16 };
    }

    /// Returns the sum, rounded once to the nearest number, ties to even.
    pub fn value(&self) -> f64 {
        match self.non_finite {
            [0, 0, 0] => {}
            [0, _, 0] => return f64::INFINITY,
            [0, 0, _] => return f64::NEG_INFINITY,
            _ => return f64::NAN,
        }
        let mut whole = self.clone();
        whole.carry();
        whole.rounded()
    }

    /// Returns the mean of `count` numbers with this sum. The mean is correct even if the sum exceeds the range of
    /// `f64`.
    pub fn mean(&self, count: u64) -> f64 {
        let (value, count) = (self.value(), count as f64);
        if value.is_finite() || self.has_non_finite() {
            return value / count;
        }
        // The sum exceeds the range of `f64`, but the mean does not. Divide the sum by 2^64 by moving its limbs down by
        // two positions, and multiply the mean by 2^64.
        let lowered = ExactSum { low: self.low - 2, ..self.clone() };
        lowered.value() / count * power_of_two(2 * LIMB_BITS)
    }

    /// Returns the sum as the nearest `f64`. The sum must be finite and in canonical form.
    fn rounded(&self) -> f64 {
        let negative = self.limbs.last().is_some_and(|limb| *limb < 0);
        let limbs = magnitude(&self.limbs);
        let Some(top) = limbs.iter().rposition(|limb| *limb != 0) else { return 0.0 };
        let limb = |at: Option<usize>| at.and_then(|at| limbs.get(at)).copied().unwrap_or(0);
        // The highest 96 bits contain the mantissa. For rounding, it only matters whether any lower bit is set.
        let (first, second, third) = (limb(Some(top)), limb(top.checked_sub(1)), limb(top.checked_sub(2)));
        let high = (u128::from(first) << 64) | (u128::from(second) << 32) | u128::from(third);
        let more = limbs[..top.saturating_sub(2)].iter().any(|limb| *limb != 0);
        let exponent = LIMB_BITS * (i32::from(self.low) + top as i32 - 2);
        let value = scale(high, more, exponent);
        if negative { -value } else { value }
    }

    /// Returns `count · self − other²`, where `self` is the sum of the squares of `count` numbers and `other` is the
    /// sum of these numbers. This is the population variance of the numbers times `count²`. Both sums must be finite.
    fn spread(&self, count: u64, other: &ExactSum) -> f64 {
        let (mut squares, mut sum) = (self.clone(), other.clone());
        squares.carry();
        sum.carry();
        let squared = product(&magnitude(&sum.limbs), &magnitude(&sum.limbs));
        let scaled = product(&magnitude(&squares.limbs), &[count as u32, (count >> 32) as u32]);
        let mut out = limbs_at(squares.low, &scaled);
        out.subtract(&limbs_at(2 * sum.low, &squared));
        out.carry();
        out.rounded()
    }

    /// Returns whether a NaN or infinite number was added.
    fn has_non_finite(&self) -> bool {
        self.non_finite != [0, 0, 0]
    }
}

/// Count, sum and sum of squares of numbers. Mean and variance are exact up to the final rounding.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Moments {
    /// The number of values.
    pub count: u64,
    /// Their sum.
    pub sum: ExactSum,
    /// The sum of their squares.
    pub squares: ExactSum,
}

impl Moments {
    /// Adds a number.
    pub fn add(&mut self, number: f64) {
        self.count += 1;
        self.sum.add(number);
        self.squares.add_square(number);
    }

    /// Adds the numbers of `other`.
    pub fn merge(&mut self, other: &Moments) {
        self.count = self.count.saturating_add(other.count);
        self.sum.merge(&other.sum);
        self.squares.merge(&other.squares);
    }

    /// Subtracts numbers that were added before.
    pub fn subtract(&mut self, other: &Moments) {
        self.count = self.count.saturating_sub(other.count);
        self.sum.subtract(&other.sum);
        self.squares.subtract(&other.squares);
    }

    /// Returns the population variance, or NaN if there are no numbers or one is not finite.
    pub fn variance(&self) -> f64 {
        if self.count == 0 || self.sum.has_non_finite() || self.squares.has_non_finite() {
            return f64::NAN;
        }
        let count = self.count as f64;
        self.squares.spread(self.count, &self.sum) / count / count
    }
}

/// An exact sum as nodes send it: sign and magnitude.
#[derive(Serialize, Deserialize)]
struct Wire {
    low: i16,
    negative: bool,
    limbs: Vec<u32>,
    non_finite: [i64; 3],
}

impl From<ExactSum> for Wire {
    fn from(mut sum: ExactSum) -> Self {
        sum.carry();
        let negative = sum.limbs.last().is_some_and(|limb| *limb < 0);
        let mut limbs = magnitude(&sum.limbs);
        while limbs.last() == Some(&0) {
            limbs.pop();
        }
        Self { low: sum.low, negative, limbs, non_finite: sum.non_finite }
    }
}

impl TryFrom<Wire> for ExactSum {
    type Error = &'static str;

    fn try_from(wire: Wire) -> Result<Self, Self::Error> {
        let places = i64::from(wire.low)..i64::from(wire.low) + wire.limbs.len() as i64;
        if places.start < -PLACES_MAX || places.end > PLACES_MAX {
            return Err("the sum is out of range");
        }
        if wire.non_finite.iter().any(|count| !(0..=NON_FINITE_MAX).contains(count)) {
            return Err("invalid count of infinite or NaN numbers");
        }
        let mut sum = limbs_at(wire.low, &wire.limbs);
        if wire.negative {
            sum.limbs.iter_mut().for_each(|limb| *limb = -*limb);
        }
        sum.non_finite = wire.non_finite;
        sum.carry();
        Ok(sum)
    }
}

/// Returns the index in [`ExactSum::non_finite`] for NaN and infinite numbers.
fn non_finite_kind(number: f64) -> Option<usize> {
    match number {
        f64::INFINITY => Some(1),
        f64::NEG_INFINITY => Some(2),
        number if number.is_nan() => Some(0),
        _ => None,
    }
}

/// Returns the mantissa and exponent of a finite number, without its sign.
fn parts(number: f64) -> (u64, i32) {
    let bits = number.to_bits();
    let (exponent, fraction) = ((bits >> 52) & 0x7ff, bits & ((1 << 52) - 1));
    if exponent == 0 { (fraction, -1_074) } else { (fraction | (1 << 52), exponent as i32 - 1_075) }
}

/// Returns the absolute value of canonical limbs. The result has one additional limb for the last carry.
fn magnitude(limbs: &[i64]) -> Vec<u32> {
    let negative = limbs.last().is_some_and(|limb| *limb < 0);
    let mut out = Vec::with_capacity(limbs.len() + 1);
    let mut carried = 0i64;
    for limb in limbs {
        let whole = if negative { -*limb } else { *limb } + carried;
        carried = whole >> LIMB_BITS;
        out.push(whole as u32);
    }
    out.push(carried as u32);
    out
}

fn product(left: &[u32], right: &[u32]) -> Vec<u32> {
    let mut out = vec![0u32; left.len() + right.len()];
    for (at, left) in left.iter().enumerate() {
        let mut carried = 0u64;
        for (place, right) in right.iter().enumerate() {
            let whole = u64::from(*left) * u64::from(*right) + u64::from(out[at + place]) + carried;
            out[at + place] = whole as u32;
            carried = whole >> LIMB_BITS;
        }
        out[at + right.len()] = carried as u32;
    }
    out
}

fn limbs_at(low: i16, limbs: &[u32]) -> ExactSum {
    ExactSum { low, limbs: limbs.iter().map(|limb| i64::from(*limb)).collect(), ..ExactSum::default() }
}

/// Returns `high` times 2^`exponent`, rounded. `more` is true if the exact value has further bits below `high`.
fn scale(high: u128, more: bool, exponent: i32) -> f64 {
    let bits = 128 - high.leading_zeros() as i32;
    // Subnormal numbers have fewer than 53 bits.
    let kept = (bits + exponent + 1_074).clamp(0, 53);
    let dropped = (bits - kept).max(0);
    let mut mantissa = (high >> dropped) as u64;
    let rest = high & ((1 << dropped) - 1);
    let half = if dropped > 0 { 1 << (dropped - 1) } else { 0 };
    if dropped > 0 && (rest > half || (rest == half && (more || mantissa & 1 == 1))) {
        mantissa += 1;
    }
    // Multiply in two steps, because 2^`exponent` can be out of range even if the result is not. Both multiplications
    // are exact, because the mantissa has at most 53 bits.
    let exponent = exponent + dropped;
    let half_way = exponent.clamp(-1_000, 900);
    mantissa as f64 * power_of_two(half_way) * power_of_two((exponent - half_way).clamp(-1_000, 1_000))
}

fn power_of_two(exponent: i32) -> f64 {
    f64::from_bits(((exponent + 1_023) as u64) << 52)
}

const LIMB_BITS: i32 = 32;
const LIMB_MASK: i64 = (1 << LIMB_BITS) - 1;
/// Number of additions after which [`ExactSum::carry`] must run, so that no limb overflows.
const PENDING_MAX: u32 = 1 << 29;
/// Maximum distance of a limb from position 0 in a sum from a peer. It is sufficient for the sum of 2^64 squares of any
/// `f64`.
const PLACES_MAX: i64 = 72;
/// Maximum count of infinite or NaN numbers in a sum from a peer. No node stores that many numbers.
const NON_FINITE_MAX: i64 = 1 << 48;

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::{Just, Strategy, any, prop_assert_eq, proptest};
    use proptest::prop_oneof;

    use super::*;

    fn sum(numbers: &[f64]) -> ExactSum {
        let mut sum = ExactSum::default();
        numbers.iter().for_each(|number| sum.add(*number));
        sum
    }

    /// Numbers of very different magnitudes, for which naive sums are wrong.
    fn number() -> impl Strategy<Value = f64> {
        prop_oneof![
            any::<f64>().prop_filter("finite", |number| number.is_finite()),
            (-1_000i32..1_000).prop_map(|number| f64::from(number) / 10.0),
            Just(1e100),
            Just(-1e100),
            Just(f64::MIN_POSITIVE / 4.0),
        ]
    }

    #[test]
    fn sums_are_rounded_once() {
        let cases: &[(&[f64], f64)] = &[
            (&[], 0.0),
            (&[-0.0], 0.0),
            (&[0.1, 0.2, 0.3], 0.6),
            (&[0.1; 10], 1.0),
            (&[1e100, 1.0, -1e100], 1.0),
            (&[1e308, 1e308, -1e308], 1e308),
            (&[f64::MAX, f64::MAX], f64::INFINITY),
            (&[-f64::MAX, -f64::MAX], f64::NEG_INFINITY),
            (&[5e-324, 5e-324], 1e-323),
            (&[9_007_199_254_740_992.0, 1.0], 9_007_199_254_740_992.0),
            (&[9_007_199_254_740_992.0, 1.0, 1e-30], 9_007_199_254_740_994.0),
            (&[9_007_199_254_740_992.0, 3.0], 9_007_199_254_740_996.0),
            (&[-1.5, 0.25], -1.25),
            (&[f64::INFINITY, 1.0], f64::INFINITY),
            (&[f64::NEG_INFINITY, 1.0], f64::NEG_INFINITY),
        ];
        for (numbers, wanted) in cases {
            assert_eq!(sum(numbers).value().to_bits(), wanted.to_bits(), "{numbers:?}");
        }
        assert!(sum(&[f64::INFINITY, f64::NEG_INFINITY]).value().is_nan());
        assert!(sum(&[f64::NAN, 1.0]).value().is_nan());
    }

    #[test]
    fn means_are_finite_even_if_the_sum_overflows() {
        assert_eq!(sum(&[1e308, 1e308]).mean(2), 1e308);
        assert_eq!(sum(&[-f64::MAX, -f64::MAX, -f64::MAX, -f64::MAX]).mean(4), -f64::MAX);
        assert_eq!(sum(&[1.0, 2.0]).mean(2), 1.5);
        assert_eq!(sum(&[f64::INFINITY, 2.0]).mean(2), f64::INFINITY);
    }

    #[test]
    fn variances_are_exact() {
        let variance = |numbers: &[f64]| {
            let mut moments = Moments::default();
            numbers.iter().for_each(|number| moments.add(*number));
            moments.variance()
        };
        assert_eq!(variance(&[2.0, 4.0, 4.0, 4.0, 5.0, 5.0, 7.0, 9.0]), 4.0);
        assert_eq!(variance(&[7.5]), 0.0);
        assert_eq!(variance(&[-3.0, 3.0]), 9.0);
        // A naive computation would lose the differences.
        assert_eq!(variance(&[1e9, 1e9 + 1.0, 1e9 + 2.0]), 2.0 / 3.0);
        assert!(variance(&[f64::INFINITY, 1.0]).is_nan());
        assert!(variance(&[]).is_nan());
    }

    proptest! {
        #[test]
        fn order_and_distribution_do_not_matter(numbers in vec(number(), 0..30).prop_flat_map(|numbers| (Just(numbers.clone()), Just(numbers).prop_shuffle())), at in 0usize..30) {
            let (numbers, shuffled) = numbers;
            let (left, right) = shuffled.split_at(at.min(shuffled.len()));
            let mut merged = sum(right);
            merged.merge(&sum(left));
            let mut whole = sum(&numbers);
            prop_assert_eq!(merged.value().to_bits(), whole.value().to_bits());
            merged.carry();
            whole.carry();
            prop_assert_eq!(&merged, &whole);
            // Subtracting the left numbers leaves the sum of the right ones. Subtracting all numbers from that leaves
            // the negated sum of the left ones.
            whole.subtract(&sum(left));
            prop_assert_eq!(whole.value().to_bits(), sum(right).value().to_bits());
            left.iter().for_each(|number| whole.remove(*number));
            right.iter().for_each(|number| whole.remove(*number));
            let negated: Vec<f64> = left.iter().map(|number| -number).collect();
            prop_assert_eq!(whole.value(), sum(&negated).value());
        }

        #[test]
        fn the_sum_of_two_numbers_equals_the_floating_point_sum(left in number(), right in number()) {
            prop_assert_eq!(sum(&[left, right]).value(), left + right);
        }

        #[test]
        fn a_square_equals_the_floating_point_square(number in -1e150f64..1e150) {
            let mut square = ExactSum::default();
            square.add_square(number);
            prop_assert_eq!(square.value(), number * number);
        }

        #[test]
        fn sums_survive_a_round_trip(numbers in vec(number(), 0..6)) {
            let mut sum = sum(&numbers);
            let sent = logmesh_base::codec::encode(1, &sum);
            sum.carry();
            prop_assert_eq!(logmesh_base::codec::decode(1, &sent), Ok(sum));
        }

        #[test]
        fn decoding_random_bytes_never_panics(bytes: Vec<u8>) {
            if let Ok(mut sum) = logmesh_base::codec::decode::<ExactSum>(1, &[&[1], &*bytes].concat()) {
                sum.merge(&sum.clone());
                sum.value();
            }
        }
    }
}
