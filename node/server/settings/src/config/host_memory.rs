//! Finds out how much memory a node can use without harming its neighbours (Linux, Documentation/admin-guide/cgroup-v2.rst
//! and cgroup-v1/memory.rst).

use std::path::Path;

/// Returns the text of a file, or nothing.
type Read<'a> = &'a dyn Fn(&Path) -> String;

/// Returns the bytes that the host and all cgroups of this process can spare, in whole MiB. `None` if none of them tells.
pub(super) fn spare_bytes() -> Option<u64> {
    spare(&|path| std::fs::read_to_string(path).unwrap_or_default())
}

fn spare(read: Read<'_>) -> Option<u64> {
    let [host, groups, mounts] =
        ["/proc/meminfo", "/proc/self/cgroup", "/proc/self/mountinfo"].map(|path| read(Path::new(path)));
    let share = number(&host, "MemTotal:").map(|kibibytes| share_of_host(kibibytes << 10));
    let available = number(&host, "MemAvailable:").map(|kibibytes| (kibibytes << 10) / 4 * 3);
    let of_groups = mounts.lines().filter_map(|mount| spare_in_hierarchy(read, mount, &groups));
    of_groups.chain(share).chain(available).min().map(|bytes| bytes >> 20 << 20)
}

/// Returns a quarter, or up to half of a small host.
fn share_of_host(bytes: u64) -> u64 {
    (bytes / 4).max((bytes / 2).min(SMALL_SHARE_BYTES))
}

/// Returns the least unused memory of this process's cgroup and its parents. `mount` is a line of `mountinfo`.
fn spare_in_hierarchy(read: Read<'_>, mount: &str, groups: &str) -> Option<u64> {
    let (place, system) = mount.split_once(" - ")?;
    let (controller, limits, used) = match system.split(' ').next()? {
        "cgroup2" => ("", &["memory.max", "memory.high"][..], "anon"),
        "cgroup" => ("memory", &["memory.limit_in_bytes"][..], "total_rss"),
        _ => return None,
    };
    let mut groups = groups.lines().filter_map(|line| line.split_once(':')?.1.split_once(':'));
    let (_, own) = groups.find(|(controllers, _)| controllers.split(',').any(|name| name == controller))?;
    // A container mounts only its own part of the hierarchy.
    let (root, directory) = (place.split(' ').nth(3)?, Path::new(place.split(' ').nth(4)?));
    let unused = |group: &Path| {
        let read = |name: &str| read(&directory.join(group).join(name));
        let (statistics, limits) =
            (read("memory.stat"), limits.iter().filter_map(|name| read(name).trim().parse().ok()));
        // Version 1 also tells the limit of parents that are not mounted.
        let limit: u64 = limits.chain(number(&statistics, "hierarchical_memory_limit")).min()?;
        Some(limit.saturating_sub(number(&statistics, used).unwrap_or(0)))
    };
    Path::new(own).strip_prefix(root).ok()?.ancestors().filter_map(unused).min()
}

/// Returns the number after the word with which a line begins.
fn number(text: &str, name: &str) -> Option<u64> {
    let mut lines = text.lines().map(str::split_whitespace);
    lines.find_map(|mut words| words.next().filter(|word| *word == name).and(words.next())?.parse().ok())
}

/// Up to this size, a node takes half of its host.
const SMALL_SHARE_BYTES: u64 = 1 << 30;

#[cfg(test)]
mod tests {
    use super::*;

    fn check(files: &[(&str, &str)], mebibytes: u64) {
        let mounts =
            "1 0 0:1 / /two rw - cgroup2 cgroup2 rw\n2 0 0:2 /docker /one rw shared:1 - cgroup cgroup rw,memory";
        let usual = [
            ("/proc/meminfo", "MemTotal:  16777216 kB"),
            ("/proc/self/cgroup", "5:cpu:/other\n4:memory:/docker/node\n0::/pod/node"),
            ("/proc/self/mountinfo", mounts),
            ("/two/pod/node/memory.max", "max\n"),
        ];
        let find = |path: &Path| files.iter().chain(&usual).find(|(name, _)| path == Path::new(name));
        assert_eq!(
            spare(&|path| find(path).map_or("", |(_, text)| text).to_owned()),
            Some(mebibytes << 20),
            "{files:?}"
        );
    }

    #[test]
    fn the_tightest_limit_applies_without_what_others_use() {
        check(&[], 4096);
        check(&[("/proc/meminfo", "MemTotal: 1048576 kB")], 512);
        check(&[("/proc/meminfo", "MemTotal: 16777216 kB\nMemAvailable: 1048576 kB")], 768);
        check(&[("/two/pod/node/memory.high", "1073741824\n")], 1024);
        check(&[("/two/pod/memory.max", "1073741824\n"), ("/two/pod/memory.stat", "anon_thp 1\nanon 268435456")], 768);
        check(&[("/proc/self/cgroup", "0::/"), ("/two/memory.max", "1073741824\n")], 1024);
        check(&[("/one/node/memory.limit_in_bytes", "536870912\n")], 512);
        check(&[("/one/memory.stat", "hierarchical_memory_limit 1073741824\ntotal_rss 268435456")], 768);
        assert_eq!(spare(&|_| String::new()), None);
    }
}
