//! Sets `oom_score_adj`, by which the kernel chooses the process to kill when memory runs out.
//!
//! `rutter up`, members, agents, shims and the DNS server get -999, and containers get the
//! kubelet's scores from -997 to 1000. Without `CAP_SYS_RESOURCE`, no container gets a lower score
//! than the one with which Rutter was started. The member's systemd unit sets the score for that
//! reason.

/// The kubelet's own score. Only containers of critical and Guaranteed pods come close (-997).
const PROTECTED: i32 = -999;
const FILE: &str = "/proc/self/oom_score_adj";

/// Makes the kernel kill every container before this process and its children. Without
/// `CAP_SYS_RESOURCE` the score stays as it is.
pub fn protect() {
    if score() > PROTECTED && !set_score(PROTECTED) {
        tracing::debug!("cannot lower oom_score_adj; this process keeps the default protection");
    }
}

/// The score of this process, which its children inherit.
pub(crate) fn score() -> i32 {
    std::fs::read_to_string(FILE).unwrap_or_default().trim().parse().unwrap_or(0)
}

/// Returns false if the kernel refuses. It always allows a higher score.
pub(crate) fn set_score(score: i32) -> bool {
    std::fs::write(FILE, score.to_string()).is_ok()
}
