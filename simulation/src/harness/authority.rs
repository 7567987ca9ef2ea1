//! The first CA of all simulated clusters. It is fixed, because its certificate is
//! written to the log, which must be equal in every run of a seed. Ed25519 signatures need no
//! random numbers. The key protects nothing real.

pub(crate) const CERTIFICATE: &str = "\
-----BEGIN CERTIFICATE-----\n\
MIIBUzCCAQWgAwIBAgIUSj9p1WHSYDYwNP/9d5Fvzfx2B8AwBQYDK2VwMCUxEjAQ\n\
BgNVBAoMCXNpbXVsYXRlZDEPMA0GA1UEAwwGcnV0dGVyMCAXDTcwMDEwMTAwMDAw\n\
MFoYDzIyNDMxMDE3MDAwMDAwWjAlMRIwEAYDVQQKDAlzaW11bGF0ZWQxDzANBgNV\n\
BAMMBnJ1dHRlcjAqMAUGAytlcAMhAKms1RDasu1m0HEtZLMaSy91TVCnY1OXICrz\n\
S2NynUgoo0UwQzASBgNVHRMBAf8ECDAGAQH/AgEBMA4GA1UdDwEB/wQEAwIBhjAd\n\
BgNVHQ4EFgQUgkAvtmr8IP2QmYB1OrgpxJluOyEwBQYDK2VwA0EAvGCapkBeVH9l\n\
VUhPcIAhwVcnVQC5Q5LttxRfaA440mD4JuJQvezeC3g6BFSW76nl1hjO7tNrnvsT\n\
R+JxRcLGDA==\n\
-----END CERTIFICATE-----\n\
";

pub(crate) const KEY: &str = "\
-----BEGIN PRIVATE KEY-----\n\
MC4CAQAwBQYDK2VwBCIEIC4+737fpPX5CEm/X4lrHIVq6ugT9/iTouaWdQhS1T+B\n\
-----END PRIVATE KEY-----\n\
";
