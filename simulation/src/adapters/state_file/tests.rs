//! Runs the contract test of `StateFile` on the simulated implementation.
use super::SimulatedStateFile;
use contracts::state_file::check_contract;

#[tokio::test]
async fn simulated_state_file_passes_the_contract() {
    let file = SimulatedStateFile::default();
    let fill = || {
        file.lock().full = true;
        true
    };
    check_contract(|| file.clone(), fill).await;
}
