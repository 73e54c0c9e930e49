//! The routes that change something, and those that list what they change.

use futures::future::{FutureExt, ready};
use logmesh_api::alerts::groups::GroupSpec;
use logmesh_api::alerts::{receivers, silences};
use logmesh_api::changes::{HISTORY_PATH, History, PastChange, UNDO_PATH};
use logmesh_api::members::{FORGET_PATH, Forgotten, LEAVE_PATH, Leaving};
use logmesh_api::{
    baselines, dashboards, deletions, fields, forwarding, hosts, limits, objects, retention, rules, settings, tables,
    tokens, transfer, versions, views,
};

use super::shapes::{Login, Session};
use crate::http;
use crate::http::route::{
    ADMIN, ALERT, BINARY, Content, DELETE, FORWARDER, LIST, ON_MEMBER, OPEN, PUSH, Parameter, QUERY, RANGE, Route,
    SAVE, TEXT, delete, flag, get, json, post, text, typed,
};

/// Returns all these routes.
pub(super) fn all() -> Vec<Route> {
    [
        records(),
        saved(),
        boards(),
        histories(),
        lookups(),
        alerts(),
        policies(),
        classes(),
        files(),
        access(),
        members(),
        transfers(),
    ]
    .concat()
}

fn records() -> Vec<Route> {
    let selection = [
        QUERY,
        text("text", "Instead of `query` and `end`, a text to delete everywhere. Only for admins."),
        text("start", "The start, in RFC 3339 or seconds. A query needs it."),
        text("end", "The end, which is included. The default is now."),
    ];
    vec![
        post(PUSH, "/logmesh/v1/lines", http::push::plain_lines, "push_lines")
            .about("Stores each line as a record. Further parameters are labels.")
            .with(&[text("service_name", "A label.").like("shop"), typed::<u8>("copies", "The copies to wait for.")])
            .with(&[flag("strict", "Answers with a 503 if fewer nodes have stored the records in time.")])
            .takes(TEXT),
        get(DELETE, deletions::STATUS_PATH, http::delete::erasure::status, "list_deletions")
            .about("Lists the deletions, and where their bytes remain.")
            .gives(json::<deletions::ErasureStatus>()),
        post(DELETE, deletions::STATUS_PATH, http::delete::erasure::create, "delete_records")
            .about("Hides records at once, and erases them after a day.")
            .with(&selection)
            .with(&[flag("secret", "Keeps the query secret."), flag("now", "Erases at once. Only for admins.")])
            .in_form()
            .gives(json::<deletions::RequestProgress>()),
        post(DELETE, deletions::PREVIEW_PATH, http::delete::erasure::preview, "preview_deletion")
            .about("Counts the records of a secret deletion.")
            .with(&selection)
            .in_form()
            .gives(json::<deletions::Preview>()),
        post(ADMIN, deletions::ERASE_PATH, http::delete::erasure::erase, "erase_now")
            .about("Erases the records of a deletion at once.")
            .with(&[text("request_id", "The id of the deletion.").required("")])
            .gives(json::<deletions::RequestProgress>()),
    ]
}

fn saved() -> Vec<Route> {
    vec![
        get(LIST, views::LIST_PATH, http::views::list, "list_views")
            .about("Lists the shared views.")
            .gives(json::<Vec<views::View>>()),
        post(SAVE, views::PATH, http::views::save, "save_view")
            .about("Saves a view, or replaces the one with that name.")
            .with(&[NAME, text("parameters", "The parameters of the page.").required("words=timeout"), TEAM])
            .with(&[
                text("question", "The question, which replaces the words and the measure in the parameters."),
                REPLACES,
            ])
            .in_form()
            .gives(json::<views::View>()),
        delete(SAVE, views::PATH, http::views::remove, "remove_view").about("Removes a view.").with(&[ID, REPLACES]),
        get(LIST, fields::LIST_PATH, http::saved_fields::list, "list_fields")
            .about("Lists the saved fields.")
            .gives(json::<Vec<fields::SavedField>>()),
        post(SAVE, fields::PATH, http::saved_fields::save, "save_field")
            .about("Saves a field for the lines of a selector.")
            .with(&[NAME, text("selector", "A stream selector. `{}` stands for all streams.").required("{}")])
            .with(&[TEAM, REPLACES])
            .with(
                &[text("expression", "A regular expression with a group of that name.").required("id=(?P<example>.)")],
            )
            .in_form()
            .gives(json::<fields::SavedField>()),
        delete(SAVE, fields::PATH, http::saved_fields::remove, "remove_field")
            .about("Removes a saved field.")
            .with(&[ID, REPLACES]),
        get(LIST, baselines::LIST_PATH, http::baselines::list, "list_baselines")
            .about("Lists the saved baselines.")
            .gives(json::<Vec<baselines::Baseline>>()),
        post(ALERT, baselines::PATH, http::baselines::save, "save_baseline")
            .about("Saves a baseline from a query, or from JSON lines in the body.")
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
        delete(ALERT, baselines::PATH, http::baselines::remove, "remove_baseline")
            .about("Removes a baseline.")
            .with(&[NAME, flag("forever", "Also removes the versions that an undo needs.")]),
    ]
}

fn boards() -> Vec<Route> {
    let (one, all) = (json::<dashboards::Saved>(), json::<Vec<dashboards::Saved>>());
    vec![
        get(LIST, dashboards::LIST_PATH, http::dashboards::list, "list_dashboards")
            .about("Lists the dashboards, without their panels.")
            .with(&[flag("removed", "Lists those that an undo can bring back.")])
            .gives(all),
        get(LIST, "/logmesh/v1/dashboards/{id}", http::dashboards::read, "read_dashboard")
            .about("Returns a dashboard.")
            .with(&[ID, text("version", "An earlier version.")])
            .gives(one),
        get(LIST, "/logmesh/v1/dashboards/{id}/history", http::dashboards::history, "list_dashboard_versions")
            .about("Lists its versions.")
            .with(&[ID])
            .gives(all),
        post(SAVE, dashboards::PATH, http::dashboards::save, "save_dashboard")
            .about("Saves a dashboard.")
            .with(&[TEAM])
            .takes(json::<dashboards::Save>())
            .gives(one),
        delete(SAVE, dashboards::PATH, http::dashboards::remove, "remove_dashboard")
            .about("Removes a dashboard.")
            .with(&[ID, VERSION, flag("forever", "Also removes the versions that an undo needs.")])
            .gives(one),
        post(SAVE, dashboards::UNDO_PATH, http::dashboards::undo, "undo_dashboard")
            .about("Takes back the client's last change of a dashboard.")
            .with(&[ID, VERSION, OF, TO])
            .gives(one),
    ]
}

fn histories() -> Vec<Route> {
    let undos = [
        post(SAVE, versions::UNDO_PATH, http::versions::undo, "undo_version")
            .about("Takes back the client's last change of a view or a saved field."),
        post(ALERT, versions::GROUP_UNDO_PATH, http::versions::undo, "undo_group")
            .about("Takes back the client's last change of a group of rules."),
    ];
    let list = get(LIST, versions::LIST_PATH, http::versions::list, "list_versions")
        .about("Lists the versions of views, saved fields and groups of rules, the latest first.")
        .with(&[
            text("kind", "`view`, `field` or `group`."),
            text("id", "One of them, whose versions get their content."),
        ])
        .gives(json::<Vec<versions::Saved>>());
    undos
        .map(|undo| undo.with(&[ID, VERSION, OF, TO]).gives(json::<versions::Saved>()))
        .into_iter()
        .chain([list])
        .collect()
}

fn lookups() -> Vec<Route> {
    let (one, csv) = (json::<tables::SavedTable>(), Content { media_type: "text/csv", ..TEXT });
    vec![
        get(LIST, tables::LIST_PATH, http::tables::list, "list_tables")
            .about("Lists the tables for lookups.")
            .with(&[flag("history", "Lists all their versions, also those of removed tables."), TEAM])
            .gives(json::<Vec<tables::SavedTable>>()),
        get(LIST, tables::PATH, http::tables::read, "read_table")
            .about("Returns a table. A cell that could be a formula begins with an apostrophe.")
            .with(&[NAME, text("version", "An earlier version."), TEAM])
            .gives(csv),
        post(SAVE, tables::PATH, http::tables::save, "save_table")
            .about("Saves a table, or replaces the one with that name.")
            .with(&[NAME, flag("shared", "Lets tokens with selectors use it. Only for admins."), TEAM, VERSION])
            .takes(csv)
            .gives(one),
        delete(SAVE, tables::PATH, http::tables::remove, "remove_table")
            .about("Removes a table.")
            .with(&[NAME, flag("forever", "Also removes the versions that an undo needs."), TEAM, VERSION])
            .gives(one),
        post(SAVE, tables::UNDO_PATH, http::tables::undo, "undo_table")
            .about("Takes back the last change of a table.")
            .with(&[NAME, TO, TEAM])
            .gives(one),
    ]
}

fn alerts() -> Vec<Route> {
    vec![
        get(LIST, silences::PATH, http::silences::list, "list_silences")
            .about("Lists the silences.")
            .gives(json::<Vec<silences::Silence>>()),
        post(ALERT, silences::PATH, http::silences::add, "add_silence")
            .about("Adds a silence, or replaces the one with these matchers.")
            .takes(json::<silences::NewSilence>())
            .gives(json::<silences::Silence>()),
        delete(ALERT, silences::PATH, http::silences::remove, "remove_silence").about("Ends a silence.").with(&[ID]),
        get(ADMIN, receivers::PATH, http::receivers::list, "list_receivers")
            .about("Lists the receivers of alerts, without their secrets.")
            .gives(json::<Vec<receivers::ListedReceiver>>()),
        post(ADMIN, receivers::PATH, http::receivers::add, "add_receiver")
            .about("Adds a receiver.")
            .with(&[REPLACE])
            .takes(json::<receivers::NewReceiver>())
            .gives(json::<receivers::ListedReceiver>()),
        delete(ADMIN, receivers::PATH, http::receivers::remove, "remove_receiver")
            .about("Removes a receiver.")
            .with(&[NAME]),
        post(ADMIN, receivers::TRIAL_PATH, http::receivers::trial, "try_receivers")
            .about("Sends a test message.")
            .with(&[text("name", "One receiver. The default is all.")])
            .gives(json::<Vec<receivers::Trial>>()),
        get(LIST, receivers::DELIVERY_PATH, http::receivers::delivery, "show_delivery")
            .about("Says whether alerts reach their receivers.")
            .gives(json::<receivers::Delivery>()),
        post(LIST, receivers::DELIVERY_PATH, http::receivers::recipients, "find_recipients")
            .about("Says which receivers would get the alerts of a group.")
            .takes(json::<GroupSpec>())
            .gives(json::<Vec<receivers::Recipients>>()),
    ]
}

fn policies() -> Vec<Route> {
    let (tenant, limit) = (text("tenant", "One tenant. The default is all."), NAME.required("query.range_max"));
    let value = text("value", "The value, as in the configuration file.").required("30d");
    vec![
        get(ADMIN, settings::PATH, http::settings::list, "list_settings")
            .about("Lists the mesh-wide settings.")
            .gives(json::<settings::Settings>()),
        post(ADMIN, settings::PATH, http::settings::change, "set_setting")
            .about("Changes a mesh-wide setting.")
            .changes(|app, uri| ready(http::settings::read(app, uri)).boxed())
            .with(&[NAME.required("mesh.retention"), value])
            .gives(json::<settings::Settings>()),
        get(ADMIN, limits::PATH, http::limits::list, "list_limits")
            .about("Lists the limits.")
            .with(&[tenant])
            .gives(json::<limits::Limits>()),
        post(ADMIN, limits::PATH, http::limits::change, "set_limit")
            .about("Changes a limit.")
            .changes(|_, uri| ready(http::limits::read_setting(uri)).boxed())
            .with(&[tenant, limit, value])
            .gives(json::<limits::Limits>()),
        delete(ADMIN, limits::PATH, http::limits::change, "unset_limit")
            .about("Returns a limit to its default.")
            .changes(|_, uri| ready(http::limits::read_removal(uri)).boxed())
            .with(&[tenant, limit])
            .gives(json::<limits::Limits>()),
        get(ADMIN, rules::PATH, http::rules::list, "list_rules")
            .about("Lists the rules that change arriving records.")
            .gives(json::<Vec<rules::ListedRule>>()),
        post(ADMIN, rules::PATH, http::rules::change, "add_rule")
            .about("Adds a rule for arriving records.")
            .changes(|app, uri| http::rules::read_addition(app, uri).boxed())
            .with(&[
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
                REPLACE,
            ]),
        delete(ADMIN, rules::PATH, http::rules::change, "remove_rule")
            .about("Removes a rule.")
            .changes(|app, uri| ready(http::rules::read_removal(app, uri)).boxed())
            .with(&[NAME]),
        get(ADMIN, HISTORY_PATH, http::changes::history, "list_changes")
            .about("Lists the latest changes.")
            .gives(json::<History>()),
        post(ADMIN, UNDO_PATH, http::changes::undo, "undo")
            .about("Takes back the last change.")
            .undoes()
            .with(&[text("id", "The change that must be the last one.")])
            .gives(json::<PastChange>()),
    ]
}

fn classes() -> Vec<Route> {
    let (class, tenant) =
        (text("class", "Its name.").required("short"), text("tenant", "The tenant.").required("shop"));
    let routes = [
        get(ADMIN, retention::CLASSES_PATH, http::retention::list, "list_retention")
            .about("Lists the retention classes and their assignments."),
        post(ADMIN, retention::CLASSES_PATH, http::retention::change, "set_class")
            .about("Creates or changes a retention class.")
            .changes(|app, uri| ready(http::retention::read_class(app, uri)).boxed())
            .with(&[
                class,
                text("keep", "How long the nodes keep records.").like("7d"),
                text("budget", "The disk budget of each node, or `none`."),
                text("archive", "The age up to which the archive keeps records, or `none`."),
            ]),
        post(ADMIN, retention::APPLY_PATH, http::retention::change, "apply_class")
            .about("Ends the waits of a class.")
            .changes(|app, uri| http::retention::read_confirmation(app, uri).boxed())
            .with(&[class, text("terms", "The terms that the preview has shown.")]),
        post(ADMIN, retention::ASSIGNMENTS_PATH, http::retention::change, "assign_class")
            .about("Assigns new records to a class.")
            .changes(|_, uri| ready(http::retention::read_assignment(uri)).boxed())
            .with(&[class, tenant, SELECTOR]),
        delete(ADMIN, retention::ASSIGNMENTS_PATH, http::retention::change, "unassign_class")
            .about("Ends an assignment.")
            .changes(|app, uri| ready(http::retention::read_removal(app, uri)).boxed())
            .with(&[tenant, SELECTOR]),
    ];
    routes.map(|route| route.gives(json::<retention::Retention>())).into()
}

fn files() -> Vec<Route> {
    vec![
        post(ON_MEMBER, objects::COMPARE_PATH, http::objects::compare, "compare_objects")
            .about("Lists the objects of the mesh, and says which of the given ones differ. Changes nothing.")
            .takes(json::<Vec<objects::Object>>())
            .gives(json::<objects::Comparison>()),
        post(ON_MEMBER, objects::BATCH_PATH, http::objects::change, "change_objects")
            .about("Saves or removes the first of the given objects with one change, and says how many.")
            .takes(json::<objects::Batch>())
            .gives(json::<objects::BatchProgress>()),
        get(LIST, objects::OWNERS_PATH, http::objects::list, "list_owners")
            .about("Lists the objects that files manage, without their content.")
            .gives(json::<Vec<objects::Object>>()),
        post(ON_MEMBER, objects::OWNERS_PATH, http::objects::own, "set_owner")
            .about("Gives objects to an owner, or releases them.")
            .takes(json::<objects::Ownership>()),
    ]
}

fn access() -> Vec<Route> {
    vec![
        get(ADMIN, tokens::PATH, http::tokens::list, "list_tokens")
            .about("Lists the tokens.")
            .gives(json::<Vec<tokens::Grant>>()),
        post(ADMIN, tokens::PATH, http::tokens::create, "create_token")
            .about("Creates a token. Only this answer has its secret.")
            .with(&[
                typed::<Vec<String>>("right", "push, read, save, alert, delete, metrics or admin.").required("read"),
                typed::<Vec<String>>("tenant", "The tenants. The default is `default`."),
                flag("all_tenants", "Makes it valid for all tenants."),
                SELECTOR,
                text("expires", "Its lifetime.").like("30d"),
                text("name", "A name for the audit trail."),
            ])
            .gives(json::<tokens::NewToken>()),
        delete(ADMIN, tokens::PATH, http::tokens::revoke, "revoke_token").about("Revokes a token.").with(&[ID]),
        get(OPEN, "/logmesh/v1/login", http::login::describe, "describe_login")
            .about("Says how to sign in.")
            .gives(json::<Login>()),
        post(OPEN, "/logmesh/v1/login", http::login::exchange, "sign_in")
            .about("Gets a token from the provider of OpenID Connect.")
            .with(&["code", "code_verifier", "redirect_uri", "nonce"].map(|name| text(name, "For a first token.")))
            .with(&[text("refresh_token", "For a further token.")])
            .in_form()
            .gives(json::<Session>()),
        get(ON_MEMBER, hosts::KEYS_PATH, http::hosts::list_keys, "list_keys")
            .about("Lists the enrolment keys.")
            .gives(json::<Vec<hosts::ListedKey>>()),
        post(ON_MEMBER, hosts::KEYS_PATH, http::hosts::create_key, "create_key")
            .about("Creates an enrolment key. Only this answer has its secret.")
            .takes(json::<hosts::KeyTerms>())
            .gives(json::<hosts::ListedKey>()),
        delete(ON_MEMBER, hosts::KEYS_PATH, http::hosts::revoke_key, "revoke_key")
            .about("Revokes an enrolment key.")
            .with(&[text("key", "Its name or id.").required("web"), flag("hosts", "Also revokes its hosts.")])
            .gives(json::<hosts::ListedKey>()),
    ]
}

fn members() -> Vec<Route> {
    let answer = json::<forwarding::Answer>();
    vec![
        get(LIST, hosts::PATH, http::hosts::list, "list_hosts")
            .about("Lists members and forwarders.")
            .gives(json::<Vec<hosts::Host>>()),
        post(ON_MEMBER, hosts::REVOKE_PATH, http::hosts::revoke, "revoke_host")
            .about("Revokes a forwarder.")
            .with(&[text("host", "Its name or id.").required("web-1")])
            .gives(json::<Vec<hosts::Host>>()),
        post(ON_MEMBER, hosts::DISCARD_PATH, http::hosts::discard, "discard_host_records")
            .about("Gives up the refused and lost records of a forwarder.")
            .with(&[text("host", "Its name or id.").required("web-1"), flag("dry_run", "Changes nothing.")])
            .gives(json::<hosts::Host>()),
        post(ON_MEMBER, hosts::RESEND_PATH, http::hosts::resend, "resend_host_records")
            .about("Makes forwarders send the records that a restored mesh lacks.")
            .with(&[
                text("since", "Also those that they have sent in this last time, such as `6h`."),
                flag("skip", "Does without them instead."),
                text("backup", "Only notes that a backup of this time was restored. The body lists its forwarders."),
                flag("dry_run", "Changes nothing."),
            ])
            .gives(json::<hosts::Resending>()),
        post(ON_MEMBER, FORGET_PATH, http::admin::forget, "forget_member")
            .about("Gives up a member whose disk is lost, or the damaged batches of this node.")
            .with(&[
                text("node", "Its name or id. Required without `damaged`.").like("db-1"),
                flag(
                    "damaged",
                    "Accepts the loss of this node's store, or of the damaged batches that it has not got again.",
                ),
                flag("force", "Does so even if the member is live, or if an absent one may have the batches."),
            ])
            .gives(json::<Forgotten>()),
        post(ON_MEMBER, LEAVE_PATH, http::admin::leave, "leave")
            .about("Takes this node out of the mesh.")
            .gives(json::<Leaving>()),
        delete(ON_MEMBER, LEAVE_PATH, http::admin::rejoin, "rejoin")
            .about("Lets a node that has left join again.")
            .gives(json::<Leaving>()),
        post(FORWARDER, forwarding::ENROL_PATH, http::forwarders::enrol, "enrol")
            .about("Exchanges an enrolment key for the credential of a forwarder.")
            .gives(answer)
            .takes(json::<forwarding::Enrolment>()),
        post(FORWARDER, forwarding::REPORT_PATH, http::forwarders::report, "report")
            .about("Takes the report of a forwarder.")
            .gives(answer)
            .takes(BINARY),
        post(FORWARDER, logmesh_api::deposits::PATH, http::forwarders::deposits::take, "deposit")
            .about("Takes the counts of a forwarder's rules, and the positions of its collection.")
            .gives(answer)
            .takes(BINARY),
        post(FORWARDER, forwarding::BATCHES_PATH, http::forwarders::batches, "forward_batches")
            .about("Stores the batches of a forwarder.")
            .gives(answer)
            .takes(BINARY),
    ]
}

fn transfers() -> Vec<Route> {
    let [start, end] = ["start", "end"].map(|name| text(name, "A time. The default is no limit."));
    let source = text("source", "The name of the backup or the archive. The default is any.");
    let records = [start, end, typed::<Vec<String>>("tenant", "The tenants. The default is all."), source];
    vec![
        get(ADMIN, transfer::INVENTORY_PATH, http::transfer::inventory, "read_inventory")
            .about("Lists the batches for a backup.")
            .with(&[flag("for_restore", "Does not count unfinished restores as gaps.")])
            .gives(BINARY),
        get(ADMIN, transfer::SNAPSHOT_PATH, http::transfer::snapshot, "read_state")
            .about("Returns the state for a backup.")
            .gives(BINARY),
        post(ADMIN, transfer::EXTENTS_PATH, http::transfer::extents, "read_extents")
            .about("Returns records for a backup.")
            .takes(BINARY)
            .gives(BINARY),
        post(ADMIN, transfer::COMPARE_PATH, http::transfer::compare_archive, "compare_archive")
            .about("Lists the hours of a backup of which the archive has more.")
            .takes(BINARY)
            .gives(BINARY),
        post(ON_MEMBER, transfer::STATE_PATH, http::transfer::restore_state, "restore_state")
            .about("Merges the state of a backup.")
            .takes(BINARY)
            .gives(BINARY)
            .with(&[flag("dry_run", "Changes nothing."), text("archive", "`take` or `drill`.")]),
        post(ON_MEMBER, transfer::OBJECT_PATH, http::transfer::restore_object, "restore_object")
            .about("Stores an object of a backup.")
            .takes(BINARY)
            .gives(BINARY)
            .with(&[NAME, typed::<Vec<String>>("tenant", "The only tenants to restore.")]),
        get(ON_MEMBER, transfer::ARCHIVE_PATH, http::transfer::offer_archive, "offer_archive")
            .about("Says whether a restore can take over the archive.")
            .with(&[text("id", "The id of the archive."), typed::<Vec<String>>("member", "The members in the backup.")])
            .gives(json::<transfer::ArchiveOffer>()),
        post(ON_MEMBER, transfer::ARCHIVE_PATH, http::transfer::end_restore, "end_restore")
            .about("Lets the mesh catch up with its archive after a restore.")
            .with(&[flag("again", "Catches up even if it has done so.")]),
        post(ON_MEMBER, transfer::PENDING_PATH, http::transfer::set_pending, "begin_pending")
            .about("Makes answers incomplete while a restore sends these records.")
            .gives(json::<transfer::Pending>())
            .with(&records),
        delete(ON_MEMBER, transfer::PENDING_PATH, http::transfer::set_pending, "end_pending")
            .about("Ends the restores of these records, also if they were interrupted.")
            .gives(json::<transfer::Pending>())
            .with(&records),
    ]
}

const NAME: Parameter = text("name", "The name.").required("example");
const ID: Parameter = text("id", "The id in the list.").required("");
const VERSION: Parameter = text("version", "The version that must be the present one.");
const REPLACES: Parameter = text("version", "The value of `saved` that it must have. If empty, it must not exist.");
const OF: Parameter = text("of", "The version whose change to take back instead. Later changes stay.");
const TO: Parameter = text("to", "The version to restore instead.");
const SELECTOR: Parameter = text("selector", "A stream selector. The default is all streams.").like("{app=\"shop\"}");
const REPLACE: Parameter = flag("replace", "Replaces the one with that name.");
const TEAM: Parameter = text("team", "The selector of the tokens to which it belongs. Only for admins.");
