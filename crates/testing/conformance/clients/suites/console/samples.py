"""Fills a new server with the data of a small firm. The tour of the console shows it."""

import json
import math
import random
import struct
import time
import zlib
from concurrent.futures import ThreadPoolExecutor
from typing import Any

from harness.console.harness import ENDPOINT, Identity, admin, allow, client, data, new_tenant, new_user

KIB, MIB = 1 << 10, 1 << 20
FOLDER = "2026/iceland/"
PHOTO = f"{FOLDER}glacier-lagoon.png"
LONG_BUCKET = "customer-support-attachments-eu-central-production-archive"
LONG_KEY = "tickets/Re: Fwd: <urgent> Größenänderung & 請求書/" + "scan_0042_" * 12 + ".pdf"
LONG_USER = "continuous-integration-runner-for-the-nightly-release-builds"
LONG_QUEUE = "invoices_" * 8 + "retries"
FIRST_ORDER = {"customer": {"S": "ada@example.com"}, "order": {"N": "1041"}}


def landscape(seed: int, width: int = 720, height: int = 450) -> bytes:
    """A PNG of mountain ridges under an evening sky."""
    chance = random.Random(seed)
    ridges = []
    for depth in range(4):
        waves = [(chance.uniform(0, 7), 2.1**octave / 130, 34 / 1.9**octave) for octave in range(5)]
        base = height * (0.45 + 0.13 * depth)
        tops = [base + sum(size * math.sin(shift + x * rate) for shift, rate, size in waves) for x in range(width)]
        ridges.append((tops, bytes((120 - 32 * depth, 135 - 30 * depth, 170 - 34 * depth))))
    rows = []
    for y in range(height):
        glow = min(1, y / (height * 0.55))
        pixels = [bytes((int(70 + 180 * glow), int(115 + 85 * glow), int(185 - 25 * glow)))] * width
        for tops, colour in ridges:
            pixels = [colour if y > top else pixel for top, pixel in zip(tops, pixels)]
        rows.append(b"\0" + b"".join(pixels))
    header = struct.pack(">IIBBBBB", width, height, 8, 2, 0, 0, 0)
    chunks = [b"IHDR" + header, b"IDAT" + zlib.compress(b"".join(rows)), b"IEND"]
    framed = (struct.pack(">I", len(chunk) - 4) + chunk + struct.pack(">I", zlib.crc32(chunk)) for chunk in chunks)
    return b"\x89PNG\r\n\x1a\n" + b"".join(framed)


def access_log(lines: int) -> bytes:
    return "".join(
        f'192.0.2.{n % 250} "GET /shop/{n * 37 % 900} HTTP/1.1" 200 {n * 811 % 9000}\n' for n in range(lines)
    ).encode()


def policy(*statements: dict[str, Any]) -> str:
    return json.dumps({"Version": "2012-10-17", "Statement": statements})


def create_buckets() -> None:
    s3 = client("s3")
    for name in ("photos", "logs", "website", "scratch", LONG_BUCKET):
        s3.create_bucket(Bucket=name)
    s3.create_bucket(Bucket="backups", ObjectLockEnabledForBucket=True)
    s3.put_bucket_versioning(Bucket="photos", VersioningConfiguration={"Status": "Enabled"})
    # No rule covers a sample object, because a day may last a second here.
    rules = [
        {"ID": "expire-exports", "Filter": {"Prefix": "exports/"}, "Expiration": {"Days": 30}},
        {"ID": "trim-drafts", "Filter": {"Prefix": "drafts/"}, "NoncurrentVersionExpiration": {"NoncurrentDays": 90}},
    ]
    s3.put_bucket_lifecycle_configuration(
        Bucket="photos", LifecycleConfiguration={"Rules": [it | {"Status": "Enabled"} for it in rules]}
    )
    cors = {
        "AllowedOrigins": ["https://gallery.example.com"],
        "AllowedMethods": ["GET", "PUT"],
        "AllowedHeaders": ["*"],
        "MaxAgeSeconds": 3600,
    }
    s3.put_bucket_cors(Bucket="photos", CORSConfiguration={"CORSRules": [cors]})
    for bucket, team in [("photos", "design"), ("website", "design"), ("logs", "platform"), ("backups", "platform")]:
        s3.put_bucket_tagging(Bucket=bucket, Tagging={"TagSet": [{"Key": "team", "Value": team}]})
    s3.delete_public_access_block(Bucket="website")
    s3.put_bucket_policy(
        Bucket="website", Policy=policy(allow("s3:GetObject", "arn:aws:s3:::website/*") | {"Principal": "*"})
    )
    admin("POST", "/v1/buckets/photos/quota", {"size": "50MiB"})
    admin("POST", "/v1/buckets/backups/quota", {"size": "1GiB", "objects": 1000})


def create_feeds() -> None:
    """The server needs `--allow-outbound=127.0.0.1`: another tenant stands in for the second site."""
    account, site = client("sts").get_caller_identity()["Account"], new_tenant("second-site")
    client("sqs").create_queue(QueueName="thumbnails")
    rule = {"QueueArn": f"arn:aws:sqs:us-east-1:{account}:thumbnails", "Events": ["s3:ObjectCreated:*"]}
    rule["Filter"] = {"Key": {"FilterRules": [{"Name": "suffix", "Value": ".png"}]}}
    client("s3").put_bucket_notification_configuration(
        Bucket="photos", NotificationConfiguration={"QueueConfigurations": [rule]}
    )
    key = {"access_key_id": site.key_id, "secret_access_key": site.secret}
    admin("POST", "/v1/replication/photos", {"url": f"{ENDPOINT}/photos-copy", "prefix": "originals/", **key})


def put_objects() -> None:
    s3, picture = client("s3"), landscape(1)
    objects = [
        ("photos", PHOTO, "image/png", landscape(2, 240, 150)),
        ("photos", f"{FOLDER}blurred.png", "image/png", picture),
        ("photos", f"{FOLDER}black-beach.png", "image/png", landscape(3, 480, 300)),
        ("photos", f"{FOLDER}highlands at dusk.png", "image/png", landscape(4, 360, 225)),
        ("photos", f"{FOLDER}drone-flight.mp4", "video/mp4", data(7 * MIB + 300 * KIB)),
        ("photos", f"{FOLDER}contact-sheet.pdf", "application/pdf", data(840 * KIB)),
        (
            "photos",
            f"{FOLDER}itinerary.md",
            "text/markdown",
            b"# Iceland\n\n* Day 1: Reykjavik\n* Day 2: the south coast\n",
        ),
        ("photos", f"{FOLDER}locations.csv", "text/csv", b"place,latitude,longitude\nglacier lagoon,64.08,-16.23\n"),
        ("photos", f"{FOLDER}selection.zip", "application/zip", data(2 * MIB + 600 * KIB)),
        *[
            ("photos", f"{name}/cover.png", "image/png", picture)
            for name in ("2025/lisbon", "2026/alps", f"{FOLDER}edited")
        ],
        *[("photos", f"{FOLDER}raw/DSC_{n:04}.nef", "image/x-nikon-nef", data(MIB + n * KIB)) for n in (412, 413)],
        *[("logs", f"nginx/2026-11-{day:02}.log", "text/plain", access_log(90 * day)) for day in range(1, 13)],
        *[("backups", f"postgres/shop-{n}.dump", "application/octet-stream", data(n * MIB)) for n in (2, 3)],
        ("website", "index.html", "text/html", b"<!doctype html><h1>Welcome</h1>"),
        (LONG_BUCKET, LONG_KEY, "application/pdf", data(90 * KIB)),
    ]
    with ThreadPoolExecutor(4) as pool:
        list(pool.map(lambda it: s3.put_object(Bucket=it[0], Key=it[1], ContentType=it[2], Body=it[3]), objects))
    s3.put_object(
        Bucket="photos",
        Key=PHOTO,
        ContentType="image/png",
        Body=picture,
        Tagging="licence=cc-by&rating=5",
        Metadata={"camera": "Z 6"},
    )
    s3.delete_object(Bucket="photos", Key=f"{FOLDER}blurred.png")


def create_tables() -> None:
    tables, chance = client("dynamodb"), random.Random(1)

    def keys(*names: str) -> list[dict[str, str]]:
        return [{"AttributeName": name, "KeyType": kind} for name, kind in zip(names, ("HASH", "RANGE"))]

    def create(name: str, key: list[dict[str, str]], kinds: dict[str, str], **more: Any) -> None:
        definitions = [{"AttributeName": attribute, "AttributeType": kind} for attribute, kind in kinds.items()]
        tables.create_table(
            TableName=name, KeySchema=key, AttributeDefinitions=definitions, BillingMode="PAY_PER_REQUEST", **more
        )
        tables.get_waiter("table_exists").wait(TableName=name, WaiterConfig={"Delay": 1, "MaxAttempts": 120})

    index = {"IndexName": "by-status", "KeySchema": keys("status", "placed"), "Projection": {"ProjectionType": "ALL"}}
    create(
        "orders",
        keys("customer", "order"),
        {"customer": "S", "order": "N", "status": "S", "placed": "S"},
        GlobalSecondaryIndexes=[index],
    )
    create("sessions", keys("id"), {"id": "S"})
    tables.update_time_to_live(
        TableName="sessions", TimeToLiveSpecification={"Enabled": True, "AttributeName": "expires"}
    )
    for n in range(12):
        item = {
            "customer": {"S": f"{('ada', 'grace', 'linus', 'margaret')[n % 4]}@example.com"},
            "order": {"N": str(1041 + n)},
            "status": {"S": chance.choice(["paid", "shipped", "shipped", "returned"])},
            "placed": {"S": f"2026-11-{n * 2 + 1:02}"},
            "total": {"N": f"{chance.uniform(9, 400):.2f}"},
            "gift": {"BOOL": n % 5 == 0},
            "lines": {"L": [{"M": {"article": {"S": f"print-{chance.randrange(90)}"}, "count": {"N": "2"}}}]},
        }
        tables.put_item(TableName="orders", Item=item)


def copy_tables() -> None:
    tables = client("dynamodb")
    tables.update_continuous_backups(TableName="orders", PointInTimeRecoverySpecification={"PointInTimeRecoveryEnabled": True})
    arn = tables.describe_table(TableName="orders")["Table"]["TableArn"]
    tables.create_backup(TableName="orders", BackupName="before-the-winter-sale")
    tables.export_table_to_point_in_time(TableArn=arn, S3Bucket="logs", S3Prefix="tables")
    places = {
        "TableName": "places",
        "KeySchema": [{"AttributeName": "place", "KeyType": "HASH"}],
        "AttributeDefinitions": [{"AttributeName": "place", "AttributeType": "S"}],
        "BillingMode": "PAY_PER_REQUEST",
    }
    source = {"S3Bucket": "photos", "S3KeyPrefix": f"{FOLDER}locations.csv"}
    tables.import_table(S3BucketSource=source, InputFormat="CSV", TableCreationParameters=places)


def create_queues() -> None:
    sqs, account = client("sqs"), client("sts").get_caller_identity()["Account"]
    arn = f"arn:aws:sqs:us-east-1:{account}"
    sqs.create_queue(QueueName=LONG_QUEUE)
    redrive = json.dumps({"deadLetterTargetArn": f"{arn}:{LONG_QUEUE}", "maxReceiveCount": 5})
    shared = policy(allow("sqs:SendMessage", f"{arn}:invoices") | {"Principal": {"AWS": account}})
    url = sqs.create_queue(QueueName="invoices", Attributes={"RedrivePolicy": redrive, "Policy": shared})["QueueUrl"]
    attributes = {"trace": {"DataType": "String", "StringValue": "5759e988" * 12}}
    for order in (1041, 1042):
        body = json.dumps({"order": order, "customer": "ada@example.com", "attachment": LONG_KEY})
        sqs.send_message(QueueUrl=url, MessageBody=body, MessageAttributes=attributes)
    sqs.send_message(QueueUrl=url, MessageBody="remind", DelaySeconds=900)


def create_users() -> Identity:
    """Returns the key of a user who may only read one bucket."""
    iam = client("iam")
    edit = policy(
        allow(["s3:ListBucket", "s3:GetObject", "s3:PutObject"], "arn:aws:s3:::photos", "arn:aws:s3:::photos/*")
    )
    arn = iam.create_policy(PolicyName="edit-photos", PolicyDocument=edit, Description="Upload and read photos")[
        "Policy"
    ]["Arn"]
    new_user("alice", allow("dynamodb:Query", "arn:aws:dynamodb:*:*:table/orders"))
    iam.create_login_profile(UserName="alice", Password="a sample password")
    iam.create_user(UserName="bob")
    new_user(LONG_USER, allow("s3:PutObject", "arn:aws:s3:::backups/*"))
    for group, members in [("designers", ["alice", "bob"]), ("on-call", ["bob"])]:
        iam.create_group(GroupName=group)
        for member in members:
            iam.add_user_to_group(GroupName=group, UserName=member)
    iam.attach_group_policy(GroupName="designers", PolicyArn=arn)
    iam.attach_user_policy(UserName="alice", PolicyArn=arn)
    return new_user("log-reader", allow(["s3:ListBucket", "s3:GetObject"], "arn:aws:s3:::logs", "arn:aws:s3:::logs/*"))


def create_tenants() -> Identity:
    """Returns the key of a tenant that has nothing yet."""
    s3 = client("s3", new_tenant("research"))
    s3.create_bucket(Bucket="genomes")
    s3.put_object(Bucket="genomes", Key="yeast/chromosome-4.fasta", Body=data(1500 * KIB))
    admin("POST", "/v1/tenants/research/quota", {"size": "10GiB"})
    admin(
        "POST",
        "/v1/operators",
        {"tenant": client("sts").get_caller_identity()["Account"], "kind": "group", "name": "on-call"},
    )
    return new_tenant("marketing")


def make_traffic(seconds: float) -> None:
    """Reads and writes in waves, which the charts then show."""
    s3, chance, start = client("s3"), random.Random(1), time.monotonic()
    while (elapsed := time.monotonic() - start) < seconds:
        s3.get_object(Bucket="logs", Key=f"nginx/2026-11-{chance.randint(1, 12):02}.log")["Body"].read()
        if chance.random() < 0.25:
            s3.put_object(
                Bucket="logs",
                Key=f"app/{elapsed:07.2f}.log",
                Body=access_log(chance.randrange(3000)),
                ContentType="text/plain",
            )
            client("dynamodb").get_item(TableName="orders", Key=FIRST_ORDER)
        time.sleep(0.07 + 0.06 * math.sin(elapsed * math.tau / 24))


def fill() -> tuple[Identity, Identity]:
    """Returns the keys of a user with few rights, and of an empty tenant."""
    # The prices are high, so that megabytes cost more than a cent.
    admin("POST", "/v1/prices", {"since": "2020-01-01", "prices": {"hot": "20000", "warm": "8000", "egress": "900"}})
    create_buckets()
    create_feeds()
    put_objects()
    admin("POST", "/v1/buckets/photos/snapshots", {"name": "before-cleanup"})
    create_tables()
    copy_tables()
    create_queues()
    return create_users(), create_tenants()
