//! The operations that change something, and those that list what they change.

use logmesh_api::alerts::groups::GroupSpec;
use logmesh_api::alerts::{receivers, silences};
use logmesh_api::changes::{HISTORY_PATH, History, PastChange, UNDO_PATH};
use logmesh_api::members::{FORGET_PATH, Forgotten, LEAVE_PATH, Leaving};
use logmesh_api::{
    baselines, dashboards, deletions, fields, forwarding, hosts, limits, retention, rules, settings, tokens, transfer,
    views,
};

use super::operation::{BINARY, Operation, Parameter, QUERY, RANGE, TEXT, change, flag, json, operation, text, typed};
use super::shapes::{Login, Session};

/// Returns all these operations.
pub(super) fn all() -> Vec<Operation> {
    [records(), saved(), boards(), alerts(), policies(), classes(), access(), members(), transfers()].concat()
}

fn records() -> Vec<Operation> {
    let selection = [
        QUERY,
        text("text", "Instead of `query` and `end`, a text to delete everywhere. Only for admins."),
        text("start", "The start, in RFC 3339 or seconds. A query needs it."),
        text("end", "The end, which is included. The default is now."),
    ];
    vec![
        operation(
            "post",
            "/logmesh/v1/lines",
            "push_lines",
            "Stores each line as a record. Further parameters are labels.",
        )
        .with(&[text("service_name", "A label.").like("shop"), typed::<u8>("copies", "The copies to wait for.")])
        .with(&[flag("strict", "Answers with a 503 if fewer nodes have stored the records in time.")])
        .takes(TEXT),
        operation(
            "get",
            deletions::STATUS_PATH,
            "list_deletions",
            "Lists the deletions, and where their bytes remain.",
        )
        .gives(json::<deletions::ErasureStatus>()),
        operation(
            "post",
            deletions::STATUS_PATH,
            "delete_records",
            "Hides records at once, and erases them after a day.",
        )
        .with(&selection)
        .with(&[flag("secret", "Keeps the query secret."), flag("now", "Erases at once. Only for admins.")])
        .in_form()
        .gives(json::<deletions::RequestProgress>()),
        operation("post", deletions::PREVIEW_PATH, "preview_deletion", "Counts the records of a secret deletion.")
            .with(&selection)
            .in_form()
            .gives(json::<deletions::Preview>()),
        operation("post", deletions::ERASE_PATH, "erase_now", "Erases the records of a deletion at once.")
            .with(&[text("request_id", "The id of the deletion.").required("")])
            .gives(json::<deletions::RequestProgress>()),
    ]
}

fn saved() -> Vec<Operation> {
    vec![
        operation("get", views::LIST_PATH, "list_views", "Lists the shared views.").gives(json::<Vec<views::View>>()),
        operation("post", views::PATH, "save_view", "Saves a view, or replaces the one with that name.")
            .with(&[NAME, text("parameters", "The parameters of the page.").required("words=timeout")])
            .in_form()
            .gives(json::<views::View>()),
        operation("delete", views::PATH, "remove_view", "Removes a view.").with(&[ID]),
        operation("get", fields::LIST_PATH, "list_fields", "Lists the saved fields.")
            .gives(json::<Vec<fields::SavedField>>()),
        operation("post", fields::PATH, "save_field", "Saves a field for the lines of a selector.")
            .with(&[NAME, text("selector", "A stream selector. `{}` stands for all streams.").required("{}")])
            .with(
                &[text("expression", "A regular expression with a group of that name.").required("id=(?P<example>.)")],
            )
            .in_form()
            .gives(json::<fields::SavedField>()),
        operation("delete", fields::PATH, "remove_field", "Removes a saved field.").with(&[ID]),
        operation("get", baselines::LIST_PATH, "list_baselines", "Lists the saved baselines.")
            .gives(json::<Vec<baselines::Baseline>>()),
        operation(
            "post",
            baselines::PATH,
            "save_baseline",
            "Saves a baseline from a query, or from JSON lines in the body.",
        )
        .with(&RANGE)
        .with(&[
            NAME,
            QUERY,
            text("file", "Instead of `query`, the name of the file in the body."),
            text("prefix", "A prefix for the fields of the file."),
            typed::<u32>("lines", "The number of lines of which the body is a sample."),
            text("each", "A field whose values are groups."),
            text("fields", "The only fields to save, with commas between them."),
            text("ignore", "Fields to leave out."),
            text("unit", "A field such as the id of a user. One line of each value counts."),
            REPLACE,
        ])
        .takes(TEXT)
        .gives(json::<baselines::Saved>()),
        operation("delete", baselines::PATH, "remove_baseline", "Removes a baseline.")
            .with(&[NAME, flag("forever", "Also removes the versions that an undo needs.")]),
    ]
}

fn boards() -> Vec<Operation> {
    let (one, all) = (json::<dashboards::Saved>(), json::<Vec<dashboards::Saved>>());
    let version = text("version", "The version that must be the present one.");
    vec![
        operation("get", dashboards::LIST_PATH, "list_dashboards", "Lists the dashboards, without their panels.")
            .with(&[flag("removed", "Lists those that an undo can bring back.")])
            .gives(all),
        operation("get", "/logmesh/v1/dashboards/{id}", "read_dashboard", "Returns a dashboard.")
            .with(&[ID, text("version", "An earlier version.")])
            .gives(one),
        operation("get", "/logmesh/v1/dashboards/{id}/history", "list_dashboard_versions", "Lists its versions.")
            .with(&[ID])
            .gives(all),
        operation("post", dashboards::PATH, "save_dashboard", "Saves a dashboard.")
            .takes(json::<dashboards::Save>())
            .gives(one),
        operation("delete", dashboards::PATH, "remove_dashboard", "Removes a dashboard.")
            .with(&[ID, version, flag("forever", "Also removes the versions that an undo needs.")])
            .gives(one),
        operation("post", dashboards::UNDO_PATH, "undo_dashboard", "Takes back the last change of a dashboard.")
            .with(&[ID, version, text("to", "The version to restore instead.")])
            .gives(one),
    ]
}

fn alerts() -> Vec<Operation> {
    vec![
        operation("get", silences::PATH, "list_silences", "Lists the silences.")
            .gives(json::<Vec<silences::Silence>>()),
        operation("post", silences::PATH, "add_silence", "Adds a silence, or replaces the one with these matchers.")
            .takes(json::<silences::NewSilence>())
            .gives(json::<silences::Silence>()),
        operation("delete", silences::PATH, "remove_silence", "Ends a silence.").with(&[ID]),
        operation("get", receivers::PATH, "list_receivers", "Lists the receivers of alerts, without their secrets.")
            .gives(json::<Vec<receivers::ListedReceiver>>()),
        operation("post", receivers::PATH, "add_receiver", "Adds a receiver.")
            .with(&[REPLACE])
            .takes(json::<receivers::NewReceiver>())
            .gives(json::<receivers::ListedReceiver>()),
        operation("delete", receivers::PATH, "remove_receiver", "Removes a receiver.").with(&[NAME]),
        operation("post", receivers::TRIAL_PATH, "try_receivers", "Sends a test message.")
            .with(&[text("name", "One receiver. The default is all.")])
            .gives(json::<Vec<receivers::Trial>>()),
        operation("get", receivers::DELIVERY_PATH, "show_delivery", "Says whether alerts reach their receivers.")
            .gives(json::<receivers::Delivery>()),
        operation(
            "post",
            receivers::DELIVERY_PATH,
            "find_recipients",
            "Says which receivers would get the alerts of a group.",
        )
        .takes(json::<GroupSpec>())
        .gives(json::<Vec<receivers::Recipients>>()),
    ]
}

fn policies() -> Vec<Operation> {
    let (tenant, limit) = (text("tenant", "One tenant. The default is all."), NAME.required("query.range_max"));
    let value = text("value", "The value, as in the configuration file.").required("30d");
    vec![
        operation("get", settings::PATH, "list_settings", "Lists the mesh-wide settings.")
            .gives(json::<settings::Settings>()),
        change("post", settings::PATH, "set_setting", "Changes a mesh-wide setting.")
            .with(&[NAME.required("mesh.retention"), value])
            .gives(json::<settings::Settings>()),
        operation("get", limits::PATH, "list_limits", "Lists the limits.")
            .with(&[tenant])
            .gives(json::<limits::Limits>()),
        change("post", limits::PATH, "set_limit", "Changes a limit.")
            .with(&[tenant, limit, value])
            .gives(json::<limits::Limits>()),
        change("delete", limits::PATH, "unset_limit", "Returns a limit to its default.")
            .with(&[tenant, limit])
            .gives(json::<limits::Limits>()),
        operation("get", rules::PATH, "list_rules", "Lists the rules that change arriving records.")
            .gives(json::<Vec<rules::ListedRule>>()),
        change("post", rules::PATH, "add_rule", "Adds a rule for arriving records.").with(&[
            NAME,
            tenant,
            SELECTOR,
            text("action", "`drop`, `sample` or `redact`.").required("redact"),
            typed::<u32>("one_in", "The number of matching records for each one that a sample keeps."),
            text("words", "A search that the dropped or sampled records must pass."),
            text("filter", "Stages of LogQL, instead of `words`."),
            text("regex", "The text to look for.").like("pin=[0-9]+"),
            text("preset", "A built-in pattern, instead of `regex`."),
            text("replacement", "The text that replaces a match."),
        ]),
        change("delete", rules::PATH, "remove_rule", "Removes a rule.").with(&[NAME]),
        operation("get", HISTORY_PATH, "list_changes", "Lists the latest changes.").gives(json::<History>()),
        change("post", UNDO_PATH, "undo", "Takes back the last change.")
            .with(&[text("id", "The change that must be the last one.")])
            .gives(json::<PastChange>()),
    ]
}

fn classes() -> Vec<Operation> {
    let (class, tenant) =
        (text("class", "Its name.").required("short"), text("tenant", "The tenant.").required("shop"));
    let operations = [
        operation(
            "get",
            retention::CLASSES_PATH,
            "list_retention",
            "Lists the retention classes and their assignments.",
        ),
        change("post", retention::CLASSES_PATH, "set_class", "Creates or changes a retention class.").with(&[
            class,
            text("keep", "How long the nodes keep records.").like("7d"),
            text("budget", "The disk budget of each node, or `none`."),
            text("archive", "The age up to which the archive keeps records, or `none`."),
        ]),
        change("post", retention::APPLY_PATH, "apply_class", "Ends the waits of a class.")
            .with(&[class, text("terms", "The terms that the preview has shown.")]),
        change("post", retention::ASSIGNMENTS_PATH, "assign_class", "Assigns new records to a class.")
            .with(&[class, tenant, SELECTOR]),
        change("delete", retention::ASSIGNMENTS_PATH, "unassign_class", "Ends an assignment.")
            .with(&[tenant, SELECTOR]),
    ];
    operations.map(|operation| operation.gives(json::<retention::Retention>())).into()
}

fn access() -> Vec<Operation> {
    vec![
        operation("get", tokens::PATH, "list_tokens", "Lists the tokens.").gives(json::<Vec<tokens::Grant>>()),
        operation("post", tokens::PATH, "create_token", "Creates a token. Only this answer has its secret.")
            .with(&[
                typed::<Vec<String>>("right", "push, read, save, alert, delete, metrics or admin.").required("read"),
                typed::<Vec<String>>("tenant", "The tenants. The default is `default`."),
                flag("all_tenants", "Makes it valid for all tenants."),
                SELECTOR,
                text("expires", "Its lifetime.").like("30d"),
                text("name", "A name for the audit trail."),
            ])
            .gives(json::<tokens::NewToken>()),
        operation("delete", tokens::PATH, "revoke_token", "Revokes a token.").with(&[ID]),
        operation("get", "/logmesh/v1/login", "describe_login", "Says how to sign in.").gives(json::<Login>()),
        operation("post", "/logmesh/v1/login", "sign_in", "Gets a token from the provider of OpenID Connect.")
            .with(&["code", "code_verifier", "redirect_uri", "nonce"].map(|name| text(name, "For a first token.")))
            .with(&[text("refresh_token", "For a further token.")])
            .in_form()
            .gives(json::<Session>()),
        operation("get", hosts::KEYS_PATH, "list_keys", "Lists the enrolment keys.")
            .gives(json::<Vec<hosts::ListedKey>>()),
        operation("post", hosts::KEYS_PATH, "create_key", "Creates an enrolment key. Only this answer has its secret.")
            .takes(json::<hosts::KeyTerms>())
            .gives(json::<hosts::ListedKey>()),
        operation("delete", hosts::KEYS_PATH, "revoke_key", "Revokes an enrolment key.")
            .with(&[text("key", "Its name or id.").required("web"), flag("hosts", "Also revokes its hosts.")])
            .gives(json::<hosts::ListedKey>()),
    ]
}

fn members() -> Vec<Operation> {
    let forward = |path, id, summary| operation("post", path, id, summary).gives(json::<forwarding::Answer>());
    vec![
        operation("get", hosts::PATH, "list_hosts", "Lists members and forwarders.").gives(json::<Vec<hosts::Host>>()),
        operation("post", hosts::REVOKE_PATH, "revoke_host", "Revokes a forwarder.")
            .with(&[text("host", "Its name or id.").required("web-1")])
            .gives(json::<Vec<hosts::Host>>()),
        operation("post", FORGET_PATH, "forget_member", "Gives up a member whose disk is lost.")
            .with(&[text("node", "Its name or id.").required("db-1"), flag("force", "Does so even if it is live.")])
            .gives(json::<Forgotten>()),
        operation("post", LEAVE_PATH, "leave", "Takes this node out of the mesh.").gives(json::<Leaving>()),
        operation("delete", LEAVE_PATH, "rejoin", "Lets a node that has left join again.").gives(json::<Leaving>()),
        forward(forwarding::ENROL_PATH, "enrol", "Exchanges an enrolment key for the credential of a forwarder.")
            .takes(json::<forwarding::Enrolment>()),
        forward(forwarding::REPORT_PATH, "report", "Takes the report of a forwarder.").takes(BINARY),
        forward(forwarding::BATCHES_PATH, "forward_batches", "Stores the batches of a forwarder.").takes(BINARY),
    ]
}

fn transfers() -> Vec<Operation> {
    let post = |path, id, summary| operation("post", path, id, summary).takes(BINARY).gives(BINARY);
    vec![
        operation("get", transfer::INVENTORY_PATH, "read_inventory", "Lists the batches for a backup.").gives(BINARY),
        operation("get", transfer::SNAPSHOT_PATH, "read_state", "Returns the state for a backup.").gives(BINARY),
        post(transfer::EXTENTS_PATH, "read_extents", "Returns records for a backup."),
        post(transfer::STATE_PATH, "restore_state", "Merges the state of a backup.")
            .with(&[flag("dry_run", "Changes nothing."), text("archive", "`take` or `drill`.")]),
        post(transfer::OBJECT_PATH, "restore_object", "Stores an object of a backup.")
            .with(&[NAME, typed::<Vec<String>>("tenant", "The only tenants to restore.")]),
        operation("get", transfer::ARCHIVE_PATH, "offer_archive", "Says whether a restore can take over the archive.")
            .with(&[text("id", "The id of the archive."), typed::<Vec<String>>("member", "The members in the backup.")])
            .gives(json::<transfer::ArchiveOffer>()),
        operation(
            "post",
            transfer::ARCHIVE_PATH,
            "end_restore",
            "Lets the mesh catch up with its archive after a restore.",
        )
        .with(&[flag("again", "Catches up even if it has done so.")]),
    ]
}

const NAME: Parameter = text("name", "The name.").required("example");
const ID: Parameter = text("id", "The id in the list.").required("");
const SELECTOR: Parameter = text("selector", "A stream selector. The default is all streams.").like("{app=\"shop\"}");
const REPLACE: Parameter = flag("replace", "Replaces the one with that name.");
