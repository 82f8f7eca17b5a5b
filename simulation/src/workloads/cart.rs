//! A map of counters whose value tells which increments are in it, so that it is checked like a set.
//!
//! Each increment is an octal digit of its own in one field.

use dynamo_core::id::PutId;
use dynamo_core::limits::SHARE_INCREMENTS_MAX;

/// Increments of one field. With so few, a drop takes exactly those that it has seen.
const DIGITS: usize = SHARE_INCREMENTS_MAX;

/// The increments of the cart, in the order in which clients began them.
#[derive(Debug, Default)]
pub(crate) struct Cart(Vec<PutId>);

impl Cart {
    /// The change for a new increment.
    pub(crate) fn increment(&mut self, id: PutId) -> String {
        let (field, digit) = (self.0.len() / DIGITS, self.0.len() % DIGITS);
        self.0.push(id);
        format!(r#"{{"update":{{"{field}":{{"increment":{}}}}}}}"#, 1u64 << (3 * digit))
    }

    /// The change that drops the field of the last of `shown`. Leaves that field's increments there.
    pub(crate) fn drop_field(&self, shown: &mut Vec<PutId>) -> String {
        let field_of = |id: &PutId| self.0.iter().position(|own| own == id).unwrap_or(0) / DIGITS;
        let field = shown.last().map_or(0, field_of);
        shown.retain(|id| field_of(id) == field);
        format!(r#"{{"drop":["{field}"]}}"#)
    }

    /// The numbers of the puts that `json` counts, each as often as it does. 0 stands for an amount
    /// that nobody has sent.
    pub(crate) fn counted(&self, json: &str) -> String {
        let words = json.split(['{', '}', '"', ':', ',']).filter(|word| !word.is_empty());
        let numbers: Vec<usize> = words.map(|word| word.parse().unwrap_or(usize::MAX)).collect();
        let mut puts = Vec::new();
        for &[field, amount] in numbers.as_chunks().0 {
            for digit in 0..DIGITS {
                let put = self.0.get(field * DIGITS + digit).map_or(0, |id| id.0);
                puts.extend(std::iter::repeat_n(put, amount >> (3 * digit) & 7));
            }
            puts.extend((amount >> (3 * DIGITS) > 0).then_some(0));
        }
        format!("{puts:?}")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_value_names_its_increments() {
        let cart = Cart((1..=18).map(PutId).collect());
        assert_eq!(cart.counted(r#"{"0":66,"1":8}"#), "[1, 1, 3, 18]");
        assert_eq!(cart.counted(r#"{"1":64}"#), "[0]");
        assert!(cart.counted(r#"{"0":-1}"#).ends_with(" 0]"));
    }
}
