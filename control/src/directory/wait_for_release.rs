//! Waits for a port or directory lock that the member's previous process still holds. After a kill,
//! the kernel frees the memory first, and sockets and locks only afterwards.
use crate::limits::{RELEASE_POLL, RELEASE_WAIT_MAX};

/// Retries while the error means that the resource is in use.
///
/// # Errors
/// Any other error at once, and the in-use error after `RELEASE_WAIT_MAX`.
pub(crate) async fn retry_while_in_use<T, E>(
    in_use: impl Fn(&E) -> bool,
    take: impl Fn() -> Result<T, E>,
) -> Result<T, E> {
    let started = rt::now();
    loop {
        match take() {
            Err(error) if in_use(&error) && rt::now().since(started) < RELEASE_WAIT_MAX => {
                rt::sleep(RELEASE_POLL).await
            }
            taken => return taken,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::net::{Ipv4Addr, UdpSocket};

    #[tokio::test]
    async fn a_resource_that_is_released_in_time_is_acquired() {
        let first = UdpSocket::bind((Ipv4Addr::LOCALHOST, 0)).expect("a port");
        let address = first.local_addr().expect("its address");
        let taken = |error: &std::io::Error| error.kind() == std::io::ErrorKind::AddrInUse;
        let bind = || UdpSocket::bind(address);
        let given_back = async {
            rt::sleep(RELEASE_POLL * 3).await;
            drop(first);
        };
        let (second, ()) = futures::future::join(retry_while_in_use(taken, bind), given_back).await;
        let second = second.expect("it was waited for");
        let third = retry_while_in_use(taken, bind).await;
        assert!(third.is_err_and(|error| taken(&error)), "the resource is never released");
        drop(second);
        let unasked =
            retry_while_in_use(taken, || Err::<(), _>(std::io::Error::other("another reason")))
                .await;
        assert!(unasked.is_err_and(|error| !taken(&error)));
    }
}
