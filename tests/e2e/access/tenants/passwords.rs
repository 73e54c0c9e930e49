//! The manual's rule for passwords, on lines in the forms that programs write.

use crate::harness::{Weight, run_logmesh};

#[test]
fn the_rule_of_the_manual_redacts_passwords_and_nothing_else() {
    let _turn = Weight::Light.turn();
    let manual = include_str!("../../../../deploy/manual/guides/rules.md");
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
    // SQL.
    "alter user x password '«secret»'",
    "STATEMENT:  CREATE ROLE app WITH LOGIN ENCRYPTED PASSWORD '«it''s two»' VALID UNTIL 'infinity';",
    r"ALTER ROLE app PASSWORD E'«a\'b»'",
    "ALTER ROLE app PASSWORD $$«two words»$$;",
    "EXECUTE 'ALTER ROLE app PASSWORD ''«secret»'' LOGIN'",
    "CREATE USER 'a'@'%' IDENTIFIED BY '«x»', 'b'@'%' IDENTIFIED WITH caching_sha2_password BY '«y z»'",
    "ALTER USER a IDENTIFIED BY '«new»' REPLACE '«old»'",
    "SET PASSWORD FOR 'a'@'%' = '«secret»'",
    "UPDATE user SET authentication_string=PASSWORD('«secret»')",
    "CREATE LOGIN a WITH PASSWORD = N'«it''s two»'",
    "CREATE USER scott IDENTIFIED BY «tiger» DEFAULT TABLESPACE users",
    r#"ALTER USER scott IDENTIFIED BY "«two words»";"#,
    r#"{"sql":"ALTER USER scott IDENTIFIED BY \"«tiger»\""}"#,
    r#"{"sql":"alter user x password \u0027«secret»\u0027"}"#,
    r#"db.createUser({user: "a", pwd: "«secret»", roles: []})"#,
    // Commands. The quotes of a word are replaced with it.
    "COMMAND=/usr/bin/mysql -u root -h db.example.org -p«hunter2» shop",
    "mysqldump --user=root -p«'two words'» shop",
    "sshpass -p «hunter2» ssh -p 22 host",
    "docker login -u bob -p «hunter2» registry",
    "sqlcmd -S db -U sa -P «hunter2»",
    "redis-cli -h cache -a «hunter2» ping",
    "curl -u bob:«hunter2» https://example.org",
    "keytool -storepass «hunter2» -keypass «other»",
    "openssl rsa -passin pass:«hunter2» -in a.key",
    "ConvertTo-SecureString '«hunter2»' -AsPlainText",
    "echo 'bob:«hunter2»' | chpasswd",
    r#"{"args":["--db-password","«hunter2»","--port"]}"#,
    "MYSQL_PWD=«a» DB_PASS=«b» SMTP_PASS=«c» mysql",
    "CONFIG SET requirepass «hunter2»",
    // Addresses and headers.
    "jdbc:oracle:thin:scott/«tiger»@db:1521/shop",
    "dsn app:«hunter2»@tcp(db:3306)/shop",
    "GET /login?user=bob&pwd=«hunter2»&pass=«x»&n=1",
    "GET /go?to=postgres%3A%2F%2Fapp%3A«hunter2»%40db",
    "body=%7B%22password%22%3A%22«hunter2»%22%7D",
    r#"{"url":"/login?password\u003d«hunter2»\u0026n\u003d1"}"#,
    "Authorization: Basic «Ym9iOmh1bnRlcjI=»",
    "Uid=sa;Pwd={«a;b c»};Encrypt=yes",
    "Pwd=«secret»;",
    "Pwd=«secret»;Uid=sa",
    "connecting with Server=db; Uid=sa; Pwd=«$ecret:1»; Encrypt=yes",
    "Server = db; PWD = «secret»",
    r#"{"connection":"Pwd=«secret»;Server=db"}"#,
    r#"dsn=Pwd={«a;b c»};Uid=sa; Pwd='«two words»'; Pwd="«a;b»""#,
    r#"{"connection":"Server=db;Pwd=\"«two words»\";Uid=sa"}"#,
    // Configuration.
    "password   = «hunter2»",
    "  password:    «hunter2»",
    "    [password] => «hunter2»",
    "define('DB_PASSWORD', '«hunter2»');",
    "connect(password=b'«two words»')",
    r#"{"name":"DB_PASSWORD","value":"«hunter2»"}"#,
    r#"<add key="Password" value="«hunter2»"/>"#,
    r#"<wsse:Password Type="Text">«hunter2»</wsse:Password>"#,
    "<password><![CDATA[«hunter2»]]></password>",
    r#"1,"{""password"":""«hunter2»""}""#,
    "machine example.org login bob password «hunter2»",
    // No passwords.
    "tests pass=3 fail=0 first_pass=true proxy_pass http://a",
    "mysql -u root -p -P3306 shop",
    "docker run -u 1000:1000 -p 80:80 nginx",
    "the host was identified by its key",
    r#"{"msg":"wrong password ","user":"bob","pwd":"/home/bob","fields":["user_password","name"]}"#,
    "password authentication failed for user \"bob\"",
    "field 'password' is required, 'name' too",
    "Failed password for root from 10.0.0.1 port 22 ssh2",
    "bob : TTY=pts/0 ; PWD=/home/bob ; USER=root ; COMMAND=/usr/bin/passwd",
    r#"PWD=C:\Users OLDPWD=build PWD="/home/bob" {"a":"Uid=sa;Pwd=","b":1}"#,
    "cat: /etc/passwd: Permission denied",
    "password= user=bob password_length=8 PasswordAuthentication=no",
    r#"{"password":null,"old_password":"","url":"http://db:80","mail":"bob@example.org"}"#,
    "GET /reset?password=&user=bob",
];
