//! The programs that write logs on a host.

use serde_json::json;

use super::host::{Host, Process};
use crate::installed;

/// A program, and the streams in which its lines arrive.
pub(crate) struct Writer<'a> {
    pub(crate) name: String,
    pub(crate) selector: String,
    pub(crate) write: Write<'a>,
}

type Write<'a> = Box<dyn FnMut(&[String]) + 'a>;

impl<'a> Writer<'a> {
    fn new(name: &str, selector: &str, write: impl FnMut(&[String]) + 'a) -> Self {
        Self { name: name.to_owned(), selector: selector.to_owned(), write: Box::new(write) }
    }
}

/// Starts systemd-journald, after an earlier boot with one entry.
pub(crate) fn journal(host: &Host) -> Writer<'_> {
    host.append("etc/machine-id", "0123456789abcdef0123456789abcdef\n");
    let settings = "[Journal]\nRateLimitBurst=0\nReadKMsg=no\nAudit=\nRuntimeMaxUse=1G\nRuntimeKeepFree=1M\nRuntimeMaxFileSize=1M\n";
    host.append("etc/systemd/journald.conf", settings);
    host.append("boot", "11111111-2222-4333-8444-555555555555\n");
    let enter = |journald: &Process| format!("nsenter --mount --target {}", journald.0.id());
    let earlier = journald(host, "mount --bind boot /proc/sys/kernel/random/boot_id;");
    host.run(&format!("echo failed | {} systemd-cat -t earlier -p err", enter(&earlier)));
    host.run("timeout 60 sh -c 'until journalctl -q --root=. -t earlier | grep -q failed; do sleep 0.1; done'");
    drop(earlier);
    let journald = journald(host, "");
    let input = host.spawn(&format!("{} systemd-cat -t shop", enter(&journald)));
    let mut processes = [input, journald];
    Writer::new("journal: systemd-journald", r#"{job="systemd-journal", app="shop"}"#, move |lines| {
        processes[0].write(lines)
    })
}

/// Starts systemd-journald in namespaces of its own, after running `mounts` there.
pub(super) fn journald(host: &Host, mounts: &str) -> Process {
    host.run("mkdir -p run/log var/log; rm -rf run/systemd");
    let mounts = format!("{mounts} for path in run var/log etc; do mount -n --bind $path /$path; done");
    let journald = host.spawn(&format!("unshare --mount --net sh -ec '{mounts}; exec /lib/systemd/systemd-journald'"));
    // This socket is created after the one for `systemd-cat`.
    host.wait_for("run/systemd/journal/socket");
    journald
}

/// Writes a file that logrotate rotates with `method` between two writes, and compresses later.
pub(crate) fn rotated<'a>(host: &'a Host, method: &'a str) -> Writer<'a> {
    let (log, mut writes) = (format!("srv/{method}.log"), 0);
    let settings = format!("{} {{\n{method}\nrotate 100\ncompress\ndelaycompress\nsu root root\n}}\n", host.path(&log));
    host.append(method, &settings);
    let selector = format!("{{filename={:?}}}", host.path(&log));
    Writer::new(&format!("file: logrotate with {method} and gzip"), &selector, move |lines| {
        host.append(&log, &(lines.join("\n") + "\n"));
        writes += 1;
        if writes % 13 == 0 {
            host.run(&format!("chmod 600 {method}; logrotate --force --state {method}.state {method}"));
        }
    })
}

/// Starts syslog-ng, whose timestamps have whole seconds.
pub(crate) fn syslog(host: &Host) -> Writer<'_> {
    let log = host.path("srv/syslog.log");
    let route = format!("source {{ stdin(flags(no-parse)); }}; destination {{ file({log:?} create-dirs(yes)); }};");
    host.append("syslog.conf", &format!("@version: current\nlog {{ {route} flags(flow-control); }};\n"));
    let flags = "-F --no-caps -f $PWD/syslog.conf -R $PWD/persist -p $PWD/pid -c $PWD/control";
    let mut daemon = host.spawn(&format!("{:?} {flags}", installed::syslog_ng()));
    Writer::new("syslog file: syslog-ng", &format!("{{filename={log:?}}}"), move |lines| daemon.write(lines))
}

/// Starts conmon, which writes the logs of CRI-O. Its container is a plain `cat`.
pub(crate) fn conmon(host: &Host) -> Writer<'_> {
    let (pod, fifo) = (host.path("var/log/pods/shop_web-1_4711/web"), host.path("fifo"));
    host.append("runtime", &format!("#!/bin/sh\ncat {fifo} &\nprintf $! > {fifo}.pid\n"));
    host.run(&format!("chmod +x runtime; mkfifo fifo; mkdir -p {pod}"));
    let places = format!("-r $PWD/runtime -b $PWD -p {fifo}.pid --socket-dir-path $PWD -l k8s-file:{pod}/0.log");
    let conmon = host.spawn(&format!("conmon --sync -c 0123456789abc -u 0123456789abc -n web {places}"));
    let mut processes = [host.spawn("cat > fifo"), conmon];
    let selector = r#"{namespace="shop", pod="web-1", container="web", stream="stdout"}"#;
    Writer::new("CRI: conmon", selector, move |lines| processes[0].write(lines))
}

/// Writes the files of a container as Docker does.
pub(crate) fn imitated_docker(host: &Host) -> Writer<'_> {
    let config =
        json!({ "Name": "/cart", "Config": { "Image": "cat", "Labels": { "com.docker.compose.service": "shop" } } });
    host.append("var/lib/docker/containers/1/config.v2.json", &config.to_string());
    Writer::new("Docker: imitated", DOCKER, move |lines| {
        for line in lines {
            for part in format!("{line}\n").as_bytes().chunks(16 << 10).map(String::from_utf8_lossy) {
                let entry = json!({ "log": part, "stream": "stdout", "time": jiff::Timestamp::now().to_string() });
                host.append("var/lib/docker/containers/1/1-json.log", &format!("{entry}\n"));
            }
        }
    })
}

/// Starts a Docker engine in namespaces of its own, and a container whose log it rotates and compresses.
pub(crate) fn docker(host: &Host) -> Writer<'_> {
    let places = "--data-root $PWD/var/lib/docker -H unix://$PWD/docker.sock";
    let engine = format!("mount -t tmpfs run /run; exec dockerd {places} -s vfs -b none --iptables=false -l error");
    let engine = host.spawn(&format!("unshare --net --pid --mount-proc --kill-child sh -ec '{engine}'"));
    host.wait_for("docker.sock");
    let docker = "docker -H unix://$PWD/docker.sock";
    host.run(&format!("tar -ch /bin/busybox $(ldd /bin/busybox | grep -o '/[^ ]*') | {docker} import - cat"));
    let log = "--log-opt max-size=100k --log-opt max-file=100 --log-opt compress=true";
    let names = "--name cart -l com.docker.compose.service=shop";
    let input = host.spawn(&format!("{docker} run -i --network none {names} {log} cat /bin/busybox cat > /dev/null"));
    let mut processes = [input, engine];
    Writer::new("Docker: dockerd with rotation and gzip", DOCKER, move |lines| processes[0].write(lines))
}

const DOCKER: &str = r#"{job="docker", container="cart", image="cat", app="shop", stream="stdout"}"#;
