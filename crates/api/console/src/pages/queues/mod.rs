//! The list of queues, and the pages of one. They speak the API of SQS, and offer only what the visitor may do.
//!
//! A queue's name goes into the query, because `..` is a valid name.

mod client;
mod dead_letters;
mod list;
mod messages;
mod queue;
mod settings;

use super::buckets::actions;
use crate::files::embed;
use crate::routes::Audience::SignedIn;
use crate::routes::{FormAction, MenuSection, Route};

const LIST: &[FormAction] = actions! {
    "CreateQueue" "The queue was created." list::create;
};

const QUEUE: &[FormAction] = actions! {
    "SendQueueMessage" "The message was sent." messages::send;
    "StartMessageMove" "The move has started." dead_letters::start;
    "CancelMessageMove" "The move was stopped." dead_letters::cancel;
    "SaveQueueSettings" "The settings were saved." settings::save_numbers;
    "SetDeadLetterQueue" "The dead-letter queue was saved." settings::set_dead_letter_queue;
    "SaveQueuePolicy" "The queue's policy was saved." settings::save_policy;
    "PurgeQueue" "All messages were deleted." queue::purge;
    "DeleteQueue" "The queue was deleted." queue::delete;
};

pub(super) static SECTION: MenuSection = MenuSection {
    name: "queues",
    routes: &[
        Route::page("/queues", "Queues", SignedIn, |visit| Box::pin(list::show(visit)), LIST),
        Route::page(
            "/queues/queue",
            "Queue",
            SignedIn,
            |visit| Box::pin(queue::show(visit)),
            QUEUE,
        ),
        Route::page(
            "/queues/messages",
            "QueueMessages",
            SignedIn,
            |visit| Box::pin(messages::show(visit)),
            &[],
        ),
    ],
    files: embed![
        "templates/queues/list.html",
        "templates/queues/queue.html",
        "templates/queues/dead_letters.html",
        "templates/queues/messages.html",
    ],
};
