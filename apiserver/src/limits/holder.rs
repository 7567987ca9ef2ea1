//! Names the client whose share of a limit a connection, request or watch uses (`rt::fair`). It is
//! also the flow distinguisher `ByUser` of API Priority and Fairness.
use api::user::{ANONYMOUS, UserInfo};
use std::net::IpAddr;
use std::sync::Arc;

/// A client with a share of each limit.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Holder {
    /// A client that has not authenticated; `None` in the same process.
    Address(Option<IpAddr>),
    /// All service accounts of a namespace, because a tenant can create any number of them.
    Namespace(Arc<str>),
    User(Arc<str>),
}

impl Holder {
    pub fn of(user: Option<&UserInfo>, from: Option<IpAddr>) -> Self {
        let Some(user) = user.filter(|user| &*user.name != ANONYMOUS) else {
            return Self::Address(from.map(rt::fair::address_holder));
        };
        let account = user.name.strip_prefix("system:serviceaccount:");
        match account.and_then(|account| account.split_once(':')) {
            Some((namespace, _)) => Self::Namespace(namespace.into()),
            None => Self::User((*user.name).into()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_service_accounts_of_a_namespace_have_one_share() {
        let holder = |name: &str| Holder::of(Some(&UserInfo::new(name, &[])), None);
        assert_eq!(holder("system:serviceaccount:a:x"), holder("system:serviceaccount:a:y"));
        assert_ne!(holder("system:serviceaccount:a:x"), holder("system:serviceaccount:b:x"));
        assert_ne!(holder("system:serviceaccount:a:x"), holder("a"));
    }
}
