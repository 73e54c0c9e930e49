//! Prints decoded values: the inverse of splitting and parsing.

use crate::bytes::{WIDE, append};
use crate::column::Format;
use crate::limits::TEXT_BYTES_MAX;
use crate::load::{Loaded, LoadedShape};

impl LoadedShape<'_> {
    /// Appends the value of a row. Stops early if `out` exceeds the maximum size of the lines of a block, which happens
    /// only if the block is malformed.
    #[inline]
    pub(crate) fn print(&self, row: usize, out: &mut Vec<u8>) {
        let mut start = 0;
        for (end, column) in self.ends.iter().zip(&self.columns) {
            append(out, &self.text, start, *end as usize - start);
            start = *end as usize;
            column.print(row, out);
            if out.len() > TEXT_BYTES_MAX {
                return;
            }
        }
        append(out, &self.text, start, self.text.len() - WIDE - start);
    }
}

impl Loaded<'_> {
    /// Appends the value of a row.
    #[inline(always)]
    pub(crate) fn print(&self, row: usize, out: &mut Vec<u8>) {
        match self {
            Self::Constant(value) => out.extend_from_slice(value),
            Self::Numbers { format, numbers, decimals } => {
                format.print(numbers.get(row), decimals.get(row).copied(), out)
            }
            Self::Hexadecimal { digits, upper, packed } => {
                let width = digits.div_ceil(2);
                print_hexadecimal(&packed[row * width..(row + 1) * width], *digits, *upper, out);
            }
            Self::Dictionary { indexes, values } => {
                let (start, end) = values.range(indexes[row] as usize);
                append(out, values.text, start, end - start);
            }
            Self::Strings(values) => {
                let (start, end) = values.range(row);
                append(out, values.text, start, end - start);
            }
            Self::Split { places, shapes } => {
                shapes[places.shape[row] as usize].print(places.row[row] as usize, out);
            }
            Self::Indexed { indexes, values } => values.print_nested(indexes[row] as usize, out),
            Self::Table(table) => table.print(row, out),
        }
    }

    /// Ends the inlining of [`Loaded::print`] into itself.
    #[inline(never)]
    fn print_nested(&self, row: usize, out: &mut Vec<u8>) {
        self.print(row, out);
    }
}

impl Format {
    /// Appends a stored integer. `decimals` is its number of digits after the point, if that varies within its column.
    #[inline(always)]
    pub(crate) fn print(&self, number: i64, decimals: Option<u8>, out: &mut Vec<u8>) {
        print_affix(&self.prefix, out);
        if self.decimals == 0 && number >= 0 {
            print_digits(number as u64, self.digits, out);
        } else {
            print_decimal(number, self, decimals, out);
        }
        print_affix(&self.suffix, out);
    }
}

/// Appends a prefix or suffix. Most have so few bytes that a loop is faster than a copy.
#[inline(always)]
fn print_affix(text: &[u8], out: &mut Vec<u8>) {
    text.iter().for_each(|byte| out.push(*byte));
}

/// Appends a number that was stored multiplied by `10^format.decimals`, with `decimals` digits after the point.
fn print_decimal(number: i64, format: &Format, decimals: Option<u8>, out: &mut Vec<u8>) {
    if number < 0 {
        out.push(b'-');
    }
    let decimals = decimals.unwrap_or(format.decimals);
    let number = number.unsigned_abs() / POWERS_OF_TEN[usize::from(format.decimals - decimals)];
    if decimals == 0 {
        return print_digits(number, format.digits, out);
    }
    let unit = POWERS_OF_TEN[usize::from(decimals)];
    print_digits(number / unit, 1, out);
    out.push(b'.');
    print_digits(number % unit, decimals, out);
}

/// Appends a number, with leading zeros if it has fewer than `digits` digits. `digits` must not exceed 20.
#[inline(always)]
fn print_digits(number: u64, digits: u8, out: &mut Vec<u8>) {
    if number >= EIGHT_DIGITS_END || digits > 8 {
        return print_many_digits(number, digits, out);
    }
    // Splits the number into halves, quarters and single digits, each step for all parts at once. The products divide
    // by 100 and by 10. The lowest byte gets the first digit.
    let halves = (number / 10_000) | (number % 10_000) << 32;
    let high = (halves.wrapping_mul(10_486) >> 20) & 0x0000_007f_0000_007f;
    let quarters = high | halves.wrapping_sub(high * 100) << 16;
    let high = (quarters.wrapping_mul(103) >> 10) & 0x000f_000f_000f_000f;
    let single = high | quarters.wrapping_sub(high * 10) << 8;
    let zeros = (single.trailing_zeros() / 8).min(8 - u32::from(digits.max(1)));
    out.extend_from_slice(&((single | 0x3030_3030_3030_3030) >> (8 * zeros)).to_le_bytes());
    out.truncate(out.len() - zeros as usize);
}

#[inline(never)]
fn print_many_digits(number: u64, digits: u8, out: &mut Vec<u8>) {
    print_digits(number / EIGHT_DIGITS_END, digits.saturating_sub(8), out);
    print_digits(number % EIGHT_DIGITS_END, 8, out);
}

/// Appends packed hexadecimal digits.
pub(crate) fn print_hexadecimal(packed: &[u8], digits: usize, upper: bool, out: &mut Vec<u8>) {
    let (end, to_letters) = (out.len() + digits, u64::from(if upper { b'A' } else { b'a' } - b'9' - 1));
    let mut print = |bytes: [u8; 4]| {
        // Moves each half of a byte to a byte of its own, and converts all eight at once.
        let word = u64::from(u32::from_le_bytes(bytes));
        let word = (word | word << 16) & 0x0000_ffff_0000_ffff;
        let word = (word | word << 8) & 0x00ff_00ff_00ff_00ff;
        let nibbles = (word >> 4 | word << 8) & 0x0f0f_0f0f_0f0f_0f0f;
        let letters = ((nibbles + 0x0606_0606_0606_0606) >> 4) & 0x0101_0101_0101_0101;
        out.extend_from_slice(&(nibbles + 0x3030_3030_3030_3030 + letters * to_letters).to_le_bytes());
    };
    let (words, rest) = packed.as_chunks();
    words.iter().copied().for_each(&mut print);
    if !rest.is_empty() {
        print(std::array::from_fn(|at| rest.get(at).copied().unwrap_or(0)));
    }
    out.truncate(end);
}

/// 10ⁿ for 0 to 18 decimals.
const POWERS_OF_TEN: [u64; 19] = {
    let (mut powers, mut at) = ([1; 19], 1);
    while at < powers.len() {
        powers[at] = 10 * powers[at - 1];
        at += 1;
    }
    powers
};

/// The least number with more than eight digits.
const EIGHT_DIGITS_END: u64 = 100_000_000;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_are_printed_like_the_standard_library_prints_them() {
        let large = (0..64).map(|bits| u64::MAX >> bits).chain((0..20).map(|zeros| 10u64.pow(zeros)));
        for number in (0..10_000).flat_map(|part| [part, part * 10_001]).chain(large) {
            for digits in [0, 3, 8, 9, 19] {
                let mut printed = Vec::new();
                print_digits(number, digits, &mut printed);
                assert_eq!(printed, format!("{number:0width$}", width = digits.into()).as_bytes());
            }
        }
    }
}
