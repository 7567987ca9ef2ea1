//! The contract test of `StateFile`, for the real and the simulated implementation.
use node::state_file::StateFile;

/// `open` acts as a restart of the agent. `fill` fills the disk, and returns whether it could.
pub async fn check_contract<F: StateFile>(open: impl Fn() -> F, fill: impl FnOnce() -> bool) {
    assert_eq!(open().read().await.expect("succeeds"), None);
    open().remove().await.expect("a missing file counts as removed");
    for content in [vec![0xff; 100_000], Vec::new(), b"last".to_vec()] {
        open().replace(content.clone()).await.expect("succeeds");
        assert_eq!(open().read().await.expect("succeeds"), Some(content));
    }
    if fill() {
        let error =
            open().replace(vec![1; 100_000]).await.expect_err("the disk is full").to_string();
        assert!(error.contains("state") && error.contains("No space left"), "{error}");
        assert_eq!(open().read().await.expect("succeeds"), Some(b"last".to_vec()));
    }
    open().remove().await.expect("a full disk allows the removal");
    assert_eq!(open().read().await.expect("succeeds"), None);
}
