//! The certificate authority of all simulated clusters. It is fixed, because its certificate is
//! written to the log, which must be equal in every run of a seed. Ed25519 signatures need no
//! random numbers. The key protects nothing real.

pub(crate) const CERTIFICATE: &str = "\
-----BEGIN CERTIFICATE-----\n\
MIIBUzCCAQWgAwIBAgIULCR5BW2qK5ZRqKPWhfuG4S+/6OswBQYDK2VwMCUxEjAQ\n\
BgNVBAoMCXNpbXVsYXRlZDEPMA0GA1UEAwwGcnV0dGVyMCAXDTI2MTEyNzEwMzgx\n\
OVoYDzIxMjYxMTAzMTAzODE5WjAlMRIwEAYDVQQKDAlzaW11bGF0ZWQxDzANBgNV\n\
BAMMBnJ1dHRlcjAqMAUGAytlcAMhAKms1RDasu1m0HEtZLMaSy91TVCnY1OXICrz\n\
S2NynUgoo0UwQzASBgNVHRMBAf8ECDAGAQH/AgEAMA4GA1UdDwEB/wQEAwIBhjAd\n\
BgNVHQ4EFgQUgkAvtmr8IP2QmYB1OrgpxJluOyEwBQYDK2VwA0EAzRdcNJjcBVyt\n\
IFC30UYfBjVtm1x/d8fJYaT43ljSRSxVaCCNPLq/0Wf4DHLZj5nH/ytN8wziHDdO\n\
LA0XR4LuDw==\n\
-----END CERTIFICATE-----\n\
";

pub(crate) const KEY: &str = "\
-----BEGIN PRIVATE KEY-----\n\
MC4CAQAwBQYDK2VwBCIEIC4+737fpPX5CEm/X4lrHIVq6ugT9/iTouaWdQhS1T+B\n\
-----END PRIVATE KEY-----\n\
";
