//! Tables of settings, and of the requests that follow from them.
use super::file::RegistriesFile;
use super::*;

const FILE: &str = r#"
mirrors:
  docker.io:
    endpoint: [mirror.corp, "http://10.0.0.7:5000/v2/hub/"]
    rewrite:
      "^team/(.*)": "ours/$1"
      "(.*)": "others/$1"
  ghcr.io:
  "*":
    endpoint: ["localhost:5000/cache/v2"]
configs:
  mirror.corp:
    auth: {username: node, password: 0123}
  docker.io:
    auth: {auth: aHViOmE6Yg==, username: ""}
  localhost:444:
    tls: {insecure_skip_verify: true}
"#;

/// Reads a file in which every line has an effect.
fn parse(text: &str) -> Registries {
    let file = RegistriesFile::parse(text).expect(text);
    assert_eq!(file.warnings, [""; 0], "{text}");
    file.registries
}

/// The URL of each attempt, with its credentials.
fn attempts(registries: &Registries, image: &str, of_pod: Option<&Credentials>) -> Vec<String> {
    let sources = registries.sources(&Reference::parse(image).expect("a name"), of_pod);
    let describe = |source: &PullSource| match &source.credentials {
        Some(login) => format!("{} {}:{}", source.url("x"), login.user, login.password),
        None => source.url("x"),
    };
    sources.iter().map(describe).collect()
}

#[test]
fn the_mirrors_of_flags_come_before_the_registry_itself() {
    let flags = ["docker.io=https://mirror.corp/hub/", "reg.corp=http://reg.corp"];
    let flags = flags.map(|text| text.parse().expect("an endpoint"));
    let registries = Registries::default().with_endpoints(flags.to_vec());
    assert_eq!(
        attempts(&registries, "a/b", None),
        ["https://mirror.corp/v2/hub/a/b/x?ns=docker.io", "https://registry-1.docker.io/v2/a/b/x"]
    );
    for (registry, scheme) in [
        ("reg.corp", "http"),
        ("127.0.0.2:5000", "http"),
        ("localhost:5000", "http"),
        ("127.example.com", "https"),
    ] {
        let found = attempts(&registries, &format!("{registry}/a"), None);
        assert_eq!(found, [format!("{scheme}://{registry}/v2/a/x")]);
    }
}

#[test]
fn each_server_gets_its_own_credentials_and_only_mirrors_get_rewrites() {
    let registries = parse(FILE);
    assert_eq!(
        attempts(&registries, "team/a", None),
        [
            "https://mirror.corp/v2/ours/a/x?ns=docker.io node:0123",
            "http://10.0.0.7:5000/v2/hub/ours/a/x?ns=docker.io",
            "https://registry-1.docker.io/v2/team/a/x hub:a:b",
        ]
    );

    let of_pod = Credentials { user: "pod".into(), password: "p".into() };
    let found = attempts(&registries, "team/a", Some(&of_pod));
    let logins: Vec<_> = found.iter().filter_map(|line| line.split(' ').nth(1)).collect();
    assert_eq!(logins, ["node:0123", "pod:p", "hub:a:b"]);
    assert!(!format!("{registries:?}").contains("0123"));
}

#[test]
fn a_mirror_gets_a_pods_credentials_only_if_its_entry_asks() {
    let of_pod = Credentials { user: "pod".into(), password: "p".into() };
    let flag = "a.test=https://flag".parse().expect("an endpoint");
    for (entry, login) in [("", ""), ("forward_pull_secrets: true", " pod:p")] {
        let text = format!("mirrors: {{'*': {{endpoint: [m], {entry}}}}}");
        let registries = parse(&text);
        let registries = registries.with_endpoints(vec![RegistryEndpoint::clone(&flag)]);
        assert_eq!(
            attempts(&registries, "a.test/b", Some(&of_pod)),
            [
                "https://flag/v2/b/x?ns=a.test",
                &format!("https://m/v2/b/x?ns=a.test{login}"),
                "https://a.test/v2/b/x pod:p"
            ]
        );
    }
}

#[test]
fn the_wildcard_covers_only_registries_without_an_entry() {
    let registries = parse(FILE).without_default_endpoints();
    for (image, only) in [
        ("quay.io/a", "http://localhost:5000/cache/v2/a/x?ns=quay.io"),
        ("ghcr.io/a", "https://ghcr.io/v2/a/x"),
        ("localhost:444/a", "https://localhost:444/v2/a/x"),
    ] {
        assert_eq!(attempts(&registries, image, None), [only]);
    }
}

#[test]
fn another_name_of_docker_hub_does_not_bypass_its_mirror() {
    let registries = parse("mirrors: {docker.io: {endpoint: [m]}}");
    let found = attempts(&registries.without_default_endpoints(), "index.docker.io/a/b", None);
    assert_eq!(found, ["https://m/v2/a/b/x?ns=docker.io"]);
}

#[test]
fn a_wildcard_does_not_make_a_local_address_trusted() {
    let text = "configs: {'*': {tls: {insecure_skip_verify: true}}}";
    let image = Reference::parse("169.254.169.254/a").expect("a name");
    let sources = parse(text).sources(&image, None);
    assert!(sources[0].tls.is_some() && !sources[0].endpoint.is_configured);
}

#[test]
fn a_repeated_section_is_merged_and_a_repeated_host_is_replaced() {
    let text = "mirrors:\n  a.test: {endpoint: [one]}\n  b.test: {endpoint: [old]}\n\
        configs: {one: {auth: {username: yes}, auth: {password: 1e3}}}\n\
        mirrors:\n  b.test: {endpoint: [new]}\n";
    let file = RegistriesFile::parse(text).expect("parses");
    let first = |image| attempts(&file.registries, image, None).remove(0);
    assert_eq!(first("a.test/i"), "https://one/v2/i/x?ns=a.test yes:1e3");
    assert_eq!(first("b.test/i"), "https://new/v2/i/x?ns=b.test");
    let replaced = "line 3: this entry has no effect, because line 6 has the same key; keep one";
    assert_eq!(file.warnings, [replaced]);
}

#[test]
fn a_mistake_is_an_error_with_its_line_but_no_password() {
    assert!(parse("# nothing yet\n").is_default());
    assert!(parse("# nothing yet\n---\nmirrors:\nconfigs:\n---\n").is_default());
    for (text, expected) in [
        ("configs:\n  a:\n    auth: SECRET", "line 3: `auth` must be a map"),
        ("configs: {a: {auth: {password: *SECRET}}}", "line 1: "),
        ("configs: {a: {auth: {password: [SECRET]}}}", "line 1: `password` must be a text"),
        ("configs: {a: {tls: {insecure_skip_verify: SECRET}}}", "must be true or false"),
        ("mirrors:\n  a:\n    endpoint: https://a:SECRET@b", "line 3: `endpoint` must be a list"),
        ("configs: {a: {auth: {password:SECRET}}}", "unknown key"),
        ("configs: {a: {auth: {password: SECRET}}}", "both username and password"),
        ("configs: {a: {auth: {auth: SECRET}}}", "Base64"),
        ("configs: {a: {auth: {identity_token: SECRET}}}", "not supported"),
        ("configs: {'*': {auth: {username: a, password: SECRET}}}", "name each registry"),
        ("configs: {'a:SECRET@b': {}}", "each key of `configs`"),
        ("configs: {'https://a:SECRET@b': {}}", "a host with an optional port"),
        ("configs: {a: {tls: {ca_file: /none}}}", "ca_file must be the path of a file"),
        ("configs: {a: {tls: {ca_file: /dev/null}}}", "no certificate authority"),
        ("configs: {a: {tls: {key_file: /dev/null}}}", "both cert_file and key_file"),
        ("configs: {a: {tls: {key_file: '-----BEGIN SECRET'}}}", "path of a file"),
        ("configs: {a: {tls: {cert_file: '-----BEGIN SECRET'}}}", "cert_file must be the path"),
        ("configs: {a: {tls: {ca_file: '-----BEGIN SECRET'}}}", "ca_file must be the path"),
        ("mirrors: {a: {endpoint: ['https://a:SECRET@b']}}", "belong below `configs`"),
        ("mirrors: {a: {endpoint: ['https://a:SECRET/c@b']}}", "belong below `configs`"),
        ("mirrors: {a: {endpoint: ['https://b:SECRET']}}", "must look like"),
        ("mirrors: {a: {endpoints: [b]}}", "use one of: endpoint,"),
        ("mirrors: {a: {endpoint: [b, 'http://c'], forward_pull_secrets: true}}", "without TLS"),
        ("mirrors: {a: {rewrite: {b: c}}}", "so add one"),
        ("mirrors: {a: {endpoint: [b], rewrite: {'(SECRET': c}}}", "a regular expression"),
        ("auths: {a: {password: SECRET}}", "use one of: mirrors, configs"),
        ("SECRET", "line 1: the file must be a map"),
    ] {
        let error = RegistriesFile::parse(text).expect_err(text).to_string();
        assert!(error.starts_with("line "), "{text}: {error}");
        assert!(error.contains(expected) && !error.contains("SECRET"), "{text}: {error}");
    }
}

#[test]
fn each_entry_without_effect_has_one_warning() {
    for (text, expected) in [
        ("configs:\n  https://a.test/: {}", "line 2: this entry of `configs` has no effect"),
        ("mirrors: {'http://a.test:5000': {}}", "write a.test:5000 without"),
        ("configs:\n  registry-1.docker.io:\n  docker.io:", "line 3: this entry has no effect"),
        ("mirrors:\n  a:\n    endpoint: [b]\n    endpoint: [c]", "line 3: this entry has no"),
        ("---\nmirrors: {}\n---\nconfigs: {a: {}}\n", "line 3: a further document"),
    ] {
        let warnings = RegistriesFile::parse(text).expect(text).warnings;
        let [warning] = warnings.as_slice() else { panic!("{text}: {warnings:?}") };
        assert!(warning.contains(expected), "{text}: {warning}");
    }
}
