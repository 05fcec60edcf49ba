"""Prices and costs by the command line and by curl. Arguments: the programs undercroft and focus-validator."""

import csv
import json
import re
import subprocess
import sys
import time
from decimal import Decimal
from pathlib import Path
from typing import Any

import boto3
from harness.common import ENDPOINT, REGION, ROOT, boto
from harness.sigv4 import Identity

MIB = 1 << 20
FOCUS_FEATURES = """ACCOUNT_NAMING PUBLIC_PRICE_LIST USAGE_MEASUREMENT UNIT_PRICING REGION TAGGING
BILLING_BASED_ON_PROVISIONED_RESOURCES RESOURCE_TYPE_ASSIGNMENT""".split()


def undercroft(line: str, succeeds: bool = True) -> str:
    ended = subprocess.run([sys.argv[1], *line.split(), "--meta", "meta"], capture_output=True, text=True, check=False)
    assert (ended.returncode == 0) == succeeds, ended
    return ended.stdout if succeeds else ended.stderr


def curl(key: Identity, target: str, status: int = 200) -> str:
    signing = ["--aws-sigv4", f"aws:amz:{REGION}:ce", "--user", f"{key.key_id}:{key.secret}"]
    text = subprocess.check_output(["curl", "-sS", "-w", "%{http_code}", *signing, ENDPOINT + target], text=True)
    assert text.endswith(str(status)), (target, text)
    return text[:-3]


def set_prices() -> None:
    for line, cause in [
        ("price set --hot 0,10", "write a point"),
        ("price set --hot -1", "negative"),
        ("price set", "say what to set"),
        ("price remove 2020-01-01", "no prices were set"),
        ("costs --month 9999-01", "has not begun"),
        ("costs --by tag", "tag:KEY"),
    ]:
        assert cause in undercroft(line, succeeds=False), line
    undercroft("price set --egress 1024 --hot 999999 --currency eur --from 2020-01")
    assert re.search(r"2020-01-01 +999999.00 +0.05 +0.01 +1024.00 +0.00 +0.00 +yes", undercroft("price list"))


def use_the_store(other: Identity) -> None:
    tables = boto3.client("dynamodb")
    tables.create_table(
        TableName="orders",
        KeySchema=[{"AttributeName": "id", "KeyType": "HASH"}],
        AttributeDefinitions=[{"AttributeName": "id", "AttributeType": "S"}],
        BillingMode="PAY_PER_REQUEST",
    )
    tables.put_item(TableName="orders", Item={"id": {"S": "1"}})
    for s3, bucket, team, reads in [(boto(ROOT), "costs", "web", 1), (boto(other), "theirs", "=1+1", 2)]:
        s3.create_bucket(Bucket=bucket)
        s3.put_bucket_tagging(Bucket=bucket, Tagging={"TagSet": [{"Key": "team", "Value": team}]})
        s3.put_object(Bucket=bucket, Key="k", Body=bytes(MIB))
        s3.list_buckets()
        for _ in range(reads):
            s3.get_object(Bucket=bucket, Key="k")["Body"].read()


def billed_month() -> str:
    """Waits until all usage is billed. Short hours may carry the test into the next month."""
    deadline = time.monotonic() + 120
    while True:
        this, last = (json.loads(undercroft(f"costs --by tag:team --month {it} --json")) for it in ["this", "last"])
        egress = sum(Decimal(it["sum"]["egress"]) for it in [this, last])
        stored = {line["tag"] for line in this["lines"] if line["storage"] != "0.00"}
        if this["month"] != last["month"] and egress >= Decimal("2.96") and stored >= {"web", "=1+1"}:
            # A MiB costs 1.00, and each tenant's month may round it by a cent.
            assert egress <= Decimal("3.04") and this["currency"] == "EUR", this
            assert Decimal(this["sum"]["forecast"]) > Decimal(this["sum"]["total"]), this
            return this["month"]
        assert time.monotonic() < deadline, this
        time.sleep(0.3)


def tenants_see_their_own(month: str, other: Identity) -> None:
    for target in ["/usage", *(f"/costs?format={it}&month={month}" for it in ["json", "csv", "focus"])]:
        theirs, roots = curl(other, target), curl(ROOT, target)
        assert "theirs" in theirs and not re.search(r"\b(orders|costs)\b", theirs), theirs
        assert "orders" in roots and "theirs" not in roots and "acme" not in roots, roots
    assert ",'=1+1,EUR," in curl(other, f"/costs?by=tag%3Ateam&format=csv&month={month}")
    assert re.search(r"acme +bucket theirs", undercroft(f"costs --tenant acme --month {month}"))
    curl(ROOT, "/costs?tenant=acme", 400)
    curl(ROOT, "/usage?bucket=theirs", 404)
    curl(Identity(other.key_id, "wrong"), "/costs", 403)


def policies_decide() -> None:
    iam: Any = boto3.client("iam")
    iam.create_user(UserName="clerk")
    made = iam.create_access_key(UserName="clerk")["AccessKey"]
    clerk = Identity(made["AccessKeyId"], made["SecretAccessKey"])
    steps = [("Allow", "s3:*", 403), ("Allow", "ce:GetCostAndUsage", 200), ("Deny", "ce:*", 403)]
    for index, (effect, action, status) in enumerate(steps):
        policy = {"Version": "2012-10-17", "Statement": [{"Effect": effect, "Action": action, "Resource": "*"}]}
        iam.put_user_policy(UserName="clerk", PolicyName=f"p{index}", PolicyDocument=json.dumps(policy))
        for target in ["/costs", "/usage"]:
            assert ("AccessDenied" in curl(clerk, target, status)) == (status == 403)


def the_export_is_valid(month: str) -> None:
    export, validator = Path("focus.csv").absolute(), Path(sys.argv[2])
    export.write_text(undercroft(f"costs --format focus --month {month}"))
    assert {row["ResourceType"] for row in csv.DictReader(export.read_text().splitlines())} >= {"Bucket", "Table"}
    features = ",".join(f"{it}_SUPPORTED" for it in FOCUS_FEATURES)
    options = ["--validate-version", "1.2", "--block-download", "--applicability-criteria", features]
    # The validator finds its list of currencies only from there.
    packages = validator.parent.parent / "lib/python3.12/site-packages"
    said = subprocess.check_output([validator, "--data-file", export, *options], cwd=packages, env={}, text=True)
    # It lists the unused branch of "InvoiceId is null or not null" as failed, whichever a file has.
    assert re.findall(r"(\S+): FAIL", said) == ["InvoiceId-C-005-C"], re.findall(r".*: FAIL.*", said)
    assert "InvoiceId-C-000-O: PASS" in said and said.count(": PASS") > 200, said


def main() -> None:
    set_prices()
    made = json.loads(undercroft("key create --tenant acme --root --json"))
    other = Identity(made["access_key_id"], made["secret_access_key"])
    use_the_store(other)
    month = billed_month()
    tenants_see_their_own(month, other)
    policies_decide()
    the_export_is_valid(month)


if __name__ == "__main__":
    main()
