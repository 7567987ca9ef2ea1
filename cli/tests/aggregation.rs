//! An aggregated API server behind a real member, which rotates its CA or loses its majority.
#![allow(clippy::disallowed_methods, reason = "the server blocks on real sockets")]

use crate::cluster::machines::Machines;
use crate::cluster::text;
use nix::sys::signal::{Signal, kill};
use parking_lot::Mutex;
use pki::authority::{Authority, CertificateSubject, Identity};
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, UnixTime};
use rustls::server::WebPkiClientVerifier;
use rustls::server::danger::ClientCertVerifier;
use rustls::{RootCertStore, ServerConfig, ServerConnection, StreamOwned};
use serde_json::json;
use std::error::Error;
use std::io::{BufRead as _, BufReader, Write as _};
use std::net::{TcpListener, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use testing::eventually;

/// Trusts only the front proxy CAs that it has read last. Like `k8s.io/apiserver`, it verifies the
/// client certificate for each request, also on a kept connection.
struct AggregatedServer {
    identity: Identity,
    bundle: Mutex<String>,
    port: u16,
    has_watch: AtomicBool,
}

impl AggregatedServer {
    fn start(bundle: &str) -> Arc<Self> {
        let authority = Authority::generate("sea", rt::wall()).expect("a CA");
        let subject = CertificateSubject::ApiServer { names: Vec::new() };
        let identity = authority.issue(&subject, rt::wall()).expect("a certificate");
        let listener = TcpListener::bind("127.0.0.1:0").expect("a port is free");
        let port = listener.local_addr().expect("it is bound").port();
        let server = Arc::new(Self {
            identity,
            bundle: Mutex::new(bundle.to_owned()),
            port,
            has_watch: false.into(),
        });

        let accepting = server.clone();
        std::thread::spawn(move || {
            for socket in listener.incoming().flatten() {
                let server = accepting.clone();
                // The member reports a failed connection to its client.
                std::thread::spawn(move || server.serve(socket).ok());
            }
        });
        server
    }

    fn trust(&self, bundle: &str) {
        bundle.clone_into(&mut self.bundle.lock());
    }

    fn verifier(&self) -> Arc<dyn ClientCertVerifier> {
        let bundle = self.bundle.lock().clone();
        let mut roots = RootCertStore::empty();
        for authority in CertificateDer::pem_slice_iter(bundle.as_bytes()) {
            roots.add(authority.expect("PEM")).expect("a CA");
        }
        let provider = Arc::new(https::ring_provider());
        let builder = WebPkiClientVerifier::builder_with_provider(Arc::new(roots), provider);
        builder.build().expect("the bundle has a CA")
    }

    /// Answers requests without a body until the connection ends. A watch never gets an event.
    fn serve(&self, socket: TcpStream) -> Result<(), Box<dyn Error>> {
        let own = CertificateDer::from_pem_slice(self.identity.certificate_pem.as_bytes());
        let key = PrivateKeyDer::from_pem_slice(self.identity.key_pem.as_bytes());
        let config = ServerConfig::builder_with_provider(Arc::new(https::ring_provider()))
            .with_safe_default_protocol_versions()?
            .with_client_cert_verifier(self.verifier())
            .with_single_cert(vec![own.expect("PEM")], key.expect("PEM"))?;
        let connection = ServerConnection::new(Arc::new(config))?;
        let mut reader = BufReader::new(StreamOwned::new(connection, socket));

        let mut line = String::new();
        let mut is_watch = false;
        while reader.read_line(&mut line)? > 0 {
            is_watch |= line.contains("watch=1");
            if line == "\r\n" && is_watch {
                write!(reader.get_mut(), "HTTP/1.1 200 OK\r\ntransfer-encoding: chunked\r\n\r\n")?;
                reader.get_mut().flush()?;
                self.has_watch.store(true, Ordering::SeqCst);
            } else if line == "\r\n" {
                let stream = reader.get_mut();
                let client = &stream.conn.peer_certificates().expect("it is required")[0];
                let verified = self.verifier().verify_client_cert(client, &[], UnixTime::now());
                let status = if verified.is_ok() { "200 OK" } else { "401 Unauthorized" };
                let headers = "content-type: application/json\r\ncontent-length: 2";
                write!(stream, "HTTP/1.1 {status}\r\n{headers}\r\n\r\n{{}}")?;
                stream.flush()?;
            }
            line.clear();
        }
        Ok(())
    }
}

/// Runs kubectl against m1. Returns its output, or else its error.
fn kubectl(members: &Machines, line: &str, input: &str) -> Result<String, String> {
    let output = members.try_kubectl("m1", &line.split(' ').collect::<Vec<_>>(), input);
    if output.status.success() { Ok(text(&output.stdout)) } else { Err(text(&output.stderr)) }
}

/// Waits until the ConfigMap has `count` front proxy CAs, and returns them.
fn published(members: &Machines, count: usize) -> String {
    let line = "get -n kube-system cm extension-apiserver-authentication -o \
                jsonpath={.data.requestheader-client-ca-file}";
    eventually(&format!("{count} front proxy CAs are published"), || {
        kubectl(members, line, "").ok().filter(|pem| pem.matches("BEGIN").count() == count)
    })
}

/// Makes `server` serve the API group `sea.dev`.
fn register(members: &Machines, server: &AggregatedServer) {
    let api_service = json!({
        "apiVersion": "apiregistration.k8s.io/v1", "kind": "APIService",
        "metadata": {"name": "v1.sea.dev"},
        "spec": {
            "group": "sea.dev", "version": "v1", "groupPriorityMinimum": 100, "versionPriority": 1,
            "service": {"namespace": "default", "name": "sea", "port": server.port},
            "insecureSkipTLSVerify": true,
        },
    });
    kubectl(members, "create service externalname sea --external-name localhost", "")
        .expect("creates");
    kubectl(members, "create --validate=false -f -", &api_service.to_string()).expect("creates");
}

#[test]
fn a_watch_of_an_aggregated_api_fails_when_its_member_loses_the_majority() {
    let mut members = Machines::new(21_280, &[]);
    members.found();
    let server = AggregatedServer::start(&published(&members, 1));
    register(&members, &server);
    let list = "get --raw /apis/sea.dev/v1/boats";
    eventually("the server is available", || kubectl(&members, list, ""));

    let others = ["m2", "m3"].map(|name| members.pid(name));
    let killer = std::thread::spawn(move || {
        eventually("the watch is open", || server.has_watch.load(Ordering::SeqCst));
        for pid in others {
            kill(pid, Signal::SIGKILL).expect("the member runs");
        }
    });
    let watched = kubectl(&members, &format!("{list}?watch=1"), "");

    killer.join().expect("the other members were killed");
    assert!(watched.as_ref().is_err_and(|error| error.contains("stream error")), "{watched:?}");
}

#[test]
fn an_aggregated_server_accepts_the_member_in_each_phase_of_a_rotation() {
    let mut members = Machines::new(21_370, &[]);
    members.begin("m1", &["--found"]);
    let old = published(&members, 1);
    let server = AggregatedServer::start(&old);
    register(&members, &server);
    let get = || kubectl(&members, "get --raw /apis/sea.dev/v1/boats", "");
    // At the end of a rotation, the member closes the connections of its clients once.
    let call = || match get() {
        Err(error) if !error.contains("from server") && !error.contains("logged in") => get(),
        answer => answer,
    };
    eventually("the server is available", call);

    let old_config = std::fs::read(members.config("m1")).ok();
    members.rutter("m1", &["authority", "rotate"]);
    call().expect("the rotation has begun");
    let both = published(&members, 2);
    call().expect("the server has not read the new CA yet");
    server.trust(&both);
    call().expect("the server trusts both CAs");

    eventually("the kubeconfig is of the new authority", || {
        std::fs::read(members.config("m1")).ok() != old_config
    });
    members.rutter("m1", &["authority", "finish"]);
    let new = published(&members, 1);
    assert!(both.contains(&new) && !new.contains(&old), "the old CA is withdrawn");
    call().expect("the rotation has ended, and the server still trusts both CAs");
    server.trust(&new);
    call().expect("the server trusts only the new CA");

    server.trust(&old);
    call().expect_err("the member no longer uses the old certificate");
}
