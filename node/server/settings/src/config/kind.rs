//! The kinds of settings. For each kind, `read` parses a value, and `show` formats it so that `read` accepts it.

use std::path::PathBuf;

use super::settings::Shown;
use super::{AuthMode, LogFormat};
use super::{parse_duration, parse_size, show_duration, show_size};

pub(super) mod address {
    use std::net::SocketAddr;

    use super::Shown;

    pub(in crate::config) fn read(typed: &str) -> Result<SocketAddr, String> {
        let refuse = || format!("{typed:?} is not an IP address with a port, such as 127.0.0.1:3100 or [::1]:3100");
        typed.parse().map_err(|_| refuse())
    }

    pub(in crate::config) fn show(value: &SocketAddr) -> Shown {
        Shown::Text(value.to_string())
    }
}

pub(super) mod optional_address {
    use std::net::SocketAddr;

    use super::{Shown, address};

    pub(in crate::config) fn read(typed: &str) -> Result<Option<SocketAddr>, String> {
        if typed.is_empty() { Ok(None) } else { address::read(typed).map(Some) }
    }

    pub(in crate::config) fn show(value: &Option<SocketAddr>) -> Shown {
        Shown::Text(value.as_ref().map(ToString::to_string).unwrap_or_default())
    }
}

pub(super) mod switch {
    use super::Shown;

    pub(in crate::config) fn read(typed: &str) -> Result<bool, String> {
        typed.parse().map_err(|_| format!("{typed:?} is neither true nor false"))
    }

    pub(in crate::config) fn show(value: &bool) -> Shown {
        Shown::Switch(*value)
    }
}

pub(super) mod text {
    use super::Shown;

    pub(in crate::config) fn read(typed: &str) -> Result<String, String> {
        Ok(typed.to_owned())
    }

    pub(in crate::config) fn show(value: &str) -> Shown {
        Shown::Text(value.to_owned())
    }
}

pub(super) mod path {
    use std::path::Path;

    use super::{PathBuf, Shown};

    pub(in crate::config) fn read(typed: &str) -> Result<PathBuf, String> {
        if typed.is_empty() { Err("the path is empty".to_owned()) } else { Ok(PathBuf::from(typed)) }
    }

    pub(in crate::config) fn show(value: &Path) -> Shown {
        Shown::Text(value.display().to_string())
    }
}

pub(super) mod optional_path {
    use super::{PathBuf, Shown};

    pub(in crate::config) fn read(typed: &str) -> Result<Option<PathBuf>, String> {
        Ok((!typed.is_empty()).then(|| PathBuf::from(typed)))
    }

    pub(in crate::config) fn show(value: &Option<PathBuf>) -> Shown {
        Shown::Text(value.as_ref().map(|path| path.display().to_string()).unwrap_or_default())
    }
}

pub(super) mod list {
    use super::Shown;

    pub(in crate::config) fn read(typed: &str) -> Result<Vec<String>, String> {
        Ok(typed.split(',').map(str::trim).filter(|item| !item.is_empty()).map(str::to_owned).collect())
    }

    pub(in crate::config) fn show(value: &[String]) -> Shown {
        Shown::List(value.to_vec())
    }
}

pub(super) mod globs {
    pub(in crate::config) use super::list::show;

    /// Reads a list. A comma within braces belongs to its glob or selector.
    pub(in crate::config) fn read(typed: &str) -> Result<Vec<String>, String> {
        let globs = logmesh_collect::split_outside_braces(typed).into_iter().map(str::trim);
        Ok(globs.filter(|glob| !glob.is_empty()).map(str::to_owned).collect())
    }
}

pub(super) mod parsed_list {
    use std::str::FromStr;

    use super::{Shown, list};

    pub(in crate::config) fn read<T: FromStr<Err = String>>(typed: &str) -> Result<Vec<T>, String> {
        list::read(typed)?.iter().map(|item| item.parse()).collect()
    }

    pub(in crate::config) fn show<T: ToString>(value: &[T]) -> Shown {
        Shown::List(value.iter().map(T::to_string).collect())
    }
}

pub(super) mod duration {
    use std::time::Duration;

    use super::{Shown, parse_duration, show_duration};

    pub(in crate::config) fn read(typed: &str) -> Result<Duration, String> {
        parse_duration(typed)
    }

    pub(in crate::config) fn show(value: &Duration) -> Shown {
        Shown::Text(show_duration(*value))
    }
}

pub(super) mod size {
    use super::{Shown, parse_size, show_size};

    pub(in crate::config) fn read<T: TryFrom<u64>>(typed: &str) -> Result<T, String> {
        T::try_from(parse_size(typed)?).map_err(|_| format!("{typed:?} is too large"))
    }

    pub(in crate::config) fn show<T: Copy + TryInto<u64>>(value: &T) -> Shown {
        Shown::Text(show_size((*value).try_into().unwrap_or(u64::MAX)))
    }
}

pub(super) mod count {
    use std::str::FromStr;

    use super::Shown;

    pub(in crate::config) fn read<T: FromStr>(typed: &str) -> Result<T, String> {
        typed.parse().map_err(|_| format!("{typed:?} is not a whole number, or too large"))
    }

    pub(in crate::config) fn show<T: Copy + TryInto<u64>>(value: &T) -> Shown {
        Shown::Number((*value).try_into().unwrap_or(u64::MAX))
    }
}

pub(super) mod log_format {
    use super::{LogFormat, Shown};

    pub(in crate::config) fn read(typed: &str) -> Result<LogFormat, String> {
        match typed {
            "text" => Ok(LogFormat::Text),
            "json" => Ok(LogFormat::Json),
            other => Err(format!("{other:?} is neither text nor json")),
        }
    }

    pub(in crate::config) fn show(value: &LogFormat) -> Shown {
        Shown::Text(
            match value {
                LogFormat::Text => "text",
                LogFormat::Json => "json",
            }
            .to_owned(),
        )
    }
}

pub(super) mod auth_mode {
    use super::{AuthMode, Shown};

    pub(in crate::config) fn read(typed: &str) -> Result<AuthMode, String> {
        match typed {
            "auto" => Ok(AuthMode::Auto),
            "tokens" => Ok(AuthMode::Tokens),
            "none" => Ok(AuthMode::None),
            other => Err(format!("{other:?} is not auto, tokens or none")),
        }
    }

    pub(in crate::config) fn show(value: &AuthMode) -> Shown {
        Shown::Text(format!("{value:?}").to_lowercase())
    }
}
