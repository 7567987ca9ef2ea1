//! A member's data directory: its identity and the cluster's CA. Files are replaced atomically and
//! are readable only by their owner. The log in it belongs to `store`.
pub(crate) mod databases;
pub(crate) mod recovery;
pub(crate) mod wait_for_release;

use crate::authority::{AuthorityStore, MemberKeys};
use crate::encryption::key_store::{KEY_FILE, KeyFile};
use crate::error::{ControlError, PathError};
use api::cluster_network::{ClusterNetwork, NetworkChoice};
use model::cluster::Format;
use pki::authority::{Authority, AuthorityPin, Identity, Key, Lineage};
use rt::durable::{self, Readers};
use serde::{Deserialize, Deserializer, Serialize};
use serde_json::{Value, json};
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// A member's identity. It is written last, so the credentials exist whenever it does.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct MemberIdentity {
    pub cluster: String,
    pub name: String,
    pub id: u64,
    /// This member has founded the cluster.
    pub founder: bool,
    /// Link addresses of other members.
    pub members: Vec<String>,
    /// The ID of the member that this one replaced.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub replaces: Option<u64>,
    /// The cluster has removed this member, which must never serve again.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub removed: bool,
    /// The member has completed its join, so it must have a log.
    #[serde(default, deserialize_with = "is_entered")]
    pub entered: bool,
}

/// Reads the field `entered`, in which any text also counts as true.
fn is_entered<'de, D: Deserializer<'de>>(deserializer: D) -> Result<bool, D::Error> {
    Value::deserialize(deserializer).map(|value| value == true || value.is_string())
}

/// The credentials with which a member authenticates.
#[derive(Clone)]
pub enum Credentials {
    /// The member has the cluster's CA and issues its own certificates.
    Authority(Arc<Authority>),
    /// The member has used its join token, but is not a voter yet.
    Joining(JoinCredentials),
}

/// The credentials of a new member until it becomes a voter and receives the CA key. All fields
/// except `reset_secret` are PEM.
#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct JoinCredentials {
    /// Saved before the token is used: a token admits only one key, so a retry must use the same
    /// one.
    pub key: String,
    /// This and the following fields are empty until the token is accepted.
    pub certificate: String,
    pub authority: String,
    pub reset_secret: String,
}

impl Credentials {
    /// Whether `pin` is or was that of the cluster's CA.
    #[must_use]
    pub fn knows(&self, pin: &AuthorityPin) -> bool {
        match self {
            Self::Authority(authority) => authority.knows(pin),
            Self::Joining(joining) => pki::authority::pins(&joining.authority).contains(pin),
        }
    }
}

impl JoinCredentials {
    /// Reads the identity and credentials of the member `name`. Returns `None` for a new directory.
    ///
    /// A member that started from the wrong directory would vote as another one, or in another
    /// cluster. So files that do not fit together are an error, and never count as a new directory.
    #[must_use]
    pub fn identity(&self) -> Identity {
        Identity {
            authority_pem: self.authority.clone(),
            certificate_pem: self.certificate.clone(),
            key_pem: self.key.clone(),
        }
    }
}

/// The path of a member's directory, with access to its files. It holds no lock.
#[derive(Clone)]
pub struct Directory {
    path: PathBuf,
}

const IDENTITY: &str = "identity.json";
const AUTHORITY: &str = "authority.crt";
const AUTHORITY_KEY: &str = "authority.key";
/// Both CAs of a rotation, and what is known of earlier ones. It exists once the CA has changed,
/// and then counts in place of the two files above, which cannot be replaced in one step.
const AUTHORITIES: &str = "authority.json";
const MEMBER_KEYS: &str = "member-keys.json";
const JOINING: &str = "joining.json";
const NETWORK: &str = "network.json";
const KUBECONFIG: &str = "admin.kubeconfig";

impl KeyFile for Directory {
    fn read(&self) -> Result<Option<String>, ControlError> {
        self.read(KEY_FILE)
    }

    fn write(&self, text: Option<&str>) -> Result<(), ControlError> {
        text.map_or_else(|| self.remove(KEY_FILE), |text| self.write(KEY_FILE, text))
    }
}

impl Directory {
    /// Opens the directory, creating it if necessary.
    ///
    /// # Errors
    /// If it cannot be created.
    pub fn open(path: &Path) -> Result<Self, ControlError> {
        let directory = Self { path: path.to_owned() };
        durable::create_directory(path).map_err(|error| directory.io_error("", error))?;
        Ok(directory)
    }

    fn io_error(&self, name: &str, source: std::io::Error) -> ControlError {
        ControlError::Directory(PathError::new(self.path.join(name), source))
    }

    /// The log's directory.
    #[must_use]
    pub fn log(&self) -> PathBuf {
        self.path.join("log")
    }

    /// The checkpoint directory, which can be rebuilt from the log.
    #[must_use]
    pub fn state(&self) -> PathBuf {
        self.path.join("state")
    }

    /// The directory of the history index, which can be rebuilt from the log.
    #[must_use]
    pub fn index(&self) -> PathBuf {
        self.path.join("index")
    }

    /// Reads the identity and credentials of the member `name`. Returns `None` for a new directory.
    ///
    /// # Errors
    /// If the directory cannot be read, is corrupt, belongs to another member, or has a format that
    /// is too new for this program, or if the member was removed.
    pub fn identity(
        &self,
        name: &str,
    ) -> Result<Option<(MemberIdentity, Credentials)>, ControlError> {
        let foreign = |why: String| ControlError::Foreign { path: self.path.clone(), why };
        let Some(identity) = self.unchecked_identity()? else {
            if self.log().try_exists().map_err(|why| self.io_error("log", why))? {
                return Err(foreign(format!("it holds a log but no {IDENTITY}")));
            }
            return Ok(None);
        };

        // This program and this member must be allowed to use the directory.
        let format = self.format()?;
        let known = Format::MAX;
        if format > known {
            return Err(ControlError::Outdated(format!(
                "the cluster has format {format}, but this program reads only format {known}"
            )));
        }
        if identity.name != name {
            return Err(foreign(format!(
                "it belongs to member {} of cluster {}, not to {name}",
                identity.name, identity.cluster
            )));
        }
        if identity.removed {
            return Err(ControlError::Removed { name: identity.name, cluster: identity.cluster });
        }

        // The CA must be that of the identity's cluster.
        let certificate = self.read(AUTHORITY)?;
        let key = self.read(AUTHORITY_KEY)?;
        let joining = self.joining()?;
        let known = certificate
            .as_deref()
            .or(joining.as_ref().map(|joining| &*joining.authority))
            .unwrap_or_default();
        if !known.is_empty() && pki::authority::cluster_of(known)? != identity.cluster {
            return Err(foreign(format!(
                "its CA certificate does not belong to cluster {}",
                identity.cluster
            )));
        }

        // The newest form of the credentials counts: a rotated CA, else the first CA, else the
        // certificate of an unfinished join. A crash can leave an older form beside a newer one.
        if let Some(text) = self.read(AUTHORITIES)? {
            let damaged = |_| foreign(format!("{AUTHORITIES} is damaged"));
            let authority = Authority::from_json(&text).map_err(damaged)?;
            return Ok(Some((identity, Credentials::Authority(Arc::new(authority)))));
        }
        let credentials = match (certificate, key, joining) {
            (Some(certificate), Some(key), _) => {
                Credentials::Authority(Arc::new(Authority::open(&certificate, &key)?))
            }
            (_, _, Some(joining)) if !joining.certificate.is_empty() => {
                Credentials::Joining(joining)
            }
            _ => return Err(foreign("authority.crt or authority.key is missing".into())),
        };
        Ok(Some((identity, credentials)))
    }

    fn joining(&self) -> Result<Option<JoinCredentials>, ControlError> {
        let Some(text) = self.read(JOINING)? else { return Ok(None) };
        serde_json::from_str(&text).map(Some).map_err(|why| ControlError::Foreign {
            path: self.path.join(JOINING),
            why: format!("it cannot be read ({why}): delete it and join again with a new token"),
        })
    }

    /// The key with which a new member joins. It stays the same across attempts.
    ///
    /// # Errors
    /// If it cannot be read or saved.
    pub fn joining_key(&self) -> Result<Key, ControlError> {
        if let Some(joining) = self.joining()? {
            return Ok(Key::of_pem(&joining.key)?);
        }
        let key = Key::generate()?;
        self.write_joining(&JoinCredentials {
            key: key.private_pem.clone(),
            ..JoinCredentials::default()
        })?;
        Ok(key)
    }

    fn write_joining(&self, joining: &JoinCredentials) -> Result<(), ControlError> {
        self.write(JOINING, &serde_json::to_string_pretty(joining).unwrap_or_default())
    }

    /// Saves the identity and credentials. The credentials of a join are removed last, so that a
    /// crash never leaves an identity without credentials.
    ///
    /// # Errors
    /// If a file cannot be written.
    pub fn save(
        &self,
        identity: &MemberIdentity,
        credentials: &Credentials,
    ) -> Result<(), ControlError> {
        match credentials {
            Credentials::Authority(authority) => self.save_authority(authority)?,
            Credentials::Joining(joining) => self.write_joining(joining)?,
        }
        self.write_identity(json!(identity), self.format()?)?;
        match credentials {
            Credentials::Authority(_) => self.remove(JOINING),
            Credentials::Joining(_) => Ok(()),
        }
    }

    fn remove(&self, name: &str) -> Result<(), ControlError> {
        durable::remove(&self.path.join(name)).map_err(|error| self.io_error(name, error))
    }

    /// Resets the directory after a failed join. The join key is kept, because the token is valid
    /// only for it.
    ///
    /// # Errors
    /// If a file cannot be removed.
    pub fn reset(&self) -> Result<(), ControlError> {
        // Remove the identity last, so that an interrupted reset is repeated at the next start.
        self.remove_folder("log")?;
        self.remove_folder("state")?;
        self.remove_folder("index")?;
        for name in [AUTHORITIES, AUTHORITY, AUTHORITY_KEY, KEY_FILE, NETWORK, IDENTITY] {
            self.remove(name)?;
        }
        Ok(())
    }

    /// Records that the cluster has removed this member.
    ///
    /// # Errors
    /// If a file cannot be written.
    pub fn mark_removed(&self, identity: &MemberIdentity) -> Result<(), ControlError> {
        let identity = MemberIdentity { removed: true, ..identity.clone() };
        self.write_identity(json!(identity), self.format()?)
    }

    /// Makes programs that cannot read `format` refuse this directory of a member that has joined.
    /// A checkpoint could otherwise hide the records that they cannot read.
    ///
    /// # Errors
    /// If the identity cannot be read or written.
    pub fn require_format(&self, format: Format) -> Result<(), ControlError> {
        match self.identity_json()? {
            Some(identity) if format > self.format()? => self.write_identity(identity, format),
            _ => Ok(()),
        }
    }

    fn format(&self) -> Result<Format, ControlError> {
        let identity = self.identity_json()?.unwrap_or_default();
        Ok(Format::deserialize(&identity["format"]).unwrap_or_default())
    }

    fn identity_json(&self) -> Result<Option<Value>, ControlError> {
        let text = match self.read(IDENTITY) {
            // A recovery replaces a damaged file.
            Err(ControlError::Foreign { .. }) => None,
            text => text?,
        };
        let identity = text.and_then(|text| serde_json::from_str(&text).ok());
        Ok(identity.filter(Value::is_object))
    }

    fn write_identity(&self, mut identity: Value, format: Format) -> Result<(), ControlError> {
        identity["format"] = json!(format);
        self.write(IDENTITY, &format!("{identity:#}"))
    }

    /// The copy of the cluster's ranges and domain. `None` if it is missing or damaged: the log has
    /// the original.
    pub(crate) fn network(&self) -> Result<Option<ClusterNetwork>, ControlError> {
        let saved = self.read(NETWORK)?.and_then(|text| serde_json::from_str(&text).ok());
        Ok(saved.map(|saved| NetworkChoice::from_json(&saved).into()))
    }

    pub(crate) fn save_network(&self, network: &ClusterNetwork) -> Result<(), ControlError> {
        self.write(NETWORK, &network.choice().to_json().to_string())
    }

    /// The administrator's kubeconfig, if there is one.
    ///
    /// # Errors
    /// If it cannot be read.
    pub fn kubeconfig(&self) -> Result<Option<String>, ControlError> {
        self.read(KUBECONFIG)
    }

    /// Saves the administrator's kubeconfig.
    ///
    /// # Errors
    /// If it cannot be written.
    pub fn save_kubeconfig(&self, text: &str) -> Result<(), ControlError> {
        self.write(KUBECONFIG, text)
    }

    pub(crate) fn read(&self, name: &str) -> Result<Option<String>, ControlError> {
        match std::fs::read_to_string(self.path.join(name)) {
            Ok(text) => Ok(Some(text)),
            Err(why) if why.kind() == std::io::ErrorKind::InvalidData => {
                Err(ControlError::Foreign {
                    path: self.path.join(name),
                    why: "it is damaged: not valid UTF-8".into(),
                })
            }
            Err(why) if why.kind() == std::io::ErrorKind::NotFound => Ok(None),
            Err(why) => Err(self.io_error(name, why)),
        }
    }

    /// Replaces a file atomically and durably.
    pub(crate) fn write(&self, name: &str, text: &str) -> Result<(), ControlError> {
        durable::write(&self.path.join(name), text.as_bytes(), Readers::Owner)
            .map_err(|error| self.io_error(name, error))
    }
}

impl AuthorityStore for Directory {
    fn save_authority(&self, authority: &Authority) -> Result<(), ControlError> {
        if *authority.lineage() == Lineage::default() {
            self.remove(AUTHORITIES)?;
        } else {
            self.write(AUTHORITIES, &authority.to_json())?;
        }
        self.write(AUTHORITY, authority.certificate_pem())?;
        self.write(AUTHORITY_KEY, authority.key_pem())
    }

    fn member_keys(&self) -> Result<Option<MemberKeys>, ControlError> {
        let Some(text) = self.read(MEMBER_KEYS)? else { return Ok(None) };
        serde_json::from_str(&text).map(Some).map_err(|why| ControlError::Foreign {
            path: self.path.join(MEMBER_KEYS),
            why: format!("it cannot be read ({why})"),
        })
    }

    fn save_member_keys(&self, keys: &MemberKeys) -> Result<(), ControlError> {
        self.write(MEMBER_KEYS, &serde_json::to_string_pretty(keys).unwrap_or_default())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::assert_matches;
    use std::os::unix::fs::PermissionsExt;

    fn identity() -> MemberIdentity {
        MemberIdentity {
            cluster: "c1".into(),
            name: "m1".into(),
            id: 1,
            founder: true,
            members: vec![],
            replaces: None,
            removed: false,
            entered: false,
        }
    }

    #[test]
    fn a_directory_belongs_to_one_member_of_one_cluster() {
        let temporary = tempfile::tempdir().expect("a directory");
        let path = temporary.path().join("m1");
        let directory = Directory::open(&path).expect("opens");
        assert!(directory.identity("m1").expect("empty").is_none());
        let authority = Authority::generate("c1", rt::wall()).expect("founds");
        let authority = Credentials::Authority(Arc::new(authority));
        directory.save(&identity(), &authority).expect("writes");
        assert_eq!(
            directory.identity("m1").expect("reads").map(|(identity, _)| identity),
            Some(identity())
        );
        directory.mark_removed(&identity()).expect("writes");
        let gone = ControlError::Removed { name: "m1".into(), cluster: "c1".into() };
        assert_eq!(
            directory.identity("m1").err().map(|error| error.to_string()),
            Some(gone.to_string())
        );
        directory.save(&identity(), &authority).expect("writes");
        let mode =
            std::fs::metadata(path.join(AUTHORITY_KEY)).expect("is there").permissions().mode();
        assert_eq!(mode & 0o777, 0o600);
        let refused = |name: &str| match directory.identity(name) {
            Err(error @ (ControlError::Foreign { .. } | ControlError::Lost(_))) => {
                error.to_string()
            }
            Err(error) => panic!("{error}"),
            Ok(_) => panic!("taken"),
        };
        assert!(refused("m2").contains("it belongs to member m1 of cluster c1, not to m2"));
        let other = Authority::generate("c2", rt::wall()).expect("founds");
        directory.write(AUTHORITY, other.certificate_pem()).expect("writes");
        assert!(refused("m1").contains("its CA certificate does not belong to cluster c1"));
        directory.write(IDENTITY, "{").expect("writes");
        assert!(refused("m1").contains("cannot be read"));
        std::fs::remove_file(path.join(IDENTITY)).expect("removes");
        std::fs::create_dir(directory.log()).expect("creates");
        assert!(refused("m1").contains("identity.json is missing"));
    }

    #[test]
    fn a_joining_member_keeps_its_key_and_gets_the_ca_last() {
        let temporary = tempfile::tempdir().expect("a directory");
        let directory = Directory::open(temporary.path()).expect("opens");
        let key = directory.joining_key().expect("made").private_pem;
        assert!(directory.identity("m1").expect("reads").is_none(), "a key alone is no member");
        let authority = Authority::generate("c1", rt::wall()).expect("founds");
        let own = authority
            .issue(&pki::authority::CertificateSubject::Member { name: "m1".into() }, rt::wall());
        let joining = JoinCredentials {
            key: key.clone(),
            certificate: own.expect("issues").certificate_pem,
            authority: authority.certificate_pem().into(),
            reset_secret: authority.reset_secret("m1").text(),
        };
        directory.save(&identity(), &Credentials::Joining(joining)).expect("writes");
        assert!(matches!(directory.identity("m1"), Ok(Some((_, Credentials::Joining(_))))));
        directory.reset().expect("forgets");
        assert!(directory.identity("m1").expect("reads").is_none());
        assert_eq!(
            directory.joining_key().expect("kept").private_pem,
            key,
            "the token is good for this key only"
        );
        directory.save(&identity(), &Credentials::Authority(Arc::new(authority))).expect("writes");
        assert!(matches!(directory.identity("m1"), Ok(Some((_, Credentials::Authority(_))))));
        assert!(!temporary.path().join(JOINING).exists());
    }

    #[test]
    fn a_directory_of_a_later_format_is_refused() {
        let temporary = tempfile::tempdir().expect("a directory");
        let directory = Directory::open(temporary.path()).expect("opens");
        let authority = Authority::generate("c1", rt::wall()).expect("founds");
        let authority = Credentials::Authority(Arc::new(authority));
        let entered = MemberIdentity { entered: true, ..identity() };
        let stored = || directory.identity_json().expect("reads").expect("exists");
        directory.save(&entered, &authority).expect("writes");
        assert_eq!(stored()["entered"], true);
        assert_eq!(stored()["format"], 2);
        assert_eq!(directory.identity("m1").expect("reads").map(|read| read.0), Some(entered));

        directory.require_format(Format(99)).expect("writes");
        assert!(matches!(directory.identity("m1"), Err(ControlError::Outdated(_))));
    }

    #[test]
    fn a_member_that_ends_between_the_files_of_a_new_ca_starts_with_that_ca() {
        let temporary = tempfile::tempdir().expect("a directory");
        let directory = Directory::open(temporary.path()).expect("opens");
        let old = Arc::new(Authority::generate("c1", rt::wall()).expect("founds"));
        let new = old.successor(1, rt::wall()).expect("rotates");
        directory.save(&identity(), &Credentials::Authority(old.clone())).expect("writes");
        directory.save_authority(&new).expect("writes");
        directory.write(AUTHORITY_KEY, old.key_pem()).expect("writes");

        let Ok(Some((_, Credentials::Authority(read)))) = directory.identity("m1") else {
            panic!("no authority")
        };
        assert_eq!(read.to_json(), new.to_json());
    }

    #[test]
    fn a_path_under_a_file_is_an_error() {
        let temporary = tempfile::NamedTempFile::new().expect("a file");
        let error = Directory::open(&temporary.path().join("m1"))
            .map(|_| ())
            .expect_err("the parent is a file");
        assert_matches!(error, ControlError::Directory(_));
    }
}
