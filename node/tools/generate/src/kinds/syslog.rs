//! `/var/log/syslog` of a Linux host: the format of RFC 3164 without priorities, as rsyslog writes it to files.

use std::fmt::Write;

use super::super::clock::Time;
use super::super::random::Random;
use super::super::stream::{Stream, host_name};
use super::super::template::{self, Program};

pub(crate) fn write(out: &mut String, time: Time<'_>, random: &mut Random, host: u16) -> Stream {
    let program = random.pick(PROGRAMS);
    let (severity, message) = program.draw(random);
    write!(out, "{} {} {}", time.text, host_name(host), program.name).expect("writing to a string succeeds");
    if program.name != KERNEL {
        write!(out, "[{}]", 400 + random.rank(60_000)).expect("writing to a string succeeds");
    }
    out.push_str(": ");
    template::write(out, message, random);
    let level = match severity {
        'E' => "error",
        'W' => "warn",
        _ => "info",
    };
    Stream { service: program.name, level: Some(level), namespace: None, host, pod: None }
}

/// The only program without a process id.
const KERNEL: &str = "kernel";
const PROGRAMS: &[Program] = &[
    Program {
        name: "systemd",
        routine: &[
            ('I', "session-#.scope: Deactivated successfully."),
            ('I', "Started session-#.scope - Session # of User %."),
            ('I', "Starting apt-daily.service - Daily apt download activities..."),
        ],
        problems: &[
            ('W', "backup.service: Main process exited, code=exited, status=1/FAILURE"),
            ('E', "Failed to start backup.service - Nightly backup."),
        ],
    },
    Program {
        name: "sshd",
        routine: &[
            ('I', "Connection closed by authenticating user root @ port # [preauth]"),
            ('I', "Failed password for invalid user % from @ port # ssh2"),
            (
                'I',
                "Accepted publickey for % from @ port # ssh2: ED25519 SHA256:zb4TnLr0QcVwXW0Ay8yA5nQxVYH8JpYlGdTk0oUe1Rw",
            ),
            ('I', "pam_unix(sshd:session): session opened for user %(uid=1000) by %(uid=0)"),
        ],
        problems: &[('E', "error: kex_exchange_identification: Connection closed by remote host")],
    },
    Program {
        name: "CRON",
        routine: &[
            ('I', "(root) CMD (cd / ; run-parts --report /etc/cron.hourly)"),
            ('I', "pam_unix(cron:session): session closed for user %"),
        ],
        problems: &[('E', "pam_unix(cron:account): account % has expired")],
    },
    Program {
        name: KERNEL,
        routine: &[
            ('I', "[UFW BLOCK] IN=eth0 OUT= SRC=@ DST=@ LEN=60 TTL=52 ID=# DF PROTO=TCP SPT=# DPT=# WINDOW=# SYN"),
            ('I', "eth0: renamed from veth#"),
        ],
        problems: &[
            ('W', "TCP: request_sock_TCP: Possible SYN flooding on port #. Sending cookies."),
            ('E', "Out of memory: Killed process # (java) total-vm:#kB, anon-rss:#kB, file-rss:0kB"),
            ('E', "blk_update_request: I/O error, dev sda, sector #"),
        ],
    },
    Program {
        name: "postfix/smtpd",
        routine: &[('I', "connect from unknown[@]"), ('I', "disconnect from unknown[@] ehlo=1 auth=0/1 commands=1/2")],
        problems: &[('W', "warning: unknown[@]: SASL LOGIN authentication failed: authentication failure")],
    },
];
