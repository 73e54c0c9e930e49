//! The manual's rule for passwords, on lines in the forms that programs write.

use crate::harness::{Weight, run_logmesh};

#[test]
fn the_rule_of_the_manual_redacts_passwords_and_nothing_else() {
    let _turn = Weight::Light.turn();
    let manual = include_str!("../../deploy/manual/limits.md");
    let flags =
        manual.lines().find_map(|line| line.strip_prefix("logmesh rules add passwords ")).expect("it has the rule");
    let sent: Vec<String> = LINES.iter().map(|line| line.replace(['«', '»'], "")).collect();
    let arguments = ["rules", "test"].into_iter().chain(flags.split(' ').map(|word| word.trim_matches('\'')));
    let (status, output, errors) = run_logmesh(&arguments.chain(sent.iter().map(String::as_str)).collect::<Vec<_>>());
    assert!(status.success(), "{errors}");
    assert_eq!(output.lines().count(), LINES.len());
    for (marked, stored) in LINES.iter().zip(output.lines()) {
        let kept: Vec<&str> = marked.split(['«', '»']).step_by(2).collect();
        assert_eq!(stored, kept.join("[redacted]"));
    }
}

/// The secrets are between « and ».
const LINES: &[&str] = &[
    // logfmt, and other text.
    "level=info msg=login password=«hunter2» user=bob",
    "password=«a&b;c» user=bob",
    r#"user=bob password="«two words»" ok=true"#,
    r#"db.password="«say \"hi\" \\»" ok=true"#,
    r#"msg="retry with password=«hunter2»" n=2"#,
    r#"user=bob password=«ab"cd» n=2"#,
    "env DB_PASSWORD=«hünter2» PGPASSWORD=«x» HOME=/root",
    "DB_PASSWORD=«two words»",
    "user=bob passwd=«a» passphrase=«b» password_confirmation=«c» password2=«d»",
    "config: password = «hunter2»",
    "{User:bob Password:«hunter2» Port:5432}",
    "login password: «hunter2»",
    "exec mysql --password «hunter2» --host db",
    "Driver={ODBC};Uid=sa;Pwd=«hunter2»;Encrypt=yes",
    "<user>bob</user><password>«two words»</password>",
    // JSON, and the objects of Python, Node.js and Ruby.
    r#"{"user":"bob","password":"«hunter2»","ok":true}"#,
    r#"{"user": "bob", "Password" : "«two words, and a }»"}"#,
    r#"{"password":"«a\"b\\»","newPassword":"«\u00fc»"}"#,
    r#"{"password":«123456»,"n":1}"#,
    r#"{"form":{"password":["«hunter2»"]}}"#,
    r#"{"msg":"login password=«hunter2»","user":"bob"}"#,
    "{'user': 'bob', 'password': '«two words»'}",
    "{ user: 'bob', password: '«hunter2»' }",
    r#"Parameters: {"user"=>"bob", "password"=>"«hunter2»"}"#,
    // The same within JSON strings.
    r#"{"log":"{\"password\":\"«two words»\",\"user\":\"bob\"}\n","stream":"stdout"}"#,
    r#"{"body":"{\"password\": \"«a\\\"b\\\\»\", \"user\": \"bob\"}"}"#,
    r#"{"log":"user=bob password=\"«two words»\" n=1\n"}"#,
    r#"msg=request body="{\"password\":\"«hunter2»\"}" status=200"#,
    r#"{"log":"{\"msg\":\"password=«hunter2»\"}"}"#,
    // URLs.
    r#"10.0.0.1 - - "GET /login?user=bob&password=«p%40ss»&next=%2F HTTP/1.1" 200"#,
    r#"{"url":"/login?password=«hunter2»","status":200}"#,
    r#"{"url":"/login?user=bob\u0026password=«hunter2»\u0026n=1"}"#,
    "POST /users?user%5Bpassword%5D=«hunter2»&commit=1",
    "GET /go?to=%2Flogin%3Fpassword%3D«hunter2»&n=1",
    "connecting to postgres://app:«p@ss:word»@db:5432/shop",
    r#"{"dsn":"redis:\/\/:«hunter2»@cache:6379"}"#,
    // No passwords.
    "Failed password for root from 10.0.0.1 port 22 ssh2",
    "bob : TTY=pts/0 ; PWD=/home/bob ; USER=root ; COMMAND=/usr/bin/passwd",
    "cat: /etc/passwd: Permission denied",
    "password= user=bob password_length=8 PasswordAuthentication=no",
    r#"{"password":null,"old_password":"","url":"http://db:80","mail":"bob@example.org"}"#,
    "GET /reset?password=&user=bob",
];
