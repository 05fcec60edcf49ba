"""The pages on queues: their list, messages and settings, and what they offer to whom."""

import json
from typing import Any

from harness.console.harness import ConsoleCase, Page, Visitor, admin, allow, client, link, main, new_tenant, new_user, unique, wait_for

SQS = client("sqs")


def offered(page: Page) -> set[str]:
    """The actions of a page's forms."""
    return {field["value"] for field in page.dom.all("input", name="_action")}


class Queues(ConsoleCase):
    def setUp(self) -> None:
        super().setUp()
        self.name = unique("jobs")
        self.path = link("/queues/queue", name=self.name)
        self.messages = link("/queues/messages", name=self.name)
        self.assert_done(self.console.submit("/queues", "CreateQueue", name=self.name))
        self.url = SQS.get_queue_url(QueueName=self.name)["QueueUrl"]

    def attributes(self) -> dict[str, str]:
        return SQS.get_queue_attributes(QueueUrl=self.url, AttributeNames=["All"])["Attributes"]

    def send(self, body: str = "job", **more: Any) -> None:
        SQS.send_message(**{"QueueUrl": self.url, "MessageBody": body} | more)

    def test_the_list_counts_the_messages_of_each_state(self) -> None:
        for delay_s in (0, 0, 0, 0, 0, 900):
            self.send(DelaySeconds=delay_s)
        SQS.receive_message(QueueUrl=self.url, MaxNumberOfMessages=2, VisibilityTimeout=900)
        [body] = self.console.get("/queues", search=self.name).dom.all("tbody")
        self.assertEqual([cell.text for cell in body.all("td")], ["none", "1", "3", "2"])
        self.assert_shows(Visitor(new_tenant(unique("tenant"))).get("/queues"), "No queues yet")

    def test_names(self) -> None:
        for name in (self.name, "a b", "a/b", "x" * 81):
            self.assert_refused(self.console.submit("/queues", "CreateQueue", name=name), "name")
        for name in ("", "missing", f"1/{self.name}"):
            self.assertEqual(self.console.get("/queues/queue", name=name).status, 404)
        self.assert_shows(self.console.submit("/queues", "CreateQueue", name=".."), ":..")

    def test_viewing_counts_no_receive_and_hides_nothing(self) -> None:
        SQS.set_queue_attributes(QueueUrl=self.url, Attributes={"ReceiveMessageWaitTimeSeconds": "20"})
        self.assert_shows(self.console.get(self.messages), "The queue is empty")
        for field, fields in (("body", {"body": ""}), ("body", {"body": "\x01"}), ("delay", {"body": "a", "delay": "901"})):
            self.assert_refused(self.console.submit(self.path, "SendQueueMessage", fields), field)
        self.assert_done(self.console.submit(self.path, "SendQueueMessage", body="late", delay="900"))
        long = "a" + "é" * 20_000
        self.send(long, MessageAttributes={"raw": {"DataType": "Binary", "BinaryValue": b"\0\xff\xfe"}})
        self.assertNotIn("éé", self.console.get(self.path).text)
        page = self.assert_shows(self.console.get(self.messages), "2 messages", "Delayed until", "never received", "only the beginning", "AP/+")
        self.assertNotIn(long, page.text)
        [message] = SQS.receive_message(QueueUrl=self.url, WaitTimeSeconds=0, MessageSystemAttributeNames=["All"])["Messages"]
        self.assertEqual(message["Attributes"]["ApproximateReceiveCount"], "1")
        self.assert_shows(self.console.get(self.messages), "In flight until", "received 1 time")

    def test_the_messages_come_in_pages_of_ten(self) -> None:
        for number in range(11):
            self.send(f"job-{number}.")
        first = self.assert_shows(self.console.get(self.messages), "10 messages on this page", "job-9.")
        second = self.assert_shows(self.console.get(first.links["Next"]), "1 message on this page", "job-10.")
        self.assertNotIn("Next", second.links)

    def test_an_old_form_undoes_no_change(self) -> None:
        shared = json.dumps({"Statement": allow("sqs:SendMessage") | {"Principal": "*"}})
        old = self.console.get(self.path)
        self.assert_refused(self.console.submit(self.path, "SaveQueueSettings", DelaySeconds="901"), "DelaySeconds")
        self.assert_refused(self.console.submit(self.path, "SaveQueuePolicy", policy="{"), "policy")
        self.assert_shows(self.console.submit(self.path, "SaveQueueSettings", MessageRetentionPeriod="1209600"), "14 days")
        self.assert_done(self.console.submit(self.path, "SaveQueuePolicy", policy=shared))
        for form in ("SaveQueueSettings", "SaveQueuePolicy"):
            self.assert_refused(self.console.post(self.path, form, old.values(form)), says="Another request has changed")
        stored = self.attributes()
        self.assertEqual((stored["MessageRetentionPeriod"], json.loads(stored["Policy"])), ("1209600", json.loads(shared)))
        self.assert_done(self.console.submit(self.path, "SaveQueuePolicy", policy=""))
        self.assertNotIn("Policy", self.attributes())

    def test_the_dead_letter_queue(self) -> None:
        dead = f"{self.name}-dead"
        self.assert_refused(self.console.submit(self.path, "SetDeadLetterQueue", target=dead), "target")
        self.assert_refused(self.console.submit(self.path, "SetDeadLetterQueue", target=self.name), "target")
        SQS.create_queue(QueueName=dead)
        self.assert_refused(self.console.submit(self.path, "SetDeadLetterQueue", target=dead, receipts="0"), "receipts")
        page = self.assert_done(self.console.submit(self.path, "SetDeadLetterQueue", target=dead, receipts="1"))
        self.assert_shows(page, f"After 1 receive, a message moves to {dead}")
        self.assertNotIn("StartMessageMove", offered(page))
        redrive = {"deadLetterTargetArn": self.attributes()["QueueArn"] + "-dead", "maxReceiveCount": 1}
        self.assertEqual(json.loads(self.attributes()["RedrivePolicy"]), redrive)
        self.send()
        SQS.receive_message(QueueUrl=self.url, VisibilityTimeout=0)
        for _ in range(3):
            self.assert_shows(self.console.get(self.messages), "received 1 time")
        SQS.receive_message(QueueUrl=self.url, VisibilityTimeout=0)
        target = self.assert_shows(self.console.get(page.links[dead]), f"is the dead-letter queue of {self.name}")
        self.assert_shows(self.console.get(target.links["View messages"]), f"Moved here from {self.name}")

        self.send(QueueUrl=f"{self.url}-dead")
        for field, value in (("destination", "missing"), ("destination", dead), ("rate", "501")):
            self.assert_refused(self.console.submit(page.links[dead], "StartMessageMove", {field: value}), field)
        self.assert_done(self.console.submit(page.links[dead], "StartMessageMove"))
        wait_for(lambda: "Moved 1 of 2 messages" in self.console.get(page.links[dead]).text, "the move")
        self.assert_shows(self.console.get(page.links[dead]), "Failed", "have no source")
        self.assert_shows(self.console.get(self.messages), "never received")
        self.assert_done(self.console.submit(self.path, "SetDeadLetterQueue", target=""))
        self.assertNotIn("RedrivePolicy", self.attributes())

    def test_a_move_that_passes_a_message_in_flight_is_not_done(self) -> None:
        dead = f"{self.name}-dead"
        dead_url = SQS.create_queue(QueueName=dead)["QueueUrl"]
        dead_path = link("/queues/queue", name=dead)
        self.assert_done(self.console.submit(self.path, "SetDeadLetterQueue", target=dead, receipts="1"))
        self.send(QueueUrl=dead_url)
        wait_for(lambda: admin("POST", "/workers/queue-moves/pause")["state"] == "paused", "the pause")
        try:
            self.assert_done(self.console.submit(dead_path, "StartMessageMove", destination=self.name))
            self.assertEqual(len(SQS.receive_message(QueueUrl=dead_url, VisibilityTimeout=600)["Messages"]), 1)
        finally:
            admin("POST", "/workers/queue-moves/resume")
        wait_for(lambda: "Incomplete" in self.console.get(dead_path).text, "the end of the move")
        self.assert_shows(self.console.get(dead_path), "Moved 0 of 1 message", "were in flight")

    def test_a_purge_and_a_deletion_need_the_name(self) -> None:
        self.send()
        for form in ("PurgeQueue", "DeleteQueue"):
            page = self.assert_refused(self.console.submit(self.path, form, confirm="jobs"), "confirm")
            self.assertEqual(page.text.count("This is not the queue's name."), 1)
        self.assertEqual(self.attributes()["ApproximateNumberOfMessages"], "1")
        self.assert_done(self.console.submit(self.path, "PurgeQueue", confirm=self.name))
        self.assertEqual(self.attributes()["ApproximateNumberOfMessages"], "0")
        self.assert_done(self.console.submit(self.path, "DeleteQueue", confirm=self.name))
        self.assertRaises(SQS.exceptions.QueueDoesNotExist, self.attributes)

    def test_the_pages_offer_what_policies_and_tags_allow(self) -> None:
        arn = self.attributes()["QueueArn"]
        of_team = allow("sqs:PurgeQueue") | {"Condition": {"StringEquals": {"aws:ResourceTag/team": "a"}}}
        sender = Visitor(new_user(unique("sender"), allow("sqs:SendMessage", arn), of_team))
        listed = self.assert_shows(sender.get("/queues"), self.name, "You may not see its details")
        self.assertEqual(offered(listed), set())
        [menu] = sender.get("/account").dom.all("nav", aria_label="Sections")
        self.assertEqual([entry.text for entry in menu.all("a")], ["Buckets", "Queues", "Access"])
        self.assertEqual(offered(sender.get(self.path)), {"SendQueueMessage"})
        self.assert_done(sender.submit(self.path, "SendQueueMessage", body="job"))
        SQS.tag_queue(QueueUrl=self.url, Tags={"team": "a"})
        self.assertEqual(offered(sender.get(self.path)), {"SendQueueMessage", "PurgeQueue"})
        deny = allow("sqs:SendMessage") | {"Effect": "Deny", "Principal": "*"}
        SQS.set_queue_attributes(QueueUrl=self.url, Attributes={"Policy": json.dumps({"Statement": deny})})
        self.assertEqual(offered(sender.get(self.path)), {"PurgeQueue"})

        founder = Visitor(new_user(unique("founder"), allow("sqs:CreateQueue", f"{arn}-*")))
        self.assert_done(founder.submit("/queues", "CreateQueue", name=f"{self.name}-own"))
        reader = Visitor(new_user(unique("reader"), allow(["sqs:Get*", "sqs:List*"])))
        self.assertEqual(offered(self.assert_shows(reader.get(self.path), "4 days")) | offered(reader.get("/queues")), set())


if __name__ == "__main__":
    main()
