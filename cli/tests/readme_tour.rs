//! Runs the README's tour on a real cluster, then kills the leader and checks that no data is lost.
#![allow(clippy::disallowed_methods, reason = "a test of real processes waits in real time")]

use crate::cluster::{Cluster, PLAIN_PROCESSES, User, agreed, any_kubectl, rutter, text};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use std::io::{BufRead as _, BufReader, Lines, Write as _};
use std::path::{Path, PathBuf};
use std::process::{Child, ChildStdout, Command, Stdio};
use testing::{Need, Process, eventually, require, require_for, seen};

const PORT: u16 = 17443;

/// The shell lines of README's tour, with the directory and the ports of this cluster.
fn tour(cluster: &Cluster) -> Vec<String> {
    let readme = std::fs::read_to_string(concat!(env!("CARGO_MANIFEST_DIR"), "/../README.md"));
    let readme = readme
        .expect("README.md")
        .replace("\\\n", "")
        .replace(" .rutter/", &format!(" {}/", cluster.home().display()))
        .replace(":6544", &format!(":{}", cluster.port + 101))
        .replace(":6545", &format!(":{}", cluster.port + 102));
    let blocks = readme.split("```sh\n").skip(1).filter_map(|rest| rest.split("```").next());
    let lines = blocks.flat_map(str::lines).map(str::trim);
    lines.filter(|line| !line.is_empty() && !line.starts_with('#')).map(str::to_owned).collect()
}

/// The second terminal of the tour: one shell, with the rights of the cluster.
struct Terminal {
    shell: Child,
    exit_codes: Lines<BufReader<ChildStdout>>,
    output: PathBuf,
}

impl Terminal {
    fn open(cluster: &Cluster) -> Self {
        let tools = cluster.path("tools");
        std::fs::create_dir(&tools).expect("a directory");
        let kubectl = any_kubectl().canonicalize().expect("kubectl exists");
        let tried = cluster.user.command(&kubectl).arg("help").output().expect("env runs");
        if tried.status.success() {
            std::os::unix::fs::symlink(kubectl, tools.join("kubectl")).expect("a link");
        } else {
            std::fs::copy(kubectl, tools.join("kubectl")).expect("a copy that the user can reach");
        }

        let path = format!("{}:{}", tools.display(), std::env::var("PATH").unwrap_or_default());
        let mut shell = cluster
            .user
            .command(Path::new("timeout"))
            .args(["600", "bash"])
            .env("PATH", path)
            .env("HOME", cluster.dir())
            .current_dir(cluster.dir())
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .expect("bash runs");
        let exit_codes = BufReader::new(shell.stdout.take().expect("a pipe")).lines();
        Self { shell, exit_codes, output: cluster.path("terminal.out") }
    }

    /// Runs a line, which must succeed, and returns its output.
    fn run(&mut self, line: &str) -> String {
        let input = self.shell.stdin.as_mut().expect("a pipe");
        writeln!(input, "{{ {line}\n}} </dev/null &>terminal.out; echo $?").expect("bash reads");
        let code = self.exit_codes.next().transpose().expect("bash answers");
        let output = text(&std::fs::read(&self.output).expect("the output"));
        let finds_problem = line.starts_with("rutter why") && code.as_deref() == Some("5");
        assert!(code.as_deref() == Some("0") || finds_problem, "{line}: {code:?}\n{output}");
        output
    }
}

impl Drop for Terminal {
    fn drop(&mut self) {
        // `timeout` passes the signal on to the shell's jobs. It may have exited already.
        let _ = kill(Pid::from_raw(self.shell.id().cast_signed()), Signal::SIGTERM);
        let _ = self.shell.wait();
    }
}

fn take_the_tour(cluster: &Cluster) {
    let mut terminal = Terminal::open(cluster);
    let tour = tour(cluster);
    for command in ["kill -9", "rutter node", "rutter replay", "rutter simulate"] {
        assert!(tour.iter().any(|line| line.starts_with(command)), "the tour has `{command}`");
    }
    assert!(
        tour.iter().filter(|line| line.starts_with("kubectl")).count() >= 10,
        "README's tour has ten kubectl commands"
    );
    for line in &tour {
        let out = terminal.run(line);
        if line.starts_with("rutter why") {
            eventually("the answer names the change", || {
                seen(terminal.run(line), |now| now.contains("data.PORT: 8080 -> eighty"))
            });
        }
        if line.starts_with("rutter undo") {
            assert!(out.contains("configmap/settings  data.PORT: eighty -> 8080"), "{out}");
        }
        if line.contains("get nodes") {
            assert!(out.contains(" Ready "), "{out}");
        }
        if line.contains("kubectl scale") {
            eventually("three pods run", || running(cluster) == 3);
        }
        if line.starts_with("rutter replay") {
            assert!(out.contains("state hash"), "{out}");
        }
        if line.contains("kubectl expose")
            && cluster.user == User::Own
            && require_for("the request to the Service", &[Need::Containers])
        {
            let ip =
                cluster.kubectl(&["get", "service", "hello", "-o", "jsonpath={.spec.clusterIP}"]);
            let page = eventually("the Service answers", || get(&ip));
            assert!(page.contains("hello-"), "the page names its pod: {page}");
            let kubectl = any_kubectl();
            eventually("a pod finds the Service by its name", || {
                let ask = ["exec", "deployment/hello", "--", "rutter", "hello", "hello"];
                text(&cluster.try_kubectl(&kubectl, &ask).stdout).contains("hello-")
            });
        }
    }
}

#[test]
fn the_tour_of_the_readme() {
    let mut cluster = Cluster::start(PORT, &[]);
    take_the_tour(&cluster);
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
            "--at",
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

/// The tour also works with fewer rights. Pods are then plain processes, and `rutter up` says why.
fn take_the_tour_with_processes(user: User, port: u16, cause: &str) {
    let mut cluster = Cluster::start_as(user, port);
    let printed = cluster.printed();
    assert!(printed.contains(&format!("{PLAIN_PROCESSES} ({cause}")), "{printed}");
    take_the_tour(&cluster);
    cluster.stop();
}

#[test]
fn the_tour_without_root() {
    if require_for("changing the user", &[Need::Root]) {
        take_the_tour_with_processes(User::Nobody, PORT + 400, "this agent does not run as root");
    }
}

#[test]
fn the_tour_as_the_root_of_a_container() {
    if require(&[Need::Root, Need::Program("setpriv")]) {
        take_the_tour_with_processes(User::ContainerRoot, PORT + 410, "root may not mount here");
    }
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

/// The page at port 80 of this address.
fn get(ip: &str) -> Option<String> {
    let output = Command::new("timeout").arg("2").arg(rutter()).args(["hello", ip]).output();
    let output = output.expect("rutter runs");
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
    kill(Pid::from_raw(pid), Signal::SIGKILL).expect("the agent can be killed");
    eventually("kubectl can write again", || {
        let output =
            cluster.try_kubectl(&any_kubectl(), &["create", "configmap", "after-the-kill"]);
        output.status.success() || text(&output.stderr).contains("already exists")
    });
    eventually("the member comes back", || {
        cluster.members().iter().any(|(other, new, _)| *other == name && *new != pid && *new != 0)
    });
}

#[test]
fn an_image_from_a_private_registry() {
    if !require(&[Need::Containers, Need::Busybox, Need::Program("docker-registry")]) {
        return;
    }
    let port = PORT + 40;
    let trusted = format!("--registry=127.0.0.1:{port}=http://127.0.0.1:{port}");
    let cluster = Cluster::start(PORT + 200, &["--members", "1", &trusted]);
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
    let mut serve = Command::new("docker-registry");
    serve.arg("serve").arg(&config).stdout(Stdio::null()).stderr(Stdio::null());
    let _registry = Process::spawn(&mut serve);
    eventually("the registry answers", || std::net::TcpStream::connect(("127.0.0.1", port)));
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
    let page = eventually("the Service answers", || get(&ip));
    assert!(page.contains("from a registry"), "{page}");
    cluster.kubectl(&["delete", "service,deployment", "web"]);
}

#[test]
fn a_container_that_cannot_start_fails_its_pod_and_is_not_reported_as_started() {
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
    assert!(!reasons.contains("Started"), "{reasons}");
}
