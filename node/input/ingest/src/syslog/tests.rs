//! Messages as devices send them, at 10:00:05 UTC on 25 December 2026 to a node in Berlin. Their time is 10:00:00 UTC.

use proptest::collection::vec;
use proptest::prelude::{Strategy, prop_assert, proptest};
use proptest::sample::select;

use super::*;
use crate::sample::{Row, SENDER, plain_limits, rows};
use crate::{Limits, Order};

fn receive(limits: &Limits, format: &str, message: &str) -> (Row, Option<Doubt>) {
    let now = logmesh_base::time::Timestamp::from_nanos(ARRIVED);
    let clocks = Clocks { zone: TimeZone::get("Europe/Berlin").unwrap(), format: format.parse().ok() };
    let arrival = Arrival { limits, now, order: &Order::default() };
    let accepted = decode(arrival, [(SENDER, message.as_bytes())], &clocks).unwrap();
    (rows(&accepted).remove(0), accepted.doubts.iter().next().map(|(doubt, _)| doubt))
}

/// Checks messages after their priority. `^` marks where the line begins, and is not sent. The source is `HOST` or
/// `HOST APP`, with `-` for the sender's address.
fn check(nanos: i64, cases: &[(&str, &str)]) {
    let mut wrong = Vec::new();
    for (source, marked) in cases {
        let ((labels, time, _, line), doubt) =
            receive(&plain_limits(), "auto", &format!("<134>{}", marked.replace('^', "")));
        let (host, app) = first_word(source);
        let host = if host == "-" { "10.0.0.1" } else { host };
        let app = if app.is_empty() { String::new() } else { format!("app={app:?}, ") };
        let wanted =
            (format!("{{{app}host={host:?}, job=\"syslog\"}}"), nanos, marked.split_once('^').unwrap().1, None);
        if (labels.clone(), time, line.as_str(), doubt) != wanted {
            wrong.push(format!("{marked}: {labels} {} {doubt:?} | {line}", time - nanos));
        }
    }
    assert!(wrong.is_empty(), "{wrong:#?}");
}

#[test]
fn cisco_names_its_host_and_time_in_many_ways() {
    check(
        WRITTEN,
        &[
            ("edge-sw2", "^4711: edge-sw2: Dec 25 10:00:00.000 UTC: %LINK-5-CHANGED: Interface Gi0/1, changed state"),
            ("edge", "^4711: edge: 000123: .Dec 25 2026 11:00:00 CET: %SYS-5-CONFIG_I: Configured"),
            ("10.1.0.2", "^: 10.1.0.2: *Dec 25 11:00:00: %SYS-5-CONFIG_I: Configured"),
            ("2001:db8::2", "^17: 2001:db8::2: Dec 25 11:00:00: %SYS-5-CONFIG_I: Configured"),
            ("-", "^421370: 421366: Dec 25 11:00:00: %SEC-6-IPACCESSLOGP: list a permitted"),
            ("-", "^4711: Dec 25 11:00:00.000: ISAKMP: debugging output"),
            ("core1", "^12: core1 RP/0/RSP0/CPU0:Dec 25 10:00:00.000 UTC: bgp[1051]: %ROUTING-BGP-5-ADJCHANGE : up"),
            ("-", "^12: LC/0/0/CPU0:2026 Dec 25 11:00:00.000 : ifmgr[201]: %PKT_INFRA-LINK-3-UPDOWN : down"),
            ("-", "^: 2026 Dec 25 10:00:00 UTC: %ETHPORT-5-IF_UP: Interface Ethernet1/1 is up"),
            ("nx-1", "^nx-1: 2026 Dec 25 05:00:00 EST: %ETHPORT-5-IF_UP: Interface Ethernet1/1 is up"),
            ("nx-1", "2026 Dec 25 11:00:00 nx-1 ^%ETHPORT-5-IF_UP: Interface Ethernet1/1 is up"),
            ("wlc-1", "^wlc-1: *apfReceiveTask: Dec 25 11:00:00.000: %APF-4-ROGUE: found"),
            ("asa", "Dec 25 2026 11:00:00 asa : ^%ASA-6-302013: Built inbound TCP connection"),
            ("-", "Dec 25 2026 11:00:00: ^%ASA-6-302013: Built inbound TCP connection"),
            ("-", "^:Dec 25 10:00:00 UTC: %ASA-session-6-302013: Built inbound TCP connection"),
            ("ftd-1", "2026-12-25T10:00:00Z ftd-1 : ^%FTD-6-430002: EventPriority: Low"),
            ("Shop_MX", "^1 1798192800.000 Shop_MX flows src=192.0.2.4 dst=198.51.100.9 protocol=tcp"),
            ("MR18", "^1798192800.000000000 MR18 urls src=192.0.2.4:1 request: GET https://example.org"),
            ("MS220", "^1 1798192800.0 MS220 events port 3 status changed from down to up"),
        ],
    );
    check(
        ARRIVED,
        &[
            ("asr", "^7433: asr: 007439: 2y10w: %SEC_LOGIN-5-LOGIN_SUCCESS: Login Success"),
            ("-", "^83: *Dec 10 00:20:10: %SYS-5-CONFIG_I: Configured"),
            ("-", "^82: 00:20:10: %SYS-5-CONFIG_I: Configured"),
            ("-", "^%ASA-4-106023: Deny tcp src outside:192.0.2.4/1"),
            ("asa-1", "^asa-1 %ASA-4-106023: Deny tcp src outside:192.0.2.4/1"),
        ],
    );
}

#[test]
fn other_vendors_have_their_host_and_time() {
    check(
        WRITTEN,
        &[
            // FortiGate, Sophos, SonicWall, Palo Alto, Check Point
            ("fg-shop", r#"^date=2026-12-25 time=11:00:00 devname="fg-shop" action="deny" hostname="example.org""#),
            ("fg-shop", r#"^date=2026-12-25 time=05:00:00 devname=fg-shop devid=FG1 tz="-0500""#),
            ("relay", r#"Dec 25 05:00:00 relay ^date=2026-12-25 time=05:00:00 devname="fg" tz="-0500""#),
            ("-", r#"^date=2026-12-25 time=11:00:00 msg="a devname=forged b""#),
            ("XG430", r#"^device="SFW" date=2026-12-25 time=05:00:00 timezone="EST" device_name="XG430" log_id=1"#),
            ("xgs", r#"^device_name="xgs" timestamp="2026-12-25T12:00:00+0200" device_model="XGS107""#),
            ("utm-1 ulogd", r#"2026:12:25-11:00:00 utm-1 ulogd[812]: ^id="2001" action="drop""#),
            ("-", r#"^id=firewall sn=C0EAE4 time="2026-12-25 10:00:00 UTC" fw=192.0.2.1 msg="Connection Closed""#),
            ("PA-220", "Dec 25 11:00:00 PA-220 ^1,2026/12/25 11:00:00,0123,TRAFFIC,end,2561"),
            ("-", "Dec 25 11:00:00 ^1,2026/12/25 11:00:00,0123,TRAFFIC,end,2561"),
            ("gw-1 CheckPoint", r#"1 2026-12-25T10:00:00Z gw-1 CheckPoint 812 - ^[action:"Accept"; ifdir:"inbound"]"#),
            // Juniper, Arista, HPE and Aruba, Huawei, MikroTik, UniFi
            (
                "srx RT_FLOW",
                r#"1 2026-12-25T10:00:00Z srx RT_FLOW - RT_FLOW_SESSION_CREATE ^[junos@2636.1.1 port="1"]"#,
            ),
            ("mx1 mgd", "Dec 25 11:00:00  mx1 mgd[812]: ^UI_COMMIT: User 'root' requested 'commit'"),
            ("leaf Acl", "2026-12-25T11:00:00+01:00 leaf Acl: ^%ACL-6-IPACCESS: list a denied"),
            ("sw-9", "Dec 25 11:00:00 2026 sw-9 ^%%10WEB/4/WEBOPT_LOGIN_FAIL(l): admin failed to log in"),
            ("sw-9", "Dec 25 11:00:00 CET sw-9 ^port 1 is up"),
            ("sw-9", "Dec 25 12:00:00 EET 2026 sw-9 ^port 1 is up"),
            ("10.1.0.2 ports", " Dec 25 11:00:00 10.1.0.2 ^00076 ports: port 1 is now on-line"),
            (
                "ctl-1 authmgr",
                "Dec 25 11:00:00 2026 ctl-1 authmgr[812]: ^<522008> <NOTI> User Authentication Successful",
            ),
            ("Huawei", "Dec 25 2026 11:00:00 Huawei ^WLAN/4/STATION_ONLINE:OID 1.3.6 online"),
            ("ce-1", "Dec 25 2026 18:00:00+08:00 ce-1 ^%%01SHELL/5/CMDRECORD(s)[1]:Recorded command"),
            ("MikroTik", "Dec 25 11:00:00 MikroTik ^user admin logged in from 10.1.0.7 via ssh"),
            ("ap-1 hostapd", "Dec 25 11:00:00 ap-1 ^7483c04f9d75,U6-Lite-6.6.55+15189: hostapd[812]: STA associated"),
            ("UDM kernel", "Dec 25 11:00:00 UDM ^UDM kernel: [LAN_IN] IN=br0"),
            // pfSense, OPNsense, F5, Citrix, ESXi, Synology, BusyBox, AIX, Heroku
            ("- filterlog", "Dec 25 11:00:00 filterlog[812]: ^4,,,1000000103,em0,match,block,in"),
            ("fw.lan filterlog", r#"1 2026-12-25T11:00:00+01:00 fw.lan filterlog 812 - [meta sequenceId="1"] ^4,,,1"#),
            ("slot1/lb tmm1", "Dec 25 11:00:00 slot1/lb ^warning tmm1[812]: 01260013:4: SSL Handshake failed"),
            ("ns1", " 12/25/2026:10:00:00 GMT ns1 ^0-PPE-0 : default TCP CONN_TERMINATE"),
            ("esx-1 Hostd", "2026-12-25T10:00:00.000Z esx-1 Hostd: ^verbose hostd[812] [Originator@6876 sub=a] b"),
            ("DiskStation Connection", "Dec 25 11:00:00 DiskStation Connection: ^User [admin] signed in"),
            ("box crond", "Dec 25 11:00:00 box ^cron.info crond[812]: USER root"),
            ("- kernel", "Dec 25 11:00:00 ^(none) kernel: eth0: link up"),
            ("- app", "Dec 25 11:00:00 ^- app: started"),
            ("UDM", "^Dec 25 05:00:00 2026-12-25T10:00:00.000Z UDM CEF:0|Ubiquiti|UniFi Network|9.3|201|Blocked|7|a=b"),
            ("- dropbear", "Dec 25 11:00:00 dropbear[812]: ^Child connection"),
            ("aix1 su", "Dec 25 11:00:00 ^Message forwarded from aix1: su: from root"),
            ("host app", "1 2026-12-25T10:00:00+00:00 host app web.3 - ^State changed from starting to up"),
            // CEF and LEEF
            ("ids-1", "Dec 25 11:00:00 ids-1 ^CEF:0|Acme|IDS|1.0|100|worm stopped|10|src=10.1.0.7"),
            ("ids-1", "Dec 25 11:00:00 ids-1 ^CEF: 0|Acme|IDS|1.0|100|worm stopped|10|src=10.1.0.7"),
            ("ids-1", "^1 2026-12-25T10:00:00Z ids-1 CEF:0|Acme|IDS 2 - Pro|1.0|100|a|10|src=10.1.0.7"),
            ("ids-1", "^CEF:0|Acme|IDS|1.0|100|worm stopped|10|rt=1798192800000 dvchost=ids-1 dhost=pc-7"),
            ("-", "Dec 25 05:00:00 ^CEF:0|Acme|IDS|1.0|100|a|10|rt=Dec 25 2026 05:00:00 EST start=1"),
            ("-", "^LEEF:1.0|Acme|IDS|1.0|100|src=10.1.0.7\tdevTime=Dec 25 2026 10:00:00 GMT\tsev=5"),
        ],
    );
    check(
        ARRIVED,
        &[
            ("-", "^system,info,account user admin logged in from 10.1.0.7 via ssh"),
            ("Mini NETDEV", "^Mini 7483c04f9d75,USW_FLEX_MINI-1.8.6.694: NETDEV: Setup PVID... done"),
            ("web-1 shop", "^web-1 shop[812]: started"),
        ],
    );
}

#[test]
fn the_first_word_of_a_message_is_no_host() {
    for line in [
        "last message repeated 3 times",
        "-- MARK --",
        "Connection closed by 10.1.0.7",
        "Connection closed: timeout",
        "Fan 2 failed",
        "Fan tray: removed",
        "Power supply: failed",
        "Interface eth0: link down",
        "Temperature sensor: 81 C",
        "port eth3: link down",
        "IPv6 address added",
        "SNMPv3 user created",
        "Toner low",
        "link is down",
        "zpool degraded",
        "eth0 link up",
        "DHCP lease renewed",
        "IPsec tunnel established",
        "10.1.0.7 logged in",
        "3 users online",
        "INFO started",
        "ERROR db: refused",
        "daemon.info started",
        "rebooting",
    ] {
        check(WRITTEN, &[("-", &format!("Dec 25 11:00:00 ^{line}"))]);
    }
    check(
        WRITTEN,
        &[
            ("router", "Dec 25 11:00:00 router ^something happened"),
            ("web-1", "Dec 25 11:00:00 web-1 ^last message repeated 3 times"),
            ("backup kernel", "Dec 25 11:00:00 backup kernel: ^a"),
            ("Backup kernel", "Dec 25 11:00:00 Backup kernel: ^a"),
            ("Office shop", "Dec 25 11:00:00 Office shop: ^a"),
            ("srv6", "Dec 25 11:00:00 srv6 ^address added"),
            ("10.0.0.9-1 TRAPMGR", "Dec 25 11:00:00 10.0.0.9-1 TRAPMGR[12]: ^a"),
            ("staging sshd", "Dec 25 11:00:00 staging sshd[1]: ^a"),
            ("CET-gw sshd", "Dec 25 11:00:00 CET-gw sshd[1]: ^a"),
            ("HOST sshd", "Dec 25 11:00:00 HOST sshd[1]: ^a"),
        ],
    );
    check(ARRIVED, &[("-", "^1 file was copied to the archive"), ("-", "^Started worker[3]: ok")]);
}

#[test]
fn a_message_without_a_priority_stays_whole() {
    let message = "Dec 25 11:00:00 web-1 sshd[812]: a";
    let ((labels, nanos, _, line), _) = receive(&plain_limits(), "auto", message);
    assert_eq!((&*labels, nanos, &*line), (r#"{app="sshd", host="web-1", job="syslog"}"#, WRITTEN, message));
}

#[test]
fn a_time_in_doubt_is_counted_and_keeps_its_text() {
    let hour = 3_600_000_000_000;
    for (format, message, nanos, doubt, kept) in [
        ("auto", "Dec 25 11:00:00 CST sw-9 a", WRITTEN, Some(Doubt::AmbiguousZone("CST")), "Dec 25 11:00:00 CST"),
        ("auto", "Dec 25 11:00:00 AQTT sw-9 a", WRITTEN, Some(Doubt::UnknownZone), "Dec 25 11:00:00 AQTT"),
        ("auto", "Dec 25 19:00:00 sw-9 a", ARRIVED, Some(Doubt::Future), "Dec 25 19:00:00"),
        ("auto", "1 25.12.2026_11h sw-9 a - - - b", ARRIVED, Some(Doubt::Unrecognised), "25.12.2026_11h"),
        ("auto", "7: sw-9: Dec 25 10:00:00 Lisbon: %A-1-B: c", WRITTEN - hour, Some(Doubt::UnknownZone), ""),
        ("auto", "25/12/26 11:00:00 sw-9 a", WRITTEN, None, ""),
        ("%Hh%M %d.%m.", "11h00 25.12. sw-9 a", WRITTEN, None, ""),
        ("%Hh%M %d.%m.", "Dec 25 11:00:00 sw-9 a", WRITTEN, None, ""),
        ("none", "Dec 25 11:00:00 CST sw-9 a", ARRIVED, None, "Dec 25 11:00:00 CST"),
    ] {
        let ((labels, time, metadata, _), found) = receive(&plain_limits(), format, &format!("<13>{message}"));
        let text = metadata.iter().find(|(name, _)| name == "time_as_sent").map_or("", |(_, text)| text);
        assert_eq!((time, found, text), (nanos, doubt, kept), "{message}");
        assert!(labels.contains("sw-9"), "{message}: {labels}");
    }
}

/// Returns messages in which each `#` is replaced by a word that occurs nowhere else.
fn messages() -> impl Strategy<Value = (String, usize)> {
    let starts = ["", "<13>", "<13>1 ", "<13>1 - ", "<13>1 2026-12-25T10:00:00Z ", "<13>Dec 25 11:00:00 ", "<13>7: "];
    #[rustfmt::skip]
    let pieces = [
        "# ", "# ", "# ", "- ", "- - - ", "#: ", "#[#]: ", "#[7] ", "#=# ", "#=\"# #\" ", "[#] ", "[#@# #=\"#\"]", "[#@1 #=\"\"] ",
        "[# #=\"#\" # ", "%#-5-#: ", "CEF:0|#|dvchost=# ", "devname=# ", "Dec 25 11:00:00", "1798192800.5 ", "2026 ", "CET ", "info ",
        "Message forwarded from #: ", "RP/0/#/CPU0:", ": ", " ", "ü#, ",
    ];
    (select(starts.to_vec()), vec(select(pieces.to_vec()), 0..9)).prop_map(|(start, pieces)| {
        let template = start.to_owned() + &pieces.concat();
        let count = template.matches('#').count();
        ((0..count).fold(template, |message, at| message.replacen('#', &format!("w{at}x"), 1)), count)
    })
}

proptest! {
    #![proptest_config(proptest::test_runner::Config::with_cases(2000))]

    #[test]
    fn every_word_is_in_the_line_a_label_or_the_metadata((message, count) in messages(), entries in select(vec![6, 128])) {
        let limits = Limits { metadata_entries_max: entries, ..plain_limits() };
        let stored = format!("{:?}", receive(&limits, "auto", &message).0);
        for word in (0..count).map(|at| format!("w{at}x")) {
            prop_assert!(stored.contains(&word), "{word} of {message:?} is not in {stored}");
        }
    }
}

const WRITTEN: i64 = 1_798_192_800_000_000_000;
const ARRIVED: i64 = WRITTEN + 5_000_000_000;
