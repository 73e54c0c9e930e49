//! Hands one e-mail to an SMTP server. It never goes on without the TLS that the address asks for.

use std::error::Error as _;
use std::io;
use std::sync::OnceLock;
use std::time::{Duration, Instant};

use data_encoding::BASE64;
use lettre::message::header::{self, ContentType, HeaderName, HeaderValue};
use lettre::message::{Mailbox, Mailboxes};
use lettre::transport::smtp::Error;
use lettre::transport::smtp::authentication::{Credentials, DEFAULT_MECHANISMS};
use lettre::transport::smtp::client::{Certificate, CertificateStore, SmtpConnection, TlsParameters};
use lettre::transport::smtp::commands::{Data, Mail, Rcpt};
use lettre::transport::smtp::extension::ClientId;
use logmesh_api::alerts::receivers::NewReceiver;
use parking_lot::Mutex;

use super::address::Address;
use super::client::{INVALID_CA, Outcome, REQUEST_TIME_MAX, Recipients, Request, Verdict, explain_io, too_slow};

/// A blocking client of one server.
pub(super) struct Mailer {
    host: String,
    port: u16,
    security: Security,
    /// The user and the password.
    login: Option<(String, String)>,
    from: Mailbox,
    to: Vec<Mailbox>,
    /// With the certificates of the system, it is made for the first e-mail, because most nodes never send.
    tls: OnceLock<TlsParameters>,
    /// Held during a conversation, so that a server which never ends one keeps only one thread.
    turn: Mutex<()>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Security {
    StartTls,
    Implicit,
    Plain,
}

impl Mailer {
    /// Checks the parts of a definition that concern e-mail. The error quotes none of them.
    pub(super) fn new(address: &Address, definition: &NewReceiver) -> Result<Self, String> {
        let (security, usual_port) = match address.uri.scheme_str() {
            Some("smtps") => (Security::Implicit, 465),
            Some("smtp+plain") => (Security::Plain, 25),
            _ => (Security::StartTls, 587),
        };
        let login = address.credentials.as_deref().map(read_login).transpose()?;
        if security == Security::Plain && (login.is_some() || definition.ca.is_some()) {
            return Err("url: a password and certificates need TLS; use smtp:// or smtps://".to_owned());
        }
        if !(1..=RECIPIENTS_MAX).contains(&definition.to.len()) {
            return Err(format!("to: there must be 1 to {RECIPIENTS_MAX} recipients"));
        }
        let user = login.as_ref().map(|(user, _)| user.as_str());
        let from = definition.from.as_deref().or(user.filter(|user| user.contains('@')));
        let host = address.host().to_owned();
        let tls = definition.ca.as_deref().map(|pem| trusting(&host, pem).ok_or(INVALID_CA)).transpose()?;
        let mailer = Self {
            port: address.uri.port_u16().unwrap_or(usual_port),
            from: read_mailbox("from", from.ok_or("from: name the sender, or a user that is an e-mail address")?)?,
            to: definition.to.iter().map(|text| read_mailbox("to", text)).collect::<Result<_, _>>()?,
            tls: tls.map_or_else(OnceLock::new, OnceLock::from),
            turn: Mutex::default(),
            host,
            security,
            login,
        };
        mailer.letter(&Request { headers: Vec::new(), body: Vec::new() }).map_err(|_| "from: leave out its name")?;
        Ok(mailer)
    }

    /// Returns the forms in which the login is sent, because a server may quote them.
    pub(super) fn encoded_login(&self) -> Vec<String> {
        let forms = self.login.iter().flat_map(|(user, secret)| [format!("\0{user}\0{secret}"), secret.clone()]);
        forms.map(|form| BASE64.encode(form.as_bytes())).collect()
    }

    /// Sends the request as an e-mail in plain text.
    pub(super) fn post(&self, request: &Request, skipped: Recipients) -> Outcome {
        let deadline = Instant::now() + MAIL_TIME_MAX;
        let Some(_turn) = self.turn.try_lock_until(deadline) else { return Outcome::failed(too_slow(MAIL_TIME_MAX)) };
        let Ok(letter) = self.letter(request) else { return Outcome::failed("the e-mail is not valid".to_owned()) };
        let send = |mut connection: SmtpConnection| {
            let outcome =
                self.open(&mut connection).and_then(|()| self.hand_over(&mut connection, &letter, skipped, deadline));
            // The outcome is known, so the answer to the farewell hardly matters.
            _ = connection.set_timeout(Some(FAREWELL_TIME_MAX));
            connection.abort();
            outcome
        };
        self.connect().and_then(send).unwrap_or_else(|failure| failure)
    }

    fn letter(&self, request: &Request) -> Result<Vec<u8>, lettre::error::Error> {
        let id = format!("<{:032x}@{}>", rand::random::<u128>(), self.from.email.domain());
        let to = header::To::from(Mailboxes::from(self.to.clone()));
        let mut letter = lettre::Message::builder().from(self.from.clone()).header(to).message_id(Some(id));
        for (name, value) in &request.headers {
            letter = letter.raw_header(HeaderValue::new(HeaderName::new_from_ascii_str(name), value.clone()));
        }
        let text = String::from_utf8_lossy(&request.body).into_owned();
        Ok(letter.header(ContentType::TEXT_PLAIN).body(text)?.formatted())
    }

    fn connect(&self) -> Result<SmtpConnection, Outcome> {
        let tls = (self.security == Security::Implicit).then(|| self.tls()).transpose()?;
        let server = (self.host.as_str(), self.port);
        SmtpConnection::connect(server, Some(REQUEST_TIME_MAX), &self.own_name(), tls, None).map_err(|error| {
            let mut outcome = failure("the connection", &error);
            // A server with implicit TLS waits for the client to begin.
            if tls.is_none() && outcome.reason == too_slow(REQUEST_TIME_MAX) {
                outcome.reason += "; it may need smtps://";
            }
            outcome
        })
    }

    /// Starts TLS and logs in.
    fn open(&self, connection: &mut SmtpConnection) -> Result<(), Outcome> {
        if self.security == Security::StartTls {
            if !connection.can_starttls() {
                return Err(Outcome::failed("it offers no STARTTLS; smtp+plain:// sends without TLS".to_owned()));
            }
            connection.starttls(self.tls()?, &self.own_name()).map_err(|error| failure("STARTTLS", &error))?;
        }
        let Some((user, password)) = self.login.clone() else { return Ok(()) };
        assert!(connection.is_encrypted(), "a receiver without TLS has no login");
        if connection.server_info().get_auth_mechanism(DEFAULT_MECHANISMS).is_none() {
            return Err(Outcome::failed("it offers no login with PLAIN or LOGIN".to_owned()));
        }
        let answer = connection.auth(DEFAULT_MECHANISMS, &Credentials::new(user, password));
        answer.map(drop).map_err(|error| failure("the login", &error))
    }

    /// Sends the letter to the recipients that the server accepts, so that one closed mailbox stops no other.
    fn hand_over(
        &self,
        connection: &mut SmtpConnection,
        letter: &[u8],
        skipped: Recipients,
        deadline: Instant,
    ) -> Result<Outcome, Outcome> {
        let sender = Mail::new(Some(self.from.email.clone()), Vec::new());
        connection.command(sender).map_err(|error| failure("the sender", &error))?;
        let (mut refusals, mut deferred, mut is_taken): (_, Recipients, _) = (Vec::new(), 0, false);
        for (at, to) in self.to.iter().enumerate().filter(|(at, _)| skipped & (1 << at) == 0) {
            let Err(error) = connection.command(Rcpt::new(to.email.clone(), Vec::new())) else {
                is_taken = true;
                continue;
            };
            let refusal = failure(&format!("recipient {}", at + 1), &error);
            if error.status().is_none() {
                return Err(refusal);
            }
            deferred |= Recipients::from(!error.is_permanent()) << at;
            refusals.push(refusal);
        }
        let verdict = if deferred == 0 { Verdict::Partial } else { Verdict::Deferred(deferred) };
        if !is_taken {
            let last = refusals.pop().expect("a message has a recipient");
            // Only a failure that all recipients share may pause the receiver or the rule.
            let is_shared = skipped == 0 && [0, self.to.len()].contains(&(deferred.count_ones() as usize));
            return Err(if is_shared { last } else { Outcome { verdict, ..last } });
        }
        // After the deadline, the delivery has counted as failed, and will be repeated.
        let left = deadline.saturating_duration_since(Instant::now());
        connection.set_timeout(Some(left)).map_err(|_| Outcome::failed(too_slow(MAIL_TIME_MAX)))?;
        let answer = connection.command(Data).and_then(|_| connection.message(letter));
        let reason = format!("it answered {}", answer.map_err(|error| failure("the e-mail", &error))?.code());
        Ok(match refusals.into_iter().next() {
            None => Outcome { verdict: Verdict::Delivered, reason, answer: String::new() },
            Some(first) => Outcome { verdict, reason: first.reason + ", but took it for others", ..first },
        })
    }

    fn tls(&self) -> Result<&TlsParameters, Outcome> {
        if let Some(known) = self.tls.get() {
            return Ok(known);
        }
        let system = TlsParameters::new(self.host.clone()).map_err(|error| failure("TLS", &error))?;
        Ok(self.tls.get_or_init(|| system))
    }

    /// Some servers refuse a client that calls itself `localhost`.
    fn own_name(&self) -> ClientId {
        ClientId::Domain(self.from.email.domain().to_owned())
    }
}

fn read_login(pair: &[u8]) -> Result<(String, String), &'static str> {
    let login =
        str::from_utf8(pair).ok().and_then(|pair| pair.split_once(':')).filter(|(_, secret)| !secret.is_empty());
    login.map(|(user, secret)| (user.to_owned(), secret.to_owned())).ok_or("url: write the login as USER:PASSWORD@HOST")
}

fn read_mailbox(field: &str, text: &str) -> Result<Mailbox, String> {
    let is_line = text.len() <= MAILBOX_BYTES_MAX && !text.contains(char::is_control);
    let mailbox = is_line.then(|| text.trim().parse::<Mailbox>().ok()).flatten();
    let why = || format!("{field}: write an address in ASCII, like ops@example.com or `Ops <ops@example.com>`");
    mailbox.filter(|mailbox| mailbox.email.to_string().is_ascii()).ok_or_else(why)
}

fn trusting(host: &str, pem: &str) -> Option<TlsParameters> {
    let builder = TlsParameters::builder(host.to_owned()).certificate_store(CertificateStore::None);
    builder.add_root_certificate(Certificate::from_pem(pem.as_bytes()).ok()?).build().ok()
}

/// Returns the outcome of a failed step. Codes from 500 on are permanent (RFC 5321, section 4.2.1).
fn failure(step: &str, error: &Error) -> Outcome {
    let Some(code) = error.status() else {
        return Outcome::failed(match error.source().and_then(|source| source.downcast_ref::<io::Error>()) {
            Some(cause) if matches!(cause.kind(), io::ErrorKind::WouldBlock | io::ErrorKind::TimedOut) => {
                too_slow(REQUEST_TIME_MAX)
            }
            Some(cause) => explain_io(cause, "smtp://"),
            None => format!("it did not answer {step} in SMTP"),
        });
    };
    Outcome {
        verdict: if error.is_permanent() { Verdict::Refused(code.into()) } else { Verdict::Failed(Duration::ZERO) },
        reason: format!("it answered {code} to {step}"),
        answer: error.source().map(ToString::to_string).unwrap_or_default(),
    }
}

/// Maximum time for an e-mail. A server may scan it before it answers.
pub(super) const MAIL_TIME_MAX: Duration = Duration::from_secs(30);
const FAREWELL_TIME_MAX: Duration = Duration::from_millis(200);
/// Maximum recipients of a receiver. It must be less than the bits of [`Recipients`].
const RECIPIENTS_MAX: usize = 20;
/// Maximum size of an address with its name.
const MAILBOX_BYTES_MAX: usize = 320;
