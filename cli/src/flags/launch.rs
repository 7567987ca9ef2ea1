//! The flags of `rutter up` that say where the cluster runs, and not what it is like.
use crate::named::valid_name;

/// These flags are no keys of a configuration file, which the cluster itself reads again.
pub(crate) const FLAGS: [&str; 7] =
    ["name", "detach", "in", "image", "forget-flags", "forward", "managed"];

#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub(crate) enum ClusterPlace {
    Host,
    Docker,
    Podman,
}

#[derive(Debug, clap::Args)]
pub(crate) struct LaunchFlags {
    /// Name of the cluster, in place of --dir. It gets the context rutter-NAME, one member, and its
    /// own ports and ranges. It keeps the flags of its earlier starts, unless you give them anew.
    #[arg(long, value_parser = valid_name)]
    pub(crate) name: Option<String>,
    /// Return when pods can run, and leave the cluster running until `rutter down`.
    #[arg(short, long)]
    pub(crate) detach: bool,
    /// Where a named cluster runs. Default: on this machine as root on Linux, and otherwise in the
    /// first engine that answers.
    #[arg(long = "in", value_name = "PLACE", requires = "name")]
    pub(crate) place: Option<ClusterPlace>,
    /// The image for Docker or Podman. Default: localhost/rutter-cluster, of this version.
    #[arg(long, requires = "name")]
    pub(crate) image: Option<String>,
    /// Start a named cluster with only the flags that are given now.
    #[arg(long, requires = "name")]
    pub(crate) forget_flags: bool,
    /// Only forward the ports of the cluster's container.
    #[arg(long, requires = "name", hide = true)]
    pub(crate) forward: bool,
}

/// Returns the flags of a command line of `rutter up` that are meant for the cluster's own process.
pub(crate) fn arguments_for_cluster(line: impl IntoIterator<Item = String>) -> Vec<String> {
    const WITH_VALUE: [&str; 6] = ["--name", "--in", "--image", "--output", "--log-format", "-o"];
    let mut kept = Vec::new();
    let mut has_passed_command = false;
    let mut words = line.into_iter();
    while let Some(word) = words.next() {
        let flag = word.split('=').next().unwrap_or_default();
        if WITH_VALUE.contains(&word.as_str()) {
            words.next();
        } else if word == "up" && !has_passed_command {
            has_passed_command = true;
        } else if !WITH_VALUE.contains(&flag)
            && !word.starts_with("-o")
            && !["--detach", "-d", "--forget-flags", "--"].contains(&flag)
        {
            kept.push(word);
        }
    }
    kept
}

/// Returns `earlier` without the flags that `given` has too, followed by `given`.
pub(crate) fn merge_arguments(earlier: &[String], given: &[String]) -> Vec<String> {
    let name = |word: &str| word.split('=').next().unwrap_or_default().to_owned();
    // A flag and its values belong together.
    let flags = earlier.chunk_by(|_, next| !next.starts_with("--"));
    let kept = flags.filter(|flag| given.iter().all(|word| name(word) != name(&flag[0])));
    kept.flatten().chain(given).cloned().collect()
}

#[cfg(test)]
mod tests {
    #[test]
    fn a_flag_replaces_only_its_earlier_values() {
        let words = |line: &str| Vec::from_iter(line.split(' ').map(String::from));
        let earlier = words("--nodes 2 --local-registry --registry=a --registry b");
        let merged = super::merge_arguments(&earlier, &words("--registry c --max-pods=9"));
        assert_eq!(merged.join(" "), "--nodes 2 --local-registry --registry c --max-pods=9");
    }

    #[test]
    fn the_cluster_gets_all_flags_but_those_of_its_launch() {
        let line = "-o json up --name up --nodes 2 -d --in=docker --images-dir up -ojson";
        let kept = super::arguments_for_cluster(line.split(' ').map(String::from));
        assert_eq!(kept.join(" "), "--nodes 2 --images-dir up");
    }
}
