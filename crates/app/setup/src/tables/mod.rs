//! Plans tables.

mod stored;
mod updates;

use iam::reconcile::is_same_policy;
use serde_json::Value;
use setup_file::{FieldPath, PolicyDocument, TableSetup};
use tenancy::policy::PolicyKind;
use types::{ErrorKind, TableName};

use self::stored::StoredTable;
pub(crate) use self::stored::export;
use self::updates::TableUpdates;
use crate::access::{AccessSetting, AccessTarget};
use crate::faces::FaceRequest;
use crate::failure::{StepFailure, StepResult};
use crate::plan::{FileTenant, PlanSubject, SetupPlanner, StepAction, StepPhase};

/// The file's table with its billing: the one that it names, else the stored one, else on demand.
fn with_billing(given: &TableSetup, stored: &TableSetup) -> TableSetup {
    let implied = given.provisioned_throughput.as_ref().map(|_| "PROVISIONED");
    let mode = given.billing_mode.as_deref().or(implied).or(stored.billing_mode.as_deref());
    let mode = mode.unwrap_or("PAY_PER_REQUEST");
    let kept = stored.provisioned_throughput.clone().filter(|_| mode == "PROVISIONED");
    TableSetup {
        billing_mode: Some(mode.to_owned()),
        provisioned_throughput: given.provisioned_throughput.clone().or(kept),
        ..given.clone()
    }
}

/// The input of CreateTable, without a policy.
fn create_input(name: &str, table: &TableSetup) -> StepResult<Value> {
    let table = TableSetup {
        table_name: Some(name.to_owned()),
        local_secondary_indexes: table.local_secondary_indexes.clone().filter(|it| !it.is_empty()),
        global_secondary_indexes: table
            .global_secondary_indexes
            .clone()
            .filter(|it| !it.is_empty()),
        resource_policy: None,
        time_to_live_specification: None,
        point_in_time_recovery_specification: None,
        ..table.clone()
    };
    serde_json::to_value(table).map_err(StepFailure::internal)
}

impl SetupPlanner<'_> {
    pub(crate) async fn tables(&mut self, tenant: &FileTenant<'_>) -> StepResult<()> {
        let path = tenant.path.join("tables");
        let declared = &tenant.setup.tables;
        if self.control.tables.is_none() {
            if !declared.is_empty() {
                self.refuse(&path, "this cluster's metadata store takes no tables");
            }
            return Ok(());
        }
        for (name, table) in declared {
            Box::pin(self.table(tenant, &path.join(name), name, table)).await?;
        }
        if self.terms.prunes && tenant.exists {
            let stored = stored::names(self.faces, tenant.account()).await?;
            self.keep_data(
                tenant,
                "table",
                stored.iter().map(String::as_str).filter(|it| !declared.contains_key(*it)),
            );
        }
        Ok(())
    }

    async fn table(
        &mut self,
        tenant: &FileTenant<'_>,
        path: &FieldPath,
        name: &str,
        given: &TableSetup,
    ) -> StepResult<()> {
        if given.table_name.as_ref().is_some_and(|it| it != name) {
            self.refuse(&path.join("TableName"), format!("the table is listed as {name}"));
        }
        let stored = match tenant.exists && TableName::new(name).is_ok() {
            true => StoredTable::read(self.faces, tenant.account(), name).await?,
            false => None,
        };
        if stored.as_ref().is_some_and(|it| !it.is_active) {
            let message = format!("the table {name} is being filled or deleted");
            return Err(StepFailure::new(ErrorKind::Unavailable, message));
        }
        let subject = tenant.subject("table", name, stored.is_some());
        let stored = stored.map(|it| it.setup).unwrap_or_default();
        let wanted = with_billing(given, &stored);
        let mut input = create_input(name, &wanted)?;
        if self.accept(path, api_dynamodb::check_new_table(input.to_string().as_bytes())).is_none()
        {
            return Ok(());
        }
        let policy = self.table_policy(tenant, path, &stored, &wanted).await?;
        let mut found = TableUpdates::default();
        if subject.exists {
            found.compare_definition(&stored, &wanted);
            let target = AccessTarget::Table(TableName::new(name).map_err(StepFailure::internal)?);
            let mut set =
                |field, setting| self.add_access(&subject, field, target.clone(), setting);
            match policy {
                PolicyStep::None => {}
                PolicyStep::Put(text) => set("ResourcePolicy", AccessSetting::Policy(Some(text))),
                PolicyStep::Delete => set("no ResourcePolicy", AccessSetting::Policy(None)),
            }
            if let Some(tags) = found.tags.take() {
                set("Tags", AccessSetting::Tags(tags));
            }
        } else {
            if let PolicyStep::Put(text) = policy {
                input["ResourcePolicy"] = text.into();
            }
            self.add(
                StepPhase::Tables,
                &subject,
                "",
                StepAction::Send(FaceRequest::table("CreateTable", &input)),
            );
        }
        found.compare_services(&stored, &wanted);
        for (field, cause) in found.faults {
            self.refuse(&path.join(field), cause);
        }
        for update in found.updates {
            self.update_table(&subject, update.field, update.operation, update.input);
        }
        for mut input in found.new_indexes {
            input["TableName"] = name.into();
            let action = StepAction::Send(FaceRequest::table("UpdateTable", &input));
            self.add(StepPhase::Indexes, &subject, "GlobalSecondaryIndexes", action);
        }
        if self.terms.prunes || given.global_secondary_indexes.is_some() {
            for index in found.other_indexes {
                self.keep(&subject, &format!("the file lacks its index {index}, and removes none"));
            }
        }
        Ok(())
    }

    async fn table_policy(
        &mut self,
        tenant: &FileTenant<'_>,
        table: &FieldPath,
        stored: &TableSetup,
        wanted: &TableSetup,
    ) -> StepResult<PolicyStep> {
        let stored = stored.resource_policy.as_ref().map(PolicyDocument::text);
        let text = match &wanted.resource_policy {
            Some(policy) if !policy.is_empty() => tenant.numbers.fill_policy(policy),
            given if stored.is_some() && (given.is_some() || self.terms.prunes) => {
                return Ok(PolicyStep::Delete);
            }
            _ => return Ok(PolicyStep::None),
        };
        let is_stored = stored.is_some_and(|stored| is_same_policy(&stored, &text));
        if !is_stored || self.terms.prunes {
            let path = table.join("ResourcePolicy");
            if self
                .check_policy(&path, &text, PolicyKind::Table)
                .await?
                .is_some_and(|it| it.is_public())
            {
                self.refuse(&path, "the policy of a table cannot be public");
            }
        }
        Ok(if is_stored { PolicyStep::None } else { PolicyStep::Put(text) })
    }

    fn update_table(
        &mut self,
        subject: &PlanSubject<'_>,
        field: &str,
        operation: &str,
        mut input: Value,
    ) {
        input["TableName"] = subject.name.into();
        self.add(
            StepPhase::Tables,
            subject,
            field,
            StepAction::Send(FaceRequest::table(operation, &input)),
        );
    }
}

enum PolicyStep {
    None,
    Put(String),
    Delete,
}
