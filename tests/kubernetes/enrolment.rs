//! Forwarders that enrol with the token of their pod.
