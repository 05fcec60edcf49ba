//! The clients of DynamoDB: contested items, and transfers between accounts.
//!
//! Each transfer also puts a receipt. So the balances always have the same sum, and follow from the receipts.

use std::cell::RefCell;
use std::collections::BTreeMap;

use registers::{Content, What};
use serde_json::{Value, json};

use super::{Answer, Clients, Served};
use crate::ledger::RegisterKind;
use crate::site::Server;
use crate::{Checked, Finding};

const TABLE: &str = "table";
const ACCOUNTS: usize = 4;
const ATOMIC: &str = "transactions are atomic";

#[derive(Default)]
pub(super) struct TableState {
    /// All that were sent, by the key of their receipt.
    transfers: RefCell<BTreeMap<String, Transfer>>,
}

struct Transfer {
    from: usize,
    to: usize,
    amount: i64,
}

fn key(name: &str) -> Value {
    json!({"id": {"S": name}})
}

fn account(number: usize) -> String {
    format!("account-{number}")
}

fn number(value: impl ToString) -> Value {
    json!({"N": value.to_string()})
}

fn item(name: &str, content: Content) -> Value {
    json!({"id": {"S": name}, "n": number(content.0)})
}

fn number_in(item: &Value) -> Option<i64> {
    item["n"]["N"].as_str()?.parse().ok()
}

fn content_of(item: &Value) -> Option<Content> {
    number_in(item).map(|number| Content(number as u64))
}

impl Clients {
    async fn dynamodb(
        &self,
        server: &Server,
        operation: &str,
        input: Value,
        expected: &[&str],
    ) -> Checked<Answer> {
        self.call(server, "dynamodb", format!("DynamoDB_20120810.{operation}"), input, expected)
            .await
    }

    pub(super) async fn create_table(&self, server: &Server) -> Checked<Served> {
        let input = json!({
            "TableName": TABLE,
            "BillingMode": "PAY_PER_REQUEST",
            "KeySchema": [{"AttributeName": "id", "KeyType": "HASH"}],
            "AttributeDefinitions": [{"AttributeName": "id", "AttributeType": "S"}],
        });
        Ok(match self.dynamodb(server, "CreateTable", input, &["ResourceInUseException"]).await? {
            Answer::Refusal(_) => Ok(()),
            answer => answer.success().map(drop),
        })
    }

    async fn write_item(&self, server: &Server, name: &str, write: What) -> Checked<Served> {
        let (operation, mut input) = match write {
            What::Put(new) => ("PutItem", json!({"Item": item(name, new)})),
            What::PutNew(new) => (
                "PutItem",
                json!({"Item": item(name, new), "ConditionExpression": "attribute_not_exists(id)"}),
            ),
            What::Replace(old, new) => {
                let input = json!({
                    "Key": key(name),
                    "UpdateExpression": "SET n = :new",
                    "ConditionExpression": "n = :old",
                    "ExpressionAttributeValues": {":old": number(old.0), ":new": number(new.0)},
                });
                ("UpdateItem", input)
            }
            _ => ("DeleteItem", json!({"Key": key(name)})),
        };
        input["TableName"] = TABLE.into();
        let began = self.ledger.now();
        let answer =
            self.dynamodb(server, operation, input, &["ConditionalCheckFailedException"]).await?;
        self.record(RegisterKind::Item, name, began, write, &answer);
        Ok(answer.success().map(drop))
    }

    pub(crate) async fn put_item(&self, server: &Server) -> Checked<Served> {
        let serial = self.ledger.serial();
        self.write_item(server, &format!("kept-{serial}"), What::Put(Content(serial))).await
    }

    pub(crate) async fn get_item(&self, server: &Server) -> Checked<Served> {
        let name = self.contested_key(RegisterKind::Item);
        let began = self.ledger.now();
        let input = json!({"TableName": TABLE, "Key": key(&name), "ConsistentRead": true});
        let response = self.dynamodb(server, "GetItem", input, &[]).await?.success();
        Ok(response.map(|it| {
            self.ledger.done(
                RegisterKind::Item,
                &name,
                began,
                What::Saw(content_of(&it.json()["Item"])),
            )
        }))
    }

    pub(super) async fn use_contested_item(&self, server: &Server) -> Checked {
        let name = self.contested_key(RegisterKind::Item);
        let new = Content(self.ledger.serial());
        let write = match (self.site.dice.index(8), self.likely_value(RegisterKind::Item, &name)) {
            (0, _) => What::PutNew(new),
            (1 | 2, Some(old)) => What::Replace(old, new),
            (1..=3, _) => What::Put(new),
            (4, _) => What::Delete(None),
            _ => return self.get_item(server).await.map(drop),
        };
        self.write_item(server, &name, write).await.map(drop)
    }

    pub(super) async fn use_accounts(&self, server: &Server) -> Checked {
        if self.site.dice.happens(0.3) {
            self.sum_accounts(server).await
        } else {
            self.transfer(server).await
        }
    }

    async fn transfer(&self, server: &Server) -> Checked {
        let serial = self.ledger.serial();
        let from = self.site.dice.index(ACCOUNTS);
        let to = (from + 1 + self.site.dice.index(ACCOUNTS - 1)) % ACCOUNTS;
        let amount = serial as i64;
        let add = |number_of_account, amount: i64| {
            json!({"Update": {
                "TableName": TABLE,
                "Key": key(&account(number_of_account)),
                "UpdateExpression": "ADD n :amount",
                "ExpressionAttributeValues": {":amount": number(amount)},
            }})
        };
        let receipt = format!("receipt-{serial}");
        let put = json!({"Put": {"TableName": TABLE, "Item": item(&receipt, Content(serial))}});
        let input = json!({"TransactItems": [add(from, -amount), add(to, amount), put]});
        self.tables.transfers.borrow_mut().insert(receipt.clone(), Transfer { from, to, amount });
        let began = self.ledger.now();
        let answer = self.dynamodb(server, "TransactWriteItems", input, &[]).await?;
        self.record(RegisterKind::Item, &receipt, began, What::Put(Content(serial)), &answer);
        Ok(())
    }

    async fn sum_accounts(&self, server: &Server) -> Checked {
        let get = |number| json!({"Get": {"TableName": TABLE, "Key": key(&account(number))}});
        let input = json!({"TransactItems": (0..ACCOUNTS).map(get).collect::<Vec<_>>()});
        let answer = self.dynamodb(server, "TransactGetItems", input, &[]).await?;
        let Ok(response) = answer.success() else { return Ok(()) };
        let reply = response.json();
        let balance = |number: usize| number_in(&reply["Responses"][number]["Item"]).unwrap_or(0);
        match (0..ACCOUNTS).map(balance).sum() {
            0 => Ok(()),
            sum => {
                Err(Finding::new(ATOMIC, format!("the balances sum to {sum} at {server}: {reply}")))
            }
        }
    }

    /// No transfer may be under way, because a scan is no transaction.
    pub(super) async fn audit_table(&self, server: &Server) -> Checked<Served> {
        let began = self.ledger.now();
        let input = json!({"TableName": TABLE, "ConsistentRead": true});
        let reply = match self.dynamodb(server, "Scan", input, &[]).await?.success() {
            Ok(response) => response.json(),
            Err(why) => return Ok(Err(why)),
        };
        assert!(reply["LastEvaluatedKey"].is_null(), "the runs are too short for a second page");
        let entry = |item: &Value| Some((item["id"]["S"].as_str()?.to_owned(), content_of(item)?));
        let mut items: BTreeMap<_, _> =
            reply["Items"].as_array().into_iter().flatten().filter_map(entry).collect();
        let balances: Vec<i64> = (0..ACCOUNTS)
            .map(|number| items.remove(&account(number)).map_or(0, |it| it.0 as i64))
            .collect();
        self.ledger.listed(RegisterKind::Item, began, &items);

        let mut expected = vec![0; ACCOUNTS];
        for (_, transfer) in
            self.tables.transfers.borrow().iter().filter(|(it, _)| items.contains_key(*it))
        {
            expected[transfer.from] -= transfer.amount;
            expected[transfer.to] += transfer.amount;
        }
        if balances != expected {
            let evidence =
                format!("the balances are {balances:?}, and the receipts give {expected:?}");
            return Err(Finding::new(ATOMIC, evidence));
        }
        Ok(Ok(()))
    }
}
