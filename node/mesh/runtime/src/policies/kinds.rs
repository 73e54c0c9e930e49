//! The kinds of policies, and what a restore, an erasure, a join and an undo do with each. A kind that lacks an answer does not compile.

use logmesh_protocol::{archive, placement};

macro_rules! kinds {
    ($($kind:ident: $prefix:expr, $one:expr, $restore:expr, $erasure:expr, $join:ident, $undo:ident;)*) => {
        /// A kind of policy.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum Kind {
            $(#[doc = concat!("Keys that begin with `", stringify!($prefix), "`.")] $kind),*
        }

        impl Kind {
            /// All kinds. A key has the first one whose prefix matches.
            pub const ALL: &[Self] = &[$(Self::$kind),*];

            /// Returns the declaration.
            pub const fn declared(self) -> Declared {
                use Erasure::{Blanked, Concealed, Forgotten, Reported};
                use Restore::{Merged, Rewound, Skipped};
                match self {
                    $(Self::$kind => Declared {
                        prefix: $prefix, one: $one, restore: $restore, erasure: $erasure, join: Join::$join, undo: Undo::$undo
                    }),*
                }
            }
        }
    };
}

kinds! {
    Token: "token/", "a token", Merged("tokens"), Reported, Refused, Never;
    EnrolmentKey: "forwarder/key/", "an enrolment key", Merged(ENROLMENT), Reported, Refused, Never;
    Revocation: "forwarder/", "an enrolment key", Merged(ENROLMENT), Reported, Allowed, Never;
    Change: "history/", "an entry of `logmesh history`", Merged("entries of the history"), Forgotten, Allowed, Never;
    Limit: "limit/", SETTING, Rewound("limits"), Reported, Refused, History;
    Rule: "rule/", "a rule of `logmesh rules`", Rewound("rules"), Reported, Refused, History;
    RuleMark: "rule-matched/", SETTING, Skipped, Reported, Allowed, Never;
    RuleReach: "rule-reach/", SETTING, Merged("times of dropped lines"), Reported, Allowed, Never;
    RuleGroup: "rule-group/", "a group of alerting rules", Rewound("groups of alerting rules"), Reported, Refused, Versions;
    Receiver: "receiver/", "a receiver", Rewound("receivers"), Reported, Refused, Never;
    Silence: "silence/", "a silence", Rewound("silences"), Blanked(&["/matchers", "/comment"]), UntilSilenceEnds, Never;
    View: "view/", "a view", Rewound("views"), Blanked(&["/name", PARAMETERS, "/question"]), Allowed, Versions;
    Dashboard: "dashboard/", "a dashboard", Rewound("versions of dashboards"),
        Blanked(&["/about/name", "/about/author", "/about/change", "/content"]), Refused, Versions;
    Baseline: "baseline/", "a baseline", Rewound("versions of baselines"), Concealed, Refused, History;
    Table: "table/", "a table", Rewound("pieces of tables"), Blanked(&["/about/name", "/about/author"]), Refused, Versions;
    Field: "field/", "a saved field", Rewound("saved fields"), Reported, Refused, Versions;
    Version: "version/", "an entry of `logmesh versions`", Rewound("earlier versions"), Forgotten, Allowed, Never;
    Owner: "owner/", "an owner of `logmesh apply`", Rewound("owners of objects"), Reported, Refused, Never;
    Assignment: "retention/assigned/", CLASS, Rewound("assignments of classes"), Reported, Refused, History;
    Eviction: "retention/evicted/", CLASS, Merged("warnings about evicted hours"), Reported, Refused, Never;
    Class: "retention/", CLASS, Skipped, Reported, Refused, History;
    Expiry: "expired/", SETTING, Merged("times of expired hours"), Reported, Allowed, Never;
    Uncollected: "uncollected/", SETTING, Merged("times of lines that were not collected"), Reported, Allowed, Never;
    Restoring: "restoring/", SETTING, Skipped, Reported, Allowed, Never;
    Shed: placement::SHED_PREFIX, SETTING, Skipped, Reported, Allowed, Never;
    Deletions: "deletions/", SETTING, Skipped, Reported, Refused, Never;
    TextAhead: "text-ahead/", SETTING, Skipped, Reported, Allowed, Never;
    Archive: archive::PREFIX, SETTING, Skipped, Reported, Allowed, Never;
    // A row of a later release.
    Unknown: "", SETTING, Merged("other policies"), Reported, Refused, Never;
}

impl Kind {
    /// Returns the kind of a key.
    pub fn of(key: &str) -> Self {
        Self::ALL.iter().copied().find(|kind| key.starts_with(kind.prefix())).unwrap_or(Self::Unknown)
    }

    /// Returns the beginning of its keys.
    pub const fn prefix(self) -> &'static str {
        self.declared().prefix
    }
}

/// The answers of a kind.
#[expect(missing_docs, reason = "the types explain the answers")]
pub struct Declared {
    prefix: &'static str,
    /// The name of one row in a message, such as `a view`.
    pub one: &'static str,
    pub restore: Restore,
    pub erasure: Erasure,
    pub join: Join,
    pub undo: Undo,
}

/// How a kind of policy is restored, with the name of its rows in the report.
#[derive(Clone, Copy)]
pub enum Restore {
    /// It is about the nodes of the old mesh, or is restored with the retention or the deletions.
    Skipped,
    /// The later change always wins.
    Merged(&'static str),
    /// A rewind takes later changes back.
    Rewound(&'static str),
}

/// The effect of an erasure on a row that quotes its text.
pub enum Erasure {
    /// The status names it. Only a person can change it, because the mesh would behave differently.
    Reported,
    /// The values at these JSON pointers lose the text.
    Blanked(&'static [&'static str]),
    /// The profile of a baseline keeps only hashes.
    Concealed,
    /// A past change is removed, because an undo must not restore a blanked value.
    Forgotten,
}

/// Whether `logmesh join` lets a node bring such a row into another mesh without `--force`.
pub enum Join {
    /// It changes nothing for the other hosts.
    Allowed,
    /// It would apply to all hosts.
    Refused,
    /// A silence is refused only while it is in force, because its row stays afterwards.
    UntilSilenceEnds,
}

/// How a change is taken back.
#[derive(PartialEq, Eq)]
pub enum Undo {
    /// Only by a further change.
    Never,
    /// By `logmesh undo`.
    History,
    /// By the kind's own command, from its earlier versions.
    Versions,
}

/// The JSON pointer of a value that is encoded like the parameters of a URL.
pub const PARAMETERS: &str = "/parameters";
const ENROLMENT: &str = "enrolment keys and revocations";
const CLASS: &str = "a retention class or its assignment";
const SETTING: &str = "a limit or another setting";
