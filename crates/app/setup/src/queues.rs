//! Plans and exports queues. Their attributes pass through to the face of SQS.

use std::collections::BTreeMap;
use std::sync::Arc;

use api_events::{PreviewError, preview_attributes, preview_tags};
use bucket_rules::EventTarget;
use events::{EventQueue, QUEUES_MAX, QueueSettings};
use iam::reconcile::is_same_policy;
use serde_json::{Value, json};
use setup_file::{FieldPath, QueueSetup};
use tenancy::RequestContext;
use tenancy::policy::{
    AccessRequest, Decision, KeyValues, NamedPolicy, ObjectState, Policies, Policy, PolicyKind,
    Subject, SubjectKind, decide,
};
use types::{AccountId, BucketName, ErrorKind, QueueName};

use crate::access::{AccessSetting, AccessTarget};
use crate::accounts::AccountNumbers;
use crate::faces::{FaceRequest, OperatorFaces};
use crate::failure::{StepFailure, StepResult, unless_code};
use crate::handles::SetupHandles;
use crate::identities::{plain_values, texts};
use crate::plan::{FileTenant, PlanSubject, SetupPlanner, StepAction, StepPhase};

pub(crate) const POLICY: &str = "Policy";
pub(crate) const REDRIVE: &str = "RedrivePolicy";
pub(crate) const REDRIVE_ALLOW: &str = "RedriveAllowPolicy";
/// The attributes that `--prune` removes if the file lacks them.
const PRUNED: [&str; 3] = [POLICY, REDRIVE, REDRIVE_ALLOW];

/// Each queue that a tenant has after the run, with the text of its policy.
pub(crate) type QueuePolicies = BTreeMap<String, Option<String>>;

/// One queue of the file.
struct FileQueue<'a> {
    subject: PlanSubject<'a>,
    name: QueueName,
    path: FieldPath,
    /// The attributes that the face shows.
    shown: BTreeMap<String, String>,
    stored: QueueSettings,
}

/// The face reads only the path.
fn url(account: AccountId, name: &str) -> String {
    format!("http://127.0.0.1/{account}/{name}")
}

/// The attributes that a client can set.
async fn attributes(
    faces: &OperatorFaces,
    queue: &EventQueue,
) -> StepResult<BTreeMap<String, String>> {
    let input =
        json!({ "QueueUrl": url(queue.tenant, queue.name.as_str()), "AttributeNames": ["All"] });
    let mut output =
        faces.ask(queue.tenant, &FaceRequest::queue("GetQueueAttributes", &input)).await?;
    let mut all: BTreeMap<String, String> =
        serde_json::from_value(output["Attributes"].take()).map_err(StepFailure::internal)?;
    all.retain(|name, _| {
        !(name.starts_with("Approximate") || name.ends_with("Timestamp") || name == "QueueArn")
    });
    Ok(all)
}

/// Decides as the gate will once the queue has this policy.
pub(crate) fn admits_events(
    control: &SetupHandles,
    account: AccountId,
    queue: &str,
    policy: &str,
    bucket: &BucketName,
) -> bool {
    // The queue's own check names the fault of a policy that cannot be parsed.
    let Ok(policy) = Policy::parse(policy, PolicyKind::Queue) else { return true };
    let policy = NamedPolicy { name: queue.to_owned(), policy: Arc::new(policy) };
    let mut keys = KeyValues::new();
    keys.push("aws:SourceArn", format!("arn:aws:s3:::{bucket}"));
    keys.push("aws:SourceAccount", account.to_string());
    keys.push("aws:PrincipalServiceName", "s3.amazonaws.com");
    let region = control.gate.region();
    let request = AccessRequest {
        subject: &Subject::new(None, SubjectKind::Service("s3.amazonaws.com")),
        action: "sqs:SendMessage",
        resource: &EventTarget::Queue(queue.to_owned()).arn(region, account),
        owner: account,
        region,
        context: &RequestContext {
            is_secure: true,
            ..RequestContext::at(control.runtime.clock.now())
        },
        keys: &keys,
        object: ObjectState::Irrelevant,
    };
    decide(&request, &Policies { resource: Some(&policy), ..Policies::default() }).decision
        == Decision::Allow
}

impl SetupPlanner<'_> {
    pub(crate) async fn queues(&mut self, tenant: &FileTenant<'_>) -> StepResult<QueuePolicies> {
        let stored = match tenant.exists {
            true => self.control.events.queues(Some(tenant.account())).await?,
            false => Vec::new(),
        };
        let undeclared = stored
            .iter()
            .map(|it| it.name.as_str())
            .filter(|it| !tenant.setup.queues.contains_key(*it));
        self.keep_data(tenant, "queue", undeclared);
        let mut after: BTreeMap<String, QueueSettings> =
            stored.iter().map(|it| (it.name.to_string(), it.settings.clone())).collect();
        let mut policies: QueuePolicies = after
            .iter()
            .map(|(name, it)| (name.clone(), it.policy.as_ref().map(|it| it.text.clone())))
            .collect();
        let mut redriven = Vec::new();
        for (name, setup) in &tenant.setup.queues {
            let path = tenant.path.join("queues").join(name);
            let Some(valid) = QueueName::new(name).ok().filter(|_| !name.ends_with(".fifo")) else {
                self.refuse(&path, "the name of a queue has 1 to 80 letters, digits, - and _, and FIFO queues are not implemented");
                continue;
            };
            let found = stored.iter().find(|queue| queue.name == valid);
            let queue = FileQueue {
                subject: tenant.subject("queue", name, found.is_some()),
                name: valid.clone(),
                path,
                shown: match found {
                    Some(found) => attributes(self.faces, found).await?,
                    None => BTreeMap::new(),
                },
                stored: found.map(|it| it.settings.clone()).unwrap_or_default(),
            };
            let policy = policies.entry(name.clone()).or_default();
            let former = policy.clone().map(|text| ((tenant.account(), name.clone()), text));
            self.former_queue_policies.extend(former);
            let settings = Box::pin(self.queue(&queue, setup, policy)).await?;
            if settings.redrive != queue.stored.redrive {
                redriven.push((queue.path, valid));
            }
            after.insert(name.clone(), settings);
        }
        if after.len() > QUEUES_MAX && after.len() > stored.len() {
            let count = after.len();
            let cause = format!("the tenant would have {count} queues, and can have {QUEUES_MAX}");
            self.refuse(&tenant.path.join("queues"), cause);
        }
        for (path, name) in redriven {
            let Some(redrive) = after.get(name.as_str()).and_then(|it| it.redrive.as_ref()) else {
                continue;
            };
            let former = stored.iter().find(|queue| queue.name == redrive.target);
            if former.is_some_and(|it| !it.settings.takes_dead_letters_of(&name)) {
                let of = |queue: &QueueName, field| {
                    tenant.subject("queue", queue.as_str(), true).setting(field)
                };
                self.add_need(of(&name, REDRIVE), of(&redrive.target, REDRIVE_ALLOW));
            }
            let target = after.get(redrive.target.as_str()).filter(|_| redrive.target != name);
            if !target.is_some_and(|it| it.takes_dead_letters_of(&name)) {
                let cause = format!(
                    "{} must be another queue whose RedriveAllowPolicy admits this one",
                    redrive.target
                );
                self.refuse(&path.join("Attributes").join(REDRIVE), cause);
            }
        }
        Ok(policies)
    }

    /// Returns the queue's settings after the run, and puts the text of its policy into `policy`.
    async fn queue(
        &mut self,
        queue: &FileQueue<'_>,
        setup: &QueueSetup,
        policy: &mut Option<String>,
    ) -> StepResult<QueueSettings> {
        let subject = &queue.subject;
        let tenant = subject.tenant;
        let mut settings = queue.stored.clone();
        let mut changed = BTreeMap::new();
        let mut attributes = setup.attributes.clone();
        attributes.retain(|_, value| !value.is_null());
        if self.terms.prunes {
            for name in PRUNED {
                attributes.entry(name.to_owned()).or_insert_with(|| "".into());
            }
        }
        for (name, value) in &attributes {
            let path = queue.path.join("Attributes").join(name);
            let text = match value {
                Value::String(text) => tenant.numbers.fill(text),
                Value::Object(members) if members.is_empty() => String::new(),
                other => tenant.numbers.fill(&other.to_string()),
            };
            let is_shown = is_same_policy(queue.shown.get(name).map_or("", String::as_str), &text);
            let before = settings.clone();
            if name != POLICY && !is_shown {
                let attribute = json!({ name: text });
                let events = &self.control.events;
                match preview_attributes(events, tenant.account(), &attribute, &mut settings).await
                {
                    Ok(()) => {}
                    Err(PreviewError::Refused(cause)) => self.refuse(&path, cause),
                    Err(PreviewError::Unavailable(cause)) => {
                        return Err(StepFailure::new(ErrorKind::Unavailable, cause));
                    }
                }
            } else if name == POLICY && !text.is_empty() && (!is_shown || self.terms.prunes) {
                self.check_queue_policy(&path, &text).await?;
            }
            if name == POLICY {
                *policy = Some(text.clone()).filter(|text| !text.is_empty());
            }
            // A new queue has the defaults of the cluster's format, so it gets all attributes.
            if !is_shown && (name == POLICY || settings != before || !subject.exists) {
                changed.insert(name.as_str(), text);
            }
        }
        if let Some(tags) = &setup.tags {
            let preview = preview_tags(&json!(texts(tags)), &mut settings);
            self.accept(&queue.path.join("Tags"), preview);
        }
        let new_policy = changed.get(POLICY).filter(|text| !text.is_empty()).map(|_| POLICY);
        if new_policy.is_some() {
            self.new_queue_policies.insert((tenant.account(), subject.name.to_owned()));
        }
        if let Some(setting) = settings.setting_of_format_4().or(new_policy)
            && !self.control.events.is_format_4().await?
        {
            self.refuse(
                &queue.path,
                format!("{setting} needs format 4: run `undercroft upgrade finalize` first"),
            );
        }
        self.queue_steps(queue, changed, &settings);
        Ok(settings)
    }

    async fn check_queue_policy(&mut self, path: &FieldPath, text: &str) -> StepResult<()> {
        let policy = self.check_policy(path, text, PolicyKind::Queue).await?;
        if policy.is_some_and(|policy| policy.needs_format_5())
            && !tenancy::formats::is_format_5(&*self.control.kv).await?
        {
            let cause = "a statement without the ARN of a queue as its Resource needs format 5: run `undercroft upgrade \
                         finalize` first";
            self.refuse(path, cause.to_owned());
        }
        Ok(())
    }

    fn queue_steps(
        &mut self,
        queue: &FileQueue<'_>,
        mut changed: BTreeMap<&str, String>,
        settings: &QueueSettings,
    ) {
        let tags = &settings.tags;
        let subject = &queue.subject;
        let url = url(subject.tenant.account(), subject.name);
        if subject.exists {
            let target = || AccessTarget::Queue(queue.name.clone());
            if let Some(text) = changed.remove(POLICY) {
                let policy = AccessSetting::Policy(Some(text).filter(|text| !text.is_empty()));
                self.add_access(subject, POLICY, target(), policy);
            }
            if *tags != queue.stored.tags {
                self.add_access(subject, "Tags", target(), AccessSetting::Tags(tags.clone()));
            }
        }
        let mut send = |phase, field: &str, operation: &str, input: Value| {
            self.add(
                phase,
                subject,
                field,
                StepAction::Send(FaceRequest::queue(operation, &input)),
            );
        };
        if let Some(redrive) = changed.remove(REDRIVE) {
            let input = json!({ "QueueUrl": url, "Attributes": { REDRIVE: redrive } });
            send(StepPhase::DeadLetters, REDRIVE, "SetQueueAttributes", input);
        }
        if !subject.exists {
            let input = json!({ "QueueName": subject.name, "Attributes": changed, "tags": tags });
            return send(StepPhase::Queues, "", "CreateQueue", input);
        }
        // Each has its own step, because a start may keep some of them.
        for (name, text) in changed {
            let is_shorter =
                name == "MessageRetentionPeriod" && settings.retention_s < queue.stored.retention_s;
            let remark =
                if is_shorter { " (the shorter retention deletes older messages)" } else { "" };
            let input = json!({ "QueueUrl": url, "Attributes": { name: text } });
            send(StepPhase::Queues, &format!("{name}{remark}"), "SetQueueAttributes", input);
        }
    }
}

pub(crate) async fn export(
    control: &SetupHandles,
    faces: &OperatorFaces,
    numbers: AccountNumbers,
) -> StepResult<BTreeMap<String, QueueSetup>> {
    let mut queues = BTreeMap::new();
    for queue in control.events.queues(Some(numbers.own)).await? {
        let shown = unless_code(attributes(faces, &queue).await, &["QueueDoesNotExist"])?;
        let Some(shown) = shown else { continue };
        let mut setup = QueueSetup::default();
        for (name, text) in shown {
            let object = serde_json::from_str(&text).ok().filter(Value::is_object);
            let mut value = object.unwrap_or(text.into());
            numbers.make_portable(&mut value);
            setup.attributes.insert(name, value);
        }
        setup.tags = Some(plain_values(queue.settings.tags)).filter(|tags| !tags.is_empty());
        queues.insert(queue.name.to_string(), setup);
    }
    Ok(queues)
}
