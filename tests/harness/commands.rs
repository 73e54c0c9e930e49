//! Runs commands of `logmesh` against the node of a client, with the client's token unless the arguments name one.

use super::{Client, run_logmesh};

/// The arguments of a command: a list, or a text that is split at spaces.
pub trait Arguments {
    fn words(&self) -> Vec<&str>;
}

impl Client {
    /// Runs a command that must succeed. Returns all that it printed.
    #[track_caller]
    pub fn run(&self, arguments: &(impl Arguments + ?Sized)) -> String {
        self.run_expecting(0, arguments)
    }

    /// Runs a command that must exit with this code. Returns all that it printed.
    #[track_caller]
    pub fn run_expecting(&self, expected: i32, arguments: &(impl Arguments + ?Sized)) -> String {
        let (code, text) = self.run_with_code(arguments);
        assert_eq!(code, expected, "logmesh {:?}: {text}", arguments.words());
        text
    }

    /// Returns all that a command printed, as an error if it failed.
    pub fn try_run(&self, arguments: &(impl Arguments + ?Sized)) -> Result<String, String> {
        let (code, text) = self.run_with_code(arguments);
        if code == 0 { Ok(text) } else { Err(text) }
    }

    /// Returns the standard output of a command, or its standard error if it failed.
    pub fn output_of(&self, arguments: &(impl Arguments + ?Sized)) -> Result<String, String> {
        let (code, output, errors) = self.run_with_streams(arguments);
        if code == Some(0) { Ok(output) } else { Err(errors) }
    }

    /// Returns the exit code of a command, and all that it printed.
    pub fn run_with_code(&self, arguments: &(impl Arguments + ?Sized)) -> (i32, String) {
        let (code, output, errors) = self.run_with_streams(arguments);
        (code.expect("no signal ends the command"), output + &errors)
    }

    /// Returns the exit code, the standard output and the standard error of a command.
    pub fn run_with_streams(&self, arguments: &(impl Arguments + ?Sized)) -> (Option<i32>, String, String) {
        let (url, mut words) = (self.url(""), arguments.words());
        eprintln!("$ logmesh {}", words.join(" "));
        words.extend(["--node", &url]);
        if let Some(header) = self.authorization().filter(|_| !words.iter().any(|word| word.starts_with("--token"))) {
            words.extend(["--token", header.trim_start_matches("Bearer ")]);
        }
        let (status, output, errors) = run_logmesh(&words);
        eprintln!("{output:.SHOWN_CHARACTERS_MAX$}{errors:.SHOWN_CHARACTERS_MAX$}");
        (status.code(), output, errors)
    }
}

impl Arguments for str {
    fn words(&self) -> Vec<&str> {
        self.split(' ').collect()
    }
}

impl Arguments for String {
    fn words(&self) -> Vec<&str> {
        self.as_str().words()
    }
}

impl Arguments for [&str] {
    fn words(&self) -> Vec<&str> {
        self.to_vec()
    }
}

impl<const N: usize> Arguments for [&str; N] {
    fn words(&self) -> Vec<&str> {
        self.to_vec()
    }
}

impl Arguments for Vec<&str> {
    fn words(&self) -> Vec<&str> {
        self.clone()
    }
}

/// Maximum length of a command's stream in the output of a failed test.
const SHOWN_CHARACTERS_MAX: usize = 4_000;
