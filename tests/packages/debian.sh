#!/usr/bin/env bash
# Installs, upgrades, joins and removes the package on two fresh Debian hosts that run systemd.
source "$(dirname "$0")/common.sh"

declare -A machines
cgroups=()

# on HOST COMMAND: runs a shell command on a host, as root.
on() {
    nsenter --all --target "$(pgrep --parent "${machines[$1]}" --exact systemd)" \
        env -i PATH=/usr/local/bin:/usr/sbin:/usr/bin DEBIAN_FRONTEND=noninteractive bash -ec "$2" </dev/null
}

# finds HOST TEXT: succeeds if a complete answer of the host has a line with the text.
finds() { prints "$2" on "$1" "logmesh query --strict '{job=~\".+\"} |= \"$2\"'"; }

# boot HOST ADDRESS
boot() {
    local network=logmesh-$$-$1 flags=() own=() hierarchy
    ip -n "$network" address add "$2/24" dev eth0
    ip -n "$network" link set lo up
    ip -n "$network" link set eth0 up
    ip -n "$network" route add default dev eth0
    cp -a "$cache/debian" "$work/$1"
    cp "$work"/*.deb "$work/$1"
    echo "$1" >"$work/$1/etc/hostname"
    : >"$work/$1/etc/machine-id"
    # Without systemd on this machine, both hosts would share one control group and stop each other's services.
    if [[ ! -d /run/systemd/system ]]; then
        flags=(--keep-unit)
        for hierarchy in /sys/fs/cgroup{,/systemd,/unified}; do
            if [[ -e $hierarchy/cgroup.procs ]]; then own+=("$hierarchy/$network"); fi
        done
        cgroups+=("${own[@]}")
    fi
    (
        for cgroup in "${own[@]}"; do mkdir "$cgroup" && echo "$BASHPID" >"$cgroup/cgroup.procs"; done
        exec systemd-nspawn --boot --directory "$work/$1" --machine "$network" --register=no --link-journal=no \
            --network-namespace-path "/run/netns/$network" "${flags[@]}"
    ) </dev/null &>"$work/$1.log" &
    machines[$1]=$!
    eventually on "$1" 'systemctl is-active multi-user.target'
}

clean_up() {
    for host in "${!machines[@]}"; do
        [[ -n ${passed:-} ]] || on "$host" 'journalctl --lines 20 --unit logmesh' || tail "$work/$host.log"
        kill "${machines[$host]}"
    done
    wait
    for host in a b; do ip netns delete "logmesh-$$-$host"; done
    for cgroup in "${cgroups[@]}"; do find "$cgroup" -depth -type d -delete; done
}

step "Build the package, and one with the previous release"
mv "$(pack deb | tail -1)" "$work/logmesh.deb"
# That release gets today's scripts, and a configuration that it understands.
dpkg-deb --raw-extract "$work/logmesh.deb" "$work/previous"
install "$(bash tests/make/previous.sh e9e14750)" "$work/previous/usr/bin/logmesh"
printf '[node]\ndata = "/var/lib/logmesh"\n' >"$work/previous/usr/share/logmesh/logmesh.toml"
sed -i 's/^Version: .*/&~previous/' "$work/previous/DEBIAN/control"
dpkg-deb -Znone --build "$work/previous" "$work/previous.deb"

step "Boot two hosts"
if [[ ! -d $cache/debian ]]; then
    debootstrap --variant=minbase --include=systemd-sysv,dbus bookworm "$work/debian" | tail -1
    mv "$work/debian" "$cache/debian"
fi
for host in a b; do ip netns add "logmesh-$$-$host"; done
ip -n "logmesh-$$-a" link add eth0 type veth peer name eth0 netns "logmesh-$$-b"
boot a 10.0.0.1
boot b 10.0.0.2

step "Install, and find a line of the journal within a minute"
# Before the service starts: useradd replaces /etc/shadow, which ends its InaccessiblePaths until the next restart.
on a 'useradd anna; useradd --groups adm ben'
on a 'logger journal-of-a; umask 077; echo file-of-root >/var/log/private.log'
SECONDS=0
on a 'apt-get install --yes --quiet ./logmesh.deb'
eventually prints journal-of-a on a "logmesh query '{job=\"systemd-journal\"} |= \"journal-of-a\"'"
echo "From apt-get to the first line: $SECONDS s"
((SECONDS < 60))
eventually finds a file-of-root

step "Ordinary users can push, and only those who may read the journal can read"
on a 'echo from-anna | runuser -u anna logmesh push'
prints 'The Unix user anna lacks it' on a '! runuser -u anna logmesh query journal-of-a 2>&1'
for line in journal-of-a file-of-root from-anna; do prints $line on a "runuser -u ben logmesh query $line"; done
for user in anna ben; do fails on a "runuser -u $user -- logmesh token create --right read"; done

step "It goes on following the journal, and serves its manual"
on a 'logger later-in-the-journal'
eventually prints later-in-the-journal on a "logmesh query '{job=\"systemd-journal\"}'"
prints guides/backup on a 'exec 3<>/dev/tcp/127.0.0.1/3100; printf "GET /manual/?q=backup HTTP/1.0\r\n\r\n" >&3; cat <&3'
on a 'test -s /usr/share/doc/logmesh/deploy/manual/guides/backup.md'

step "The service is confined"
on a 'systemd-analyze verify --man=no logmesh.service'
on a 'systemd-analyze security --threshold=20 logmesh.service' | tail -1
pid=$(on a 'systemctl show --value --property MainPID logmesh')
prints '^logmesh$' on a "stat --format %U /proc/$pid"
prints '^CapEff:.0*4$' on a "cat /proc/$pid/status"
fails on a "touch /proc/$pid/root/etc/logmesh/new"
fails on a "grep root /proc/$pid/root/etc/shadow"

step "An upgrade keeps logs and settings, and restarts the node"
on b 'apt-get install --yes -qq ./previous.deb' >/dev/null
eventually on b 'echo before-upgrade | logmesh push'
prints previous on b 'logmesh status'
on b 'echo "zone = \"edited\"" >>/etc/logmesh/logmesh.toml; apt-get install --yes -qq ./logmesh.deb'
eventually finds b before-upgrade
prints edited on b 'logmesh status'
fails prints previous on b 'logmesh status'

step "Two commands connect the hosts"
prints 'use sudo' on a '! runuser -u nobody logmesh invite 2>&1'
on a 'logmesh invite' &>"$work/invite" &
inviting=$!
eventually grep 'logmesh join' "$work/invite"
SECONDS=0
on b "$(grep -o 'logmesh join.*' "$work/invite")"
wait "$inviting"
echo "Joining took $SECONDS s. The inviting host printed:"
cat "$work/invite"
eventually finds b journal-of-a
eventually finds a before-upgrade
for host in a b; do
    prints '^logmesh 600$' on $host 'stat --format "%U %a" /etc/logmesh/secret'
    prints '^root logmesh 640$' on $host 'stat --format "%U %G %a" /etc/logmesh/logmesh.toml'
done
on b ': </dev/tcp/10.0.0.1/7946'
for port in 3100 7947; do fails on b ": </dev/tcp/10.0.0.1/$port"; done
on a 'logmesh set mesh.copies 2'
eventually on b 'logmesh status --check'

step "A host with TLS and tokens can invite"
on a 'logmesh keygen --tls --out /etc/logmesh; sed -Ei "s/^#(auth|tls_)/\1/" /etc/logmesh/logmesh.toml; systemctl restart logmesh'
admin='--node https://127.0.0.1:3100 --ca /etc/logmesh/tls.crt --token-file /var/lib/logmesh/admin.token'
eventually on a "logmesh status $admin"
prints 'logmesh join 10.0.0.1:7947' on a "! logmesh invite --expires 1s $admin 2>&1"

step "A member becomes a forwarder, and a member again"
on a 'sed -i "s/^#http = .*/http = \"0.0.0.0:3100\"/" /etc/logmesh/logmesh.toml; systemctl restart logmesh'
eventually on a "logmesh status --check $admin"
# This host has kept the settings of the earlier release, which collected nothing.
prints 'collects none' on b "$(on a "logmesh invite --forwarder $admin" | grep -o 'logmesh join.*') --yes"
on b 'printf "[collect]\nenabled = true\n" >>/etc/logmesh/logmesh.toml; systemctl restart logmesh'
fails on b 'test -e /etc/logmesh/secret'
prints '^logmesh 600$' on b 'stat --format "%U %a" /var/lib/logmesh/forwarder.json'
fails on a ": </dev/tcp/10.0.0.2/7946"
on b 'echo from-forwarder >>/var/log/later.log'
for line in before-upgrade from-forwarder; do eventually prints $line on a "logmesh query $admin $line"; done
on a "logmesh invite $admin" &>"$work/invite-again" &
inviting=$!
eventually grep 'logmesh join' "$work/invite-again"
on b "$(grep -o 'logmesh join.*' "$work/invite-again")"
wait "$inviting"
on b 'sed -i /^auth/d /etc/logmesh/logmesh.toml; systemctl restart logmesh'
eventually finds b from-forwarder

step "Removing stops the node, and installing again brings it back"
on b 'apt-get remove --yes -qq logmesh'
fails on b 'systemctl is-active logmesh'
on b 'apt-get install --yes -qq ./logmesh.deb'
eventually finds b journal-of-a
on b 'systemctl is-enabled logmesh'

step "Purging keeps only the logs"
on b 'apt-get purge --yes -qq logmesh' | tee "$work/purge"
[[ $(on b 'find /etc /usr /var -name "*logmesh*" -prune') == /var/lib/logmesh ]]
on b 'test -d /var/lib/logmesh/store'
on b "$(grep 'sudo rm' "$work/purge" | sed 's/sudo //g; s/\r//')"
fails on b 'grep logmesh /etc/passwd /etc/group'

step "The archive works as deploy/manual/start/installing.md says"
cp "$(pack dist | tail -1)" "$work/b"
on b "$(sed -n '/^sudo tar/,/^sudo systemctl/ s/^sudo //p' deploy/manual/start/installing.md)"
on b 'logger from-archive; test -s /usr/local/share/man/man1/logmesh-join.1'
prints logmesh on b 'source /usr/local/share/bash-completion/completions/logmesh; complete -p logmesh'
eventually finds b from-archive
passed=yes
