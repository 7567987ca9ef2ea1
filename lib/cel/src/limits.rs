//! The limits of expressions. Costs are in Kubernetes' units: about one for each operation, and one
//! for ten bytes that an operation reads or writes.

/// The cost of one evaluation of one expression.
pub const EXPRESSION_COST_MAX: u64 = 1_000_000;
/// The cost of all rules for one object, or of all expressions for one binding of a policy.
pub const OBJECT_COST_MAX: u64 = 10_000_000;
/// The cost of all match conditions of one webhook or policy.
pub const CONDITIONS_COST_MAX: u64 = 2_500_000;
/// The cost that [`crate::Effort::inline`] allows: about a millisecond.
pub const INLINE_COST_MAX: u64 = 10_000;
/// The length of an expression. The parser needs 3 KB of memory for each byte in the worst case.
/// Kubernetes allows 100,000 characters.
pub const SOURCE_BYTES_MAX: usize = 16 << 10;
/// The cost of compiling all expressions of one object, as [`crate::Program::compile_cost`] has it.
pub const COMPILE_COST_MAX: u64 = 5_000_000;
/// The cost of compiling the distinct patterns of one schema. They then take at most 60 MB.
pub const SCHEMA_PATTERNS_COST_MAX: u64 = 10_000_000;
/// The estimated cost of one rule of a custom kind for all its values, and of a schema's rules.
pub const RULE_ESTIMATE_MAX: u64 = 10_000_000;
pub const SCHEMA_ESTIMATE_MAX: u64 = 100_000_000;
/// The stack of a thread that compiles or evaluates expressions.
pub const STACK_BYTES: usize = 8 << 20;

/// The part of the cost that stands for memory, for an expression and all `variables` together.
/// A unit is at most 64 bytes.
pub(crate) const ALLOCATION_COST_MAX: u64 = 1_000_000;
/// The depth of an evaluation, including that of the `variables` which it evaluates.
pub(crate) const EVALUATION_DEPTH_MAX: usize = 500;
/// The depth of the lists, maps and optionals that expressions build.
pub(crate) const VALUE_DEPTH_MAX: u8 = 100;
/// The depth of a regular expression. Go allows 1,000, and does not count `(?:` as a level.
pub(crate) const PATTERN_DEPTH_MAX: u32 = 2_000;
/// The length of an error's message, which may quote a value.
pub(crate) const MESSAGE_BYTES_MAX: usize = 1_000;

/// The parts of a static type, such as three for `map(string, int)`.
pub(crate) const TYPE_PARTS_MAX: usize = 16;
