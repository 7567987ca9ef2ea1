//! The first stage: reads the log and the outputs, and returns typed findings and evidence. It
//! writes no sentence.
//!
//! `rules` examines a state, and `episodes` finds out since when it is so. `search` collects the
//! candidates for its cause, and `evidence` observes what speaks for and against each. `chain`
//! follows the controllers' decisions back to a person. `subject` puts these together.
mod addresses;
mod blame;
mod calls;
pub(crate) mod candidate;
pub(crate) mod case;
pub(crate) mod chain;
mod closing;
mod cluster_causes;
mod comparison;
mod concealment;
pub(crate) mod diagnosis;
pub(crate) mod edit;
pub(crate) mod effect;
pub(crate) mod episodes;
mod evidence;
pub(crate) mod facts;
mod failure;
mod fights;
mod finalizers;
pub(crate) mod finding;
mod indirect;
pub(crate) mod inputs;
pub(crate) mod log_reader;
pub(crate) mod needs;
pub(crate) mod notes;
pub(crate) mod observation;
mod obstacle;
mod output;
pub(crate) mod overview;
mod predecessors;
pub(crate) mod problem;
mod progress;
mod ready;
pub(crate) mod repair_step;
mod rights;
pub(crate) mod rules;
pub(crate) mod runs;
mod scheduling;
mod search;
mod selecting;
mod source;
pub(crate) mod subject;
pub(crate) mod text;
mod thresholds;
mod trial;
mod unit;
mod ways_back;
