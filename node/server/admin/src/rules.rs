//! Connects the rules that drop and sample with saved fields.

use logmesh_api::fields::SavedField;
use logmesh_intake::rules::Definition;
use logmesh_query::saved_fields::SavedFields;
use logmesh_runtime::policies::{PolicyTable, kinds};

/// Translates the words of a rule with the present definitions of the fields that its tenant has saved.
pub fn with_saved_fields(table: &PolicyTable, definition: Definition) -> Result<Definition, String> {
    let (Some(words), None) = (&definition.words, &definition.filter) else { return Ok(definition) };
    let all = table.with_prefix(kinds::Kind::Field.prefix()).filter_map(|(_, text)| serde_json::from_str(text).ok());
    let tenants =
        definition.tenant.clone().map_or_else(|| all.map(|it: SavedField| it.tenant).collect(), |one| vec![one]);
    let saved = Vec::from_iter(SavedFields::of(table).visible(&tenants, None).into_iter().map(|(_, field)| field));
    let filter = Definition::filter_for(words, &saved)?;
    if definition.tenant.is_none() && filter != Definition::filter_for(words, &[])? {
        return Err("words: they test a field that a tenant has saved; name that tenant, or write a filter".to_owned());
    }
    Ok(Definition { filter: Some(filter), ..definition })
}
