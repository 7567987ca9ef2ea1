//! Where the other members have said that they are. An announcement counts while its session is
//! open, and goes before the address in the membership, which needs a quorum to change.
use consensus::MemberInfo;
use link::peer::Peer;
use link::session::Session;
use parking_lot::{Mutex, MutexGuard};
use std::collections::BTreeMap;
use std::sync::Arc;

/// The announcements for each member id, one for each session, the newest last.
type Table = BTreeMap<u64, Vec<Arc<Announcement>>>;

struct Announcement {
    /// The name in the peer's certificate. Members that join at the same time may claim the same
    /// id.
    name: String,
    address: String,
}

/// The announcements of all open sessions. Clones share their state.
#[derive(Clone, Default)]
pub(super) struct Announcements(Arc<Mutex<Table>>);

impl Announcements {
    /// Records that the session's peer has the id `id` and is at `address`, until the session ends.
    pub(super) fn insert(&self, id: u64, address: &str, session: Session) {
        let Peer::Member(name) = session.peer().clone() else { return };
        let new = Arc::new(Announcement { name, address: address.to_owned() });
        self.lock().entry(id).or_default().push(new.clone());
        let all = self.clone();
        rt::spawn("announcement", async move {
            session.closed().await;
            all.lock().retain(|_, list| {
                list.retain(|other| !Arc::ptr_eq(other, &new));
                !list.is_empty()
            });
        });
    }

    /// Returns the address that the member has announced last.
    pub(super) fn get(&self, member: &MemberInfo) -> Option<String> {
        let table = self.lock();
        let newest = table.get(&member.id)?.iter().rfind(|known| known.name == member.name)?;
        Some(newest.address.clone())
    }

    pub(super) fn all(&self) -> Vec<String> {
        self.lock().values().filter_map(|list| Some(list.last()?.address.clone())).collect()
    }

    fn lock(&self) -> MutexGuard<'_, Table> {
        self.0.lock()
    }
}
