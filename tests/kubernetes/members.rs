//! Members that come and go with their pods and hosts.
