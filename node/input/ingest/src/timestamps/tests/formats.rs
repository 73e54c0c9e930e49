//! Zones, layouts and fields. Each line was written at 10:51:57 UTC on 17 December 2026, and causes no doubt.

use super::reader;

fn check(fraction_nanos: i64, lines: &[&str]) {
    let wrong = lines.iter().map(|line| (line, reader("auto").read(line.as_bytes())));
    let wrong: Vec<_> = wrong
        .filter(|(_, finding)| (finding.nanos(), finding.doubt) != (Some(WRITTEN + fraction_nanos), None))
        .collect();
    assert!(wrong.is_empty(), "{wrong:#?}");
}

#[test]
fn every_stated_zone_applies() {
    check(
        0,
        &[
            "Thu Dec 17 2026 12:51:57 GMT+0200 (Eastern European Standard Time) started",
            "Thu Dec 17 2026 16:21:57 GMT+05:30 started",
            "2026-12-17 12:51:57 UTC+2 started",
            "2026-12-17 07:51:57 UTC-03:00 started",
            "2026-12-17 16:21:57 GMT+5:30 started",
            "2026-12-17 07:51:57.000 -03 [812] LOG:  checkpoint starting",
            "2026-12-17 07:51:57 -03:10.0.0.7(5432):shop@db:[812]:LOG:  connection received",
            "2026-12-17 20:51:57 +10 shop@db LOG:  connection received",
            "2026-12-17 16:36:57 +0545 [812] LOG:  ready",
            "2026-12-17 16:21:57.000 +05:30 [INF] Now listening",
            "2026-12-17 07:51:57-03 started",
            "2026-12-17 13:51:57.000 MSK [812] LOG:  ready",
            "2026-12-17 13:51:57.000 EAT [812] LOG:  ready",
            "2026-12-17 11:51:57 CET,\"shop\",\"db\",812",
            "2026-12-17 02:51:57 PST started",
            "2026-12-17 10:51:57 UTC-6762b0c1.1c-LOG:  ready",
            "2026-12-17 18:51:57 +0800 CST m=+0.01 started",
            "2026-12-17 18:51:57 CST +0800 started",
            "2026-12-17 19:51:57 (JST) started",
            "2026-12-17 19:51:57 [JST] started",
            "2026-12-17 11:51:57 [CAT] started",
            "2026-12-17 19:51:57 jst [main] started",
            "2026-12-17 10:51:57 utc started",
            "2026-12-17 12:51:57 utc+2 started",
            "2026-12-17 12:51:57 [+0200] started",
            "2026-12-17 05:51:57 EST5EDT started",
            "2026-12-17 12:51:57 Eastern European Time started",
            "2026-12-17 11:51:57 cat started",
            "2026-12-17T07:51:57\u{2212}03:00 started",
            "2026-12-17 07:51:57 UTC\u{2212}3 started",
            "2026-12-17 02:51:57 Pacific Standard Time started",
            "2026-12-17 10:51:57 (Coordinated Universal Time) started",
            "2026-12-17 07:51:57 E. South America Standard Time: started",
            "2026-12-17 11:51:57 Total Response Time 5 ms",
            "Thu Dec 17 05:51:57 EST 2026 backup begins",
            "Thu Dec 17 09:51:57 PM AEDT 2026",
            "Thu 17 Dec 2026 05:51:57 AM EST backup begins",
            "Thu Dec 17 07:51:57 -03 2026",
            "[17-Dec-2026 05:51:57 America/New_York] PHP Warning:  Undefined variable",
            "[17-Dec-2026 07:51:57 America/Argentina/Buenos_Aires] PHP Notice:  a",
            "2026-12-17T19:51:57[Asia/Tokyo] started",
            "2026-12-17T19:51:57+09:00[Asia/Tokyo] started",
            "2026-12-17t10:51:57z started",
            "2026-12-17-12.51.57.000000+120 I1234E567 LEVEL: Info",
            "[2026-12-17, 10:51:57 UTC] {taskinstance.py:1} INFO - Starting",
            "####<Dec 17, 2026 4:51:57 AM MDT> <Notice> <WebLogicServer>",
            "[12/17/26 5:51:57:000 EST] 00000001 SystemOut O started",
        ],
    );
}

#[test]
fn words_and_numbers_of_the_message_are_no_zone() {
    check(
        0,
        &[
            "2026-12-17 11:51:57 GET /",
            "2026-12-17 11:51:57 CAT food ordered",
            "2026-12-17 11:51:57 -5 degrees",
            "2026-12-17 11:51:57 -12 dBm",
            "2026-12-17 11:51:57 +1234 points",
            "2026-12-17 11:51:57 +49301234 called",
            "2026-12-17 11:51:57 EST=5",
            "2026-12-17 11:51:57 [AST] parsed",
            "2026-12-17 11:51:57 PM-service started",
            "Dec 17 11:51:57 EST-router sshd[1]: a",
            "Dec 17 11:51:57 WEST sshd[1]: a",
            "Dec 17 11:51:57 2001:db8::1 sshd[1]: a",
            "Dec 17 11:51:57 2019-laptop sshd[1]: a",
        ],
    );
}

#[test]
fn the_layouts_of_real_programs_are_read() {
    check(
        0,
        &[
            "261217 11:51:57 [Note] mysqld: ready for connections.",
            "261217 115157 148 INFO dfs.DataNode$PacketResponder: terminating",
            "26/12/17 11:51:57 INFO SparkContext: Running Spark",
            "20261217115157 started",
            "20261217_115157 started",
            "[GIN] 2026/12/17 - 11:51:57 | 200 | 1.2ms | ::1 | GET \"/\"",
            "2026-12-17 11:51:57, Info                  CBS    Loaded Servicing Stack",
            "Information\t12/17/2026 11:51:57 AM\tService Control Manager\t7036",
            "10,12/17/26,11:51:57,Assign,10.0.0.7,pc-1",
            "2026-12-17 10:51:57 10.0.0.4 GET /default.htm - 80 - 10.0.0.7 Mozilla/5.0 - 200 0 0 15",
            "2026-12-17 10:51:57 W3SVC1 WEB1 ::1 POST /a - 80 - ::1 HTTP/1.1 curl - - a 200 0 0 15",
            "2026-12-17\t10:51:57\tFRA2\t392\t192.0.2.1\tGET\td1.example.net\t/\t200\t-\tcurl\t-\t-\tHit\tid",
            "#Date: 2026-12-17 10:51:57",
            "2026-12-17 11:51:57 10.0.0.4 GET /default.htm 200",
            "[Nest] 812  - 12/17/2026, 11:51:57 AM     LOG [NestFactory] Starting",
            "12/17/2026 11:51:57\u{202f}AM info: Program[0] started",
            "17/12/2026 11:51:57 démarré",
            "17-12-2026 11:51:57 gestart",
            "17.12.26 11:51:57 gestartet",
            "17/12/2026, 11:51:57 a.m. started",
            "Thursday, December 17, 2026 11:51:57 AM started",
            "December 17th 2026, 11:51:57 am started",
            "Dec 17, 2026 @ 11:51:57.000 started",
            "17 December 2026 11:51:57 started",
            "17-DEC-26 11.51.57.000000 AM started",
            "17 Dec 11:51:57 ntpd[812]: synchronized",
            "[17/Dec/2026 11:51:57] \"GET / HTTP/1.1\" 200 5",
            "[17Dec2026 11:51:57.000] [main/INFO]: Loading",
            "=INFO REPORT==== 17-Dec-2026::11:51:57 ===",
            "2026-Dec-17 11:51:57 started",
            "2026年12月17日 11:51:57 起動",
            "dec/17/2026 11:51:57 system,info user admin logged in",
            "[12.17 11:51:57] chrome.exe - open",
            "INFO[2026-12-17T10:51:57Z] started",
            "shop.cart - INFO - 2026-12-17 11:51:57,000 - started",
            "INFO - shop.cart - 2026-12-17 11:51:57,000 - started",
            r#"info: started {"port":80,"timestamp":"2026-12-17T10:51:57.000Z"}"#,
            "INFO:2026-12-17 11:51:57 started",
            "17,\"2026-12-17 11:51:57\",started",
            "[1797504717] SERVICE ALERT: web;HTTP;OK",
            "- 1797504717 2026.12.17 R02-M1 RAS KERNEL INFO corrected",
            "1.797504717e+09\tinfo\tstarted",
            "\x1b[2m2026-12-17T10:51:57Z\x1b[0m \x1b[32m INFO\x1b[0m started",
            "\x1b[36mINFO\x1b[0m[2026-12-17T11:51:57+01:00] started",
            "\x1b[90m2026-12-17 12:51:57\x1b[0m \x1b[90m+0200\x1b[0m started",
        ],
    );
    check(
        6_000_000,
        &[
            "20261217-11:51:57:6|Steps|30002312|changed",
            "12-17 11:51:57.006  1702  2395 D WindowManager: a",
            "INFO [12-17|11:51:57.006] Imported new chain segment",
            "12/17/2026-11:51:57.006000  [**] [1:2:3] ET SCAN",
            "I20261217 11:51:57.006000 812 main.cc:1] started",
            "I261217 10:51:57.006000 1 server.go:1  started",
            "[812:813:1217/115157.006000:ERROR:gpu.cc(1)] failed",
            "   812:20261217:115157.006 Starting Zabbix Server",
            "10.0.0.7:4711 [17/Dec/2026:11:51:57.006] front back/web1 0/0/0/1/1 200 5",
            "[2026-12-17T10:51:57.006Z] \"GET / HTTP/1.1\" 200 - 0 5 1",
            "[2026-12-17 11:51:57.006][1][info][main] starting",
            "[2026-12-17T11:51:57.006000+01:00] app.INFO: started [] []",
            "type=SYSCALL msg=audit(12/17/2026 11:51:57.006:24) : arch=x86_64",
            "node=web-1 type=SYSCALL msg=audit(1797504717.006:24): arch=c000003e",
        ],
    );
    assert_eq!(reader("auto").read(b"20261217-1:5:7:606|Steps|").nanos(), Some(1_797_465_907_606_000_000));
}

#[test]
fn the_best_field_wins_wherever_it_stands() {
    check(
        0,
        &[
            r#"{"date":"2026-12-08T00:00:00Z","time":"2026-12-17T10:51:57Z"}"#,
            r#"{"timestamp":"2026-12-14T00:00:00Z","msg":"a","@timestamp":"2026-12-17T10:51:57Z"}"#,
            r#"{"ts":1797000000,"a":{"b":1},"time":1797504717}"#,
            r#"{"time":"soon","ts":1797504717,"timestamp":1}"#,
            r#"{"time":123456789,"ts":1797504717}"#,
            r#"{"time":"00:00:01.5","Timestamp":"2026-12-17T11:51:57.0000000+01:00"}"#,
            r#"{"date":"2026-12-17","time":"11:51:57"}"#,
            r#"{"time":"2026-12-17 19:51:57","timezone":"Asia/Tokyo"}"#,
            r#"{"time_zone":"-03:00","@timestamp":"2026-12-17T07:51:57"}"#,
            r#"{"time":"2026-12-17T10:51:57Z","timezone":"Asia/Tokyo"}"#,
            r#"{"time":"2026-12-17 11:51:57","user":{"timezone":"Asia/Tokyo"}}"#,
            r#"ts="2026-12-17 19:51:57" msg=a tz=JST"#,
            r#"{"timeMillis":1797504717000,"thread":"main"}"#,
            r#"{"remote_addr":"::1","time_local":"17/Dec/2026:12:51:57 +0200"}"#,
            r#"{"time":"[17/Dec/2026:12:51:57 +0200]"}"#,
            r#"{"level":"info","ts":1.797504717e+09}"#,
            r#"{"start_time":"2026-12-17T10:51:57.000Z","method":"GET"}"#,
            r#"{"TimeCreated":"\/Date(1797504717000)\/"}"#,
            r#"{"t":{"$date":{"$numberLong":"1797504717000"}}}"#,
            r#"{"datetime":{"date":"2026-12-17 19:51:57.000000","timezone_type":3,"timezone":"Asia/Tokyo"}}"#,
            r#"{"text":"a","record":{"elapsed":{"seconds":1.5},"time":{"repr":"x","timestamp":1797504717.0}}}"#,
            r#"{"time":"2026-12-17T10:51:57Z","msg":"cut of"#,
            r#"web-1  | {"time":"2026-12-17T10:51:57Z"}"#,
            "date=2026-12-08T00:00:00Z time=2026-12-17T10:51:57Z",
            r#"level=info msg="a \"time=1797000000\" b" t=1797000000 ts=1797504717"#,
            "time=2026-12-17 11:51:57 level=info",
            "date=2026-12-17 time=11:51:57 devname=a",
            r#"date=2026-12-17 time=02:51:57 devname="a" tz="-0800""#,
            "date=2026-12-17 time=02:51:57 eventtime=1797504717000000000",
            r#"device="SFW" date=2026-12-17 time=05:51:57 timezone="EST""#,
            r#"id=firewall sn=C0EAE4 time="2026-12-17 10:51:57 UTC" fw=192.0.2.1"#,
        ],
    );
    check(
        6,
        &[
            r#"{"instant":{"epochSecond":1797504717,"nanoOfSecond":6},"timeMillis":1797504717000}"#,
            r#"{"timestamp":{"seconds":1797504717,"nanos":6}}"#,
        ],
    );
    check(0, &[&format!("msg=\"{}\" time=1797504717", "long ".repeat(200))]);
}

const WRITTEN: i64 = 1_797_504_717_000_000_000;
