//! Runs the contract test of `StateFile` on the simulated implementation.
#[path = "../../../../node/tests/state_file_contract.rs"]
mod contract;

use super::SimulatedStateFile;
use contract::check_contract;

#[tokio::test]
async fn simulated_state_file_passes_the_contract() {
    let file = SimulatedStateFile::default();
    let fill = || {
        file.lock().full = true;
        true
    };
    check_contract(|| file.clone(), fill).await;
}
