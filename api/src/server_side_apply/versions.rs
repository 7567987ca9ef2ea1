//! Managed fields of a kind whose versions have different fields. Each manager owns fields of the
//! version in which it wrote, so a change is compared once in each of those versions.
use super::field_set::FieldSet;
use super::managed_fields::{FieldManager, ManagedFields, Manager};
use super::schema_path::SchemaPath;
use super::{Translation, apply_translated, merge, without_unowned};
use crate::kind::ConversionWebhook;
use crate::status::Status;
use serde_json::Value;

/// The versions of a custom kind. `convert` returns its objects in the given API version.
pub struct Versions<'a, C> {
    pub webhook: &'a ConversionWebhook,
    pub convert: C,
}

impl<C, F> Versions<'_, C>
where
    C: Fn(Vec<Value>, String) -> F,
    F: Future<Output = Result<Vec<Value>, Status>>,
{
    /// As `server_side_apply::apply`.
    ///
    /// # Errors
    /// 409 for a conflict, or the error of a conversion.
    pub async fn apply(
        &self,
        live: &Value,
        config: &Value,
        writer: FieldManager<'_>,
    ) -> Result<Value, Status> {
        let translation = self.translate(live, config, writer).await?;
        let schema = self.schema(writer.api_version);
        let new = apply_translated(schema, Some(live), config, writer, &translation)?;
        self.take_changed_fields(live, new, writer).await
    }

    /// Takes the fields that differ between `old` and `new` from the managers of other versions.
    ///
    /// # Errors
    /// 409 if they own any, unless the writer forces; or the error of a conversion.
    pub async fn take_changed_fields(
        &self,
        old: &Value,
        mut new: Value,
        writer: FieldManager<'_>,
    ) -> Result<Value, Status> {
        // Metadata is the same in all versions.
        if content(old).eq(content(&new)) {
            return Ok(new);
        }
        let written = new.clone();
        let own = Manager::applier(writer);
        let mut managers = ManagedFields::of(&written);
        for version in self.other_versions(&managers, writer) {
            let both = (self.convert)(vec![old.clone(), written.clone()], version.clone()).await?;
            let difference =
                without_unowned(merge::compare(self.schema(&version), &both[0], &both[1]));
            let mut of_version = managers.split_off(&version);
            of_version.resolve_conflicts(&own, &difference, &FieldSet::default(), writer.force)?;
            managers.append(of_version);
        }
        managers.write(old, &mut new);
        Ok(new)
    }

    /// Converts only if the applier changes its version or omits a field.
    async fn translate(
        &self,
        live: &Value,
        config: &Value,
        writer: FieldManager<'_>,
    ) -> Result<Translation, Status> {
        let mut managers = ManagedFields::of(live);
        let own = Manager::applier(writer);
        let mut translation = Translation::default();
        let Some((version, mut last)) = managers.remove(&own) else { return Ok(translation) };
        if version != writer.api_version && self.webhook.versions.schemas.contains_key(&version) {
            last = self.equivalent_fields(live, (version, &last), writer).await?;
        }

        let mut wanted = FieldSet::default();
        merge::collect_fields(self.schema(writer.api_version), config, &mut wanted);
        if !wanted.is_superset(&last) {
            for version in self.other_versions(&managers, writer) {
                let of_version = managers.split_off(&version);
                let owned = of_version.sets().fold(FieldSet::default(), |all, set| all.union(set));
                let owned = self.equivalent_fields(live, (version, &owned), writer).await?;
                translation.owned = translation.owned.union(&owned);
            }
        }
        translation.last = Some(last);
        Ok(translation)
    }

    /// The fields of the writer's version that change if `fields` of `version` are removed.
    async fn equivalent_fields(
        &self,
        live: &Value,
        (version, fields): (String, &FieldSet),
        writer: FieldManager<'_>,
    ) -> Result<FieldSet, Status> {
        let schema = self.schema(&version);
        let mut both = (self.convert)(vec![live.clone()], version).await?;
        let mut present = FieldSet::default();
        merge::collect_fields(schema, &both[0], &mut present);
        let rest = merge::remove(schema, &both[0], None, &present.intersection(fields));
        both.push(rest.unwrap_or_else(|| both[0].clone()));

        // Both return, so that what a round trip loses does not look like a change.
        let both = (self.convert)(both, writer.api_version.to_owned()).await?;
        let schema = self.schema(writer.api_version);
        let difference = without_unowned(merge::compare(schema, &both[0], &both[1]));
        Ok(difference.removed.union(&difference.modified))
    }

    /// The versions that managers name and that the kind still has, except the writer's.
    fn other_versions(
        &self,
        managers: &ManagedFields<'_>,
        writer: FieldManager<'_>,
    ) -> Vec<String> {
        let is_other = |version: &&String| *version != writer.api_version && managers.uses(version);
        self.webhook.versions.schemas.keys().filter(is_other).cloned().collect()
    }

    fn schema(&self, version: &str) -> SchemaPath<'_> {
        let schema = self.webhook.versions.schemas.get(version);
        schema.map_or(SchemaPath::Untyped, |schema| SchemaPath::Custom(schema.root(), true))
    }
}

fn content(object: &Value) -> impl Iterator<Item = (&String, &Value)> {
    object.as_object().into_iter().flatten().filter(|(name, _)| *name != "metadata")
}
