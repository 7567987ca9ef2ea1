//! The argument WHEN: a moment in the cluster's history.
use crate::failure::{EXIT_USAGE, Failure};
use crate::flags::cluster::ClusterFlags;
use crate::flags::scope::{ScopedConnection, refusal};
use crate::local_time;
use api::as_of::AsOf;
use debugger::moment::is_mark_name;
use hyper::Method;
use model::revision::Revision;
use serde_json::Value;
use std::str::FromStr;

/// A moment in the server's syntax: a revision, an RFC 3339 time, an age like `-15m`, or a mark.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct When(pub(crate) String);

#[derive(Debug, thiserror::Error)]
#[error(
    "invalid moment {0:?}: write a revision, an age like 15m, a time like 14:02 or \
     2026-12-18T14:02:11Z, yesterday, or a mark"
)]
pub(crate) struct InvalidMoment(String);

impl FromStr for When {
    type Err = InvalidMoment;

    fn from_str(text: &str) -> Result<Self, InvalidMoment> {
        let age = match text {
            "now" => "-0s".into(),
            "yesterday" => "-1d".into(),
            _ => format!("-{text}"),
        };
        if AsOf::parse(text).is_some() || is_mark_name(text) {
            return Ok(Self(text.into()));
        }
        if AsOf::parse(&age).is_some() {
            return Ok(Self(age));
        }
        let time = local_time::parse(text, &local_time::now());
        time.map(|time| Self(time.rfc3339())).ok_or_else(|| InvalidMoment(text.into()))
    }
}

impl When {
    /// The revision, if the moment is written as one.
    pub(crate) fn revision(&self) -> Option<Revision> {
        self.0.parse().ok().map(Revision)
    }

    /// For a command that has no server to resolve a mark.
    pub(crate) fn without_mark(&self) -> Result<AsOf, Failure> {
        AsOf::parse(&self.0).ok_or_else(|| {
            let next = "write a revision, an age like 15m, or a time like 2026-12-18T14:02:11Z";
            Failure::new(format!("invalid moment {:?}", self.0), next).with_code(EXIT_USAGE)
        })
    }

    /// Returns the revision that was the newest at the moment.
    pub(crate) async fn resolve(&self, server: &mut ScopedConnection) -> Result<Revision, Failure> {
        self.resolve_or(server, None).await
    }

    /// As `resolve_or`. A revision is returned unchecked, so that it works on a damaged log too.
    pub(crate) async fn resolve_in(
        &self,
        cluster: &ClusterFlags,
        expired: Option<Revision>,
    ) -> Result<Revision, Failure> {
        match self.revision() {
            Some(revision) => Ok(revision),
            None => {
                self.resolve_or(&mut ScopedConnection::of_cluster(cluster).await?, expired).await
            }
        }
    }

    /// As `resolve`, but returns `expired`, if given, for a moment before the retained history.
    async fn resolve_or(
        &self,
        server: &mut ScopedConnection,
        expired: Option<Revision>,
    ) -> Result<Revision, Failure> {
        let path = format!("{}/{}", server.path("moments"), self.0);
        let (status, body) = server.connection.call(Method::GET, &path, None).await?;
        let response: Value = serde_json::from_slice(&body).unwrap_or_default();
        let revision = response["metadata"]["resourceVersion"].as_str();
        match (status, revision.map(str::parse), expired) {
            (200, Some(Ok(revision)), _) => return Ok(Revision(revision)),
            (410, _, Some(revision)) => return Ok(revision),
            _ => {}
        }

        let message = response["message"]
            .as_str()
            .map_or_else(|| format!("HTTP status {status}"), str::to_owned);
        Err(match status {
            404 => Failure::new(
                "the server does not serve history",
                "use the kubeconfig of a Rutter cluster",
            ),
            400 if is_mark_name(&self.0) => refusal(status, &body).with_code(EXIT_USAGE),
            400 => Failure::new(message, "give an earlier moment"),
            410 => Failure::new(message, "give a later moment"),
            401 | 403 => Failure::new(
                message,
                "ask an administrator for this permission, or use another kubeconfig",
            ),
            _ => Failure::new(message, "try again in a moment, or see `rutter status`"),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::When;

    #[test]
    fn moments_are_converted_to_the_syntax_of_the_server() {
        let time = "2026-12-18T14:02:11+01:00";
        for (when, want) in [
            ("48123", "48123"),
            ("15m", "-15m"),
            ("-15m", "-15m"),
            ("1h30m", "-1h30m"),
            ("now", "-0s"),
            ("yesterday", "-1d"),
            ("before-v1.2", "before-v1.2"),
            (time, time),
        ] {
            assert_eq!(when.parse().ok(), Some(When(want.into())), "{when}");
        }
        assert!("14:02".parse::<When>().expect("a local time").0.ends_with(":00Z"));
        for bad in
            ["", "a/b", "half past nine", "-1", "99999999999999999999", "2026-13-41T00:00:00Z"]
        {
            let refused = bad.parse::<When>().expect_err("the moment is invalid").to_string();
            assert!(refused.contains("invalid moment"), "{bad}: {refused}");
        }
    }
}
