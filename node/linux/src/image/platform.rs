//! Decides which platforms of an index a machine runs, and in which order it prefers them
//! (containerd: `platforms.Default`). Pure.
//!
//! Without an entry for its architecture, a machine takes one for 32 bits (`386`, `arm`), and then
//! one without a platform, which may be another index.
use serde::Deserialize;

/// The platform of an index's entry, or of an image's configuration.
#[derive(Clone, Debug, Deserialize)]
pub(super) struct Platform {
    architecture: Option<String>,
    os: Option<String>,
    variant: Option<String>,
}

impl Platform {
    /// The place of this platform among those that a machine with `architecture` runs, with 0 for
    /// the best; `None` if the machine cannot run it.
    ///
    /// Like containerd, this assumes the oldest CPU of an architecture. So `amd64/v3` never fits,
    /// and all nodes of one architecture run the same files.
    pub(super) fn rank(&self, architecture: &str) -> Option<usize> {
        if !matches!(lower_case(self.os.as_deref()).as_str(), "" | "linux") {
            return None;
        }
        let preferred: &[&str] = match architecture {
            "amd64" => &["amd64", "386"],
            "arm64" => &["arm64", "arm/v8", "arm/v7", "arm/v6", "arm/v5"],
            _ => &[architecture],
        };
        let own = self.normalized();
        preferred.iter().position(|platform| *platform == own)
    }

    /// The usual spelling of `ARCHITECTURE[/VARIANT]`, without the variant of the oldest CPU.
    fn normalized(&self) -> String {
        let architecture = lower_case(self.architecture.as_deref());
        let variant = lower_case(self.variant.as_deref());
        match (architecture.as_str(), variant.as_str()) {
            ("amd64" | "x86_64" | "x86-64", "" | "v1") => "amd64".into(),
            ("i386", _) => "386".into(),
            ("arm64" | "aarch64", "" | "8" | "v8" | "v8.0") => "arm64".into(),
            ("armhf", _) | ("arm", "") => "arm/v7".into(),
            ("armel", _) => "arm/v6".into(),
            ("arm", "5" | "6" | "7" | "8") => format!("arm/v{variant}"),
            (_, "") => architecture,
            _ => format!("{architecture}/{variant}"),
        }
    }
}

fn lower_case(field: Option<&str>) -> String {
    field.unwrap_or_default().to_ascii_lowercase()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_machine_prefers_its_baseline_and_runs_no_newer_variant() {
        for (machine, [os, architecture, variant], expected) in [
            ("amd64", ["linux", "amd64", ""], Some(0)),
            ("amd64", ["Linux", "x86_64", "v1"], Some(0)),
            ("amd64", ["", "amd64", ""], Some(0)),
            ("amd64", ["linux", "i386", ""], Some(1)),
            ("amd64", ["linux", "amd64", "v2"], None),
            ("amd64", ["windows", "amd64", ""], None),
            ("amd64", ["linux", "arm64", ""], None),
            ("amd64", ["", "", ""], None),
            ("arm64", ["linux", "aarch64", "v8"], Some(0)),
            ("arm64", ["linux", "arm", ""], Some(2)),
            ("arm64", ["linux", "arm", "6"], Some(3)),
            ("arm64", ["linux", "arm64", "v9"], None),
            ("riscv64", ["linux", "riscv64", ""], Some(0)),
        ] {
            let platform = Platform {
                os: Some(os.into()),
                architecture: Some(architecture.into()),
                variant: Some(variant.into()),
            };
            assert_eq!(platform.rank(machine), expected, "{platform:?} on {machine}");
        }
    }
}
