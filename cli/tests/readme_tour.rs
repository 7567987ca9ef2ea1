//! Runs the README's tour on a real cluster, then kills the leader and checks that no data is lost.
#![allow(clippy::disallowed_methods, reason = "a test of real processes waits in real time")]

use crate::cluster::{Cluster, agreed, any_kubectl, eventually, is_root, rutter, text};
use std::path::Path;
use std::process::{Child, Command, Stdio};

const PORT: u16 = 17443;

/// The shell lines of README's tour, without the one that names the kubeconfig.
fn tour() -> Vec<String> {
    let readme =
        std::fs::read_to_string(Path::new(env!("CARGO_MANIFEST_DIR")).join("../README.md"))
            .expect("README.md");
    let blocks = readme.split("```sh\n").skip(1).filter_map(|rest| rest.split("```").next());
    let lines = blocks
        .flat_map(str::lines)
        .map(str::trim)
        .filter(|line| !line.is_empty() && !line.starts_with('#'));
    lines.filter(|line| !line.starts_with(". ")).map(str::to_owned).collect()
}

fn shell(cluster: &Cluster, line: &str) -> String {
    let tools = cluster.path("tools");
    if !tools.exists() {
        std::fs::create_dir(&tools).expect("a directory");
        std::os::unix::fs::symlink(any_kubectl(), tools.join("kubectl")).expect("a link");
        std::os::unix::fs::symlink(rutter(), tools.join("rutter")).expect("a link");
    }
    let path = format!("{}:{}", tools.display(), std::env::var("PATH").unwrap_or_default());
    let output = Command::new("timeout")
        .args(["120", "bash", "-c", line])
        .env("PATH", path)
        .env("KUBECONFIG", cluster.kubeconfig())
        .env("HOME", cluster.dir.path())
        .current_dir(cluster.dir.path())
        .stdin(Stdio::null())
        .output()
        .expect("bash runs");
    assert!(
        output.status.success(),
        "{line}: {}\n{}{}",
        output.status,
        text(&output.stdout),
        text(&output.stderr)
    );
    text(&output.stdout)
}

#[test]
fn the_tour_of_the_readme() {
    let mut cluster = Cluster::start(PORT, &[]);
    let tour = tour();
    assert!(
        tour.iter().filter(|line| line.starts_with("kubectl")).count() >= 10,
        "README's tour has ten kubectl commands"
    );
    for line in &tour {
        let out = shell(&cluster, line);
        if line.starts_with("rutter why") {
            eventually("the answer names the change", || {
                shell(&cluster, line).contains("data.PORT: 8080 -> eighty").then_some(())
            });
        }
        if line.starts_with("rutter undo") {
            assert!(out.contains("configmap/settings  data.PORT: eighty -> 8080"), "{out}");
        }
        if line.contains("get nodes") {
            assert!(out.contains(" Ready "), "{out}");
        }
        if line.contains("kubectl scale") {
            eventually("three pods run", || (running(&cluster) == 3).then_some(()));
        }
        if line.contains("kubectl expose") && !is_root() {
            eprintln!("SKIPPED the requests to the Service: cluster IPs need root");
        } else if line.contains("kubectl expose") {
            let ip =
                cluster.kubectl(&["get", "service", "hello", "-o", "jsonpath={.spec.clusterIP}"]);
            let page = eventually("the Service answers", || get(&format!("http://{ip}/")));
            assert!(page.contains("hello-"), "the page names its pod: {page}");
            let kubectl = any_kubectl();
            eventually("a pod finds the Service by its name", || {
                let ask = ["exec", "deployment/hello", "--", "rutter", "hello", "hello"];
                text(&cluster.try_kubectl(&kubectl, &ask).stdout).contains("hello-").then_some(())
            });
        }
    }
    assert_past_is_readable(&cluster);
    kill_the_leader_and_go_on(&cluster);
    let live = eventually("all members agree", || agreed(&cluster.status(), 3));
    cluster.stop();
    for member in ["m1", "m2", "m3"] {
        let dir = cluster.home().join("members").join(member);
        let replay = cluster.rutter(&[
            "replay",
            "--dir",
            &dir.display().to_string(),
            "--to",
            &live.0.to_string(),
        ]);
        assert_eq!(
            (replay["revision"].as_u64(), replay["hash"].as_str()),
            (Some(live.0), Some(live.1.as_str())),
            "{member}: {replay}"
        );
    }
    cluster.up();
    let again = eventually("all members agree", || agreed(&cluster.status(), 3));
    assert!(again.0 >= live.0);
    let names = cluster.kubectl(&["get", "configmaps", "-o", "name"]);
    assert!(names.contains("configmap/after-the-kill"), "{names}");
}

/// The tour also works without root. Pods are then plain processes, and `rutter up` says so.
#[test]
fn the_tour_without_root() {
    if !is_root() {
        return eprintln!("SKIPPED: not root, so the main tour test covers this");
    }
    let mut cluster = Cluster::start_as_nobody(PORT + 400);
    let printed = std::fs::read_to_string(cluster.path("up.out")).expect("the output of rutter up");
    assert!(printed.contains("Pods are plain processes of this machine"), "{printed}");
    for line in &tour() {
        shell(&cluster, line);
        if line.contains("kubectl scale") {
            eventually("three pods run", || (running(&cluster) == 3).then_some(()));
        }
    }
    cluster.stop();
}

/// How many pods of the tour's deployment run.
fn running(cluster: &Cluster) -> usize {
    let phases = cluster.kubectl(&[
        "get",
        "pods",
        "-l",
        "app=hello",
        "-o",
        "jsonpath={.items[*].status.phase}",
    ]);
    phases.split_whitespace().filter(|phase| *phase == "Running").count()
}

fn get(url: &str) -> Option<String> {
    let output = Command::new("curl").args(["-sf", "-m", "2", url]).output().expect("curl runs");
    output.status.success().then(|| text(&output.stdout))
}

/// Stock kubectl can get and list past objects under `/asof/<revision>`.
fn assert_past_is_readable(cluster: &Cluster) {
    cluster.kubectl(&["create", "configmap", "was", "--from-literal=a=1"]);
    let made =
        cluster.kubectl(&["get", "configmap", "was", "-o", "jsonpath={.metadata.resourceVersion}"]);
    cluster.kubectl(&["delete", "configmap", "was"]);
    let server = format!("--server=https://127.0.0.1:{}/asof/{made}", cluster.port);
    assert_eq!(
        cluster.kubectl(&[&server, "get", "configmap", "was", "-o", "jsonpath={.data.a}"]),
        "1"
    );
    assert!(
        cluster.kubectl(&[&server, "get", "configmaps", "-o", "name"]).contains("configmap/was")
    );
    assert!(!cluster.kubectl(&["get", "configmaps", "-o", "name"]).contains("configmap/was"));
}

fn kill_the_leader_and_go_on(cluster: &Cluster) {
    let (name, pid, _) = eventually("there is a leader", || {
        cluster.members().into_iter().find(|(_, _, leads)| *leads)
    });
    nix::sys::signal::kill(nix::unistd::Pid::from_raw(pid), nix::sys::signal::Signal::SIGKILL)
        .expect("the agent can be killed");
    eventually("kubectl can write again", || {
        let output =
            cluster.try_kubectl(&any_kubectl(), &["create", "configmap", "after-the-kill"]);
        (output.status.success() || text(&output.stderr).contains("already exists")).then_some(())
    });
    eventually("the member comes back", || {
        cluster
            .members()
            .iter()
            .any(|(other, new, _)| *other == name && *new != pid && *new != 0)
            .then_some(())
    });
}

/// A `docker-registry` process, killed on drop.
struct Registry(Child);

impl Drop for Registry {
    fn drop(&mut self) {
        // The process may have exited already.
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

#[test]
fn an_image_from_a_private_registry() {
    if !is_root() {
        eprintln!("SKIPPED: containers need root");
        return;
    }
    let port = PORT + 40;
    let cluster = Cluster::start(PORT + 200, &["--members", "1"]);
    let config = cluster.path("registry.yml");
    let root = cluster.path("registry");
    let users = cluster.path("registry.users");
    // ann, with the password "secret".
    std::fs::write(&users, "ann:$2b$05$abcdefghijklmnopqrstuuOQiyCxlgf/oeuTqixKmWdcYUh4Hjl0a\n")
        .expect("writes");
    let text_of = format!(
        "version: 0.1\nstorage:\n  filesystem:\n    rootdirectory: {}\nhttp:\n  addr: \
         127.0.0.1:{port}\n  relativeurls: true\n\
         auth:\n  htpasswd:\n    realm: tests\n    path: {}\n",
        root.display(),
        users.display()
    );
    std::fs::write(&config, text_of).expect("writes");
    let child = Command::new("docker-registry")
        .arg("serve")
        .arg(&config)
        .stdout(Stdio::null())
        .stderr(Stdio::null())
        .spawn();
    let _registry = Registry(child.expect("docker-registry is installed (make test installs it)"));
    eventually("the registry answers", || std::net::TcpStream::connect(("127.0.0.1", port)).ok());
    let script = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/push-image.sh");
    let pushed = Command::new("bash")
        .arg(script)
        .args([&format!("ann:secret@127.0.0.1:{port}"), "web", "1"])
        .output();
    let pushed = pushed.expect("bash runs");
    assert!(pushed.status.success(), "{}{}", text(&pushed.stdout), text(&pushed.stderr));
    let server = format!("--docker-server=127.0.0.1:{port}");
    let user = ["--docker-username=ann", "--docker-password=secret"];
    cluster.kubectl(&["create", "secret", "docker-registry", "pull", &server, user[0], user[1]]);
    let pull = r#"{"imagePullSecrets": [{"name": "pull"}]}"#;
    eventually("the default account is there", || {
        cluster
            .try_kubectl(&any_kubectl(), &["patch", "serviceaccount", "default", "-p", pull])
            .status
            .success()
            .then_some(())
    });
    cluster.kubectl(&[
        "create",
        "deployment",
        "web",
        &format!("--image=127.0.0.1:{port}/web:1"),
        "--port=8080",
        "--replicas=2",
    ]);
    cluster.kubectl(&["rollout", "status", "deployment/web", "--timeout=90s"]);
    cluster.kubectl(&["expose", "deployment", "web", "--port=80", "--target-port=8080"]);
    let ip = cluster.kubectl(&["get", "service", "web", "-o", "jsonpath={.spec.clusterIP}"]);
    let page = eventually("the Service answers", || get(&format!("http://{ip}/")));
    assert!(page.contains("from a registry"), "{page}");
    cluster.kubectl(&["delete", "service,deployment", "web"]);
}

#[test]
fn a_container_that_cannot_start_fails_its_pod_and_is_not_reported_as_created() {
    let cluster = Cluster::start(14503, &["--members", "1"]);
    cluster.kubectl(&[
        "run",
        "x",
        "--restart=Never",
        "--image=rutter.dev/hello",
        "--command",
        "--",
        "nosuch",
    ]);
    cluster.kubectl(&["wait", "pod/x", "--for=jsonpath={.status.phase}=Failed", "--timeout=100s"]);
    let ask = [
        "get",
        "events",
        "--field-selector=involvedObject.name=x",
        "-o",
        "jsonpath={.items[*].reason}",
    ];
    let failed = |reasons: &String| reasons.split(' ').any(|reason| reason == "Failed");
    let reasons =
        eventually("the failure is an event", || Some(cluster.kubectl(&ask)).filter(failed));
    assert!(!reasons.contains("Created"), "{reasons}");
}
