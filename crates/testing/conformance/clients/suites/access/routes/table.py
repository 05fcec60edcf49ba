"""One row for each route to data. `no_data.txt` has the server's other routes."""

import base64
import dataclasses
import enum
import io
import tarfile
import zlib

from harness.sigv4 import quote
from suites.access.routes.scene import CONTENT_MD5, FOREIGN, REPLICA, SHAPE
from suites.access.routes.ways import S3, BrowserForm, Console, Documents, DynamoDb, ItemEditor, Listening, PresignedSqs, S3WithToken, SharedLink, Sqs, Streams, Way, Website


class Effect(enum.Enum):
    READS = "the reply shows stored data; a full quota lets it pass"
    GROWS = "the state changes; a full quota refuses it"
    ALTERS = "the state changes without growth; a full quota lets it pass"


READS, GROWS, ALTERS = Effect


@dataclasses.dataclass
class Route:
    # The operation as the server lists it, and after a space what sets this row apart.
    name: str
    effect: Effect
    # The ordinary actions. A Deny of any one of them must stop the route. `A+B` denies two of which either suffices.
    actions: str
    way: Way
    # The actions that the audit log must show as allowed, if they are others.
    audited: str | None = None
    # The stored data in the reply of a read.
    shows: str = "canary"

    @property
    def operation(self) -> str:
        return self.name.split(" ")[0]


def tar_of_one_file() -> str:
    packed = io.BytesIO()
    with tarfile.open(fileobj=packed, mode="w") as archive:
        entry = tarfile.TarInfo("unpacked")
        entry.size = 4
        archive.addfile(entry, io.BytesIO(b"sent"))
    return packed.getvalue().decode()


AT_SNAPSHOT = {"x-tigris-snapshot-version": "$snapshot"}
FORCED = {"x-minio-force-delete": "true"}
FORK = {"x-tigris-fork-source-bucket": "$bucket"}
FORK_ACTIONS = "s3:CreateBucket s3:ListBucketVersions s3:GetObject s3:GetObjectVersion s3:PutObject"
COPY = {"x-amz-copy-source": "$bucket/doc"}
TAGS = "<Tagging><TagSet><Tag><Key>tag</Key><Value>new</Value></Tag></TagSet></Tagging>"
PARTS = f"<CompleteMultipartUpload><Part><PartNumber>1</PartNumber><ETag>{CONTENT_MD5}</ETag></Part></CompleteMultipartUpload>"
RETENTION = "<Retention><Mode>GOVERNANCE</Mode><RetainUntilDate>2091-01-01T00:00:00Z</RetainUntilDate></Retention>"
SELECT = (
    "<SelectObjectContentRequest><Expression>SELECT * FROM S3Object</Expression><ExpressionType>SQL</ExpressionType>"
    "<InputSerialization><CSV/></InputSerialization><OutputSerialization><CSV/></OutputSerialization></SelectObjectContentRequest>"
)
BUNDLE = '{"keys": ["doc"]}'

OBJECTS = [
    Route("GetObject", READS, "s3:GetObject", S3("GET /$bucket/doc")),
    Route("GetObject of a version", READS, "s3:GetObjectVersion", S3("GET /$bucket/doc?versionId=$version")),
    Route("GetObject of a website", READS, "s3:GetObject", Website()),
    Route("HeadObject", READS, "s3:GetObject", S3("HEAD /$bucket/doc")),
    Route("GetObjectAttributes", READS, "s3:GetObject", S3("GET /$bucket/doc?attributes", {"x-amz-object-attributes": "ETag"}), shows=CONTENT_MD5),
    Route("GetObjectThroughFunction", READS, "s3:GetObject s3:GetObjectThroughFunction", S3("GET /$bucket/doc?lambdaArn=$function"), "s3:GetObjectThroughFunction"),
    Route("SelectObjectContent", READS, "s3:GetObject", S3("POST /$bucket/doc?select&select-type=2", body=SELECT)),
    Route("GetBundle", READS, "s3:GetObject", S3("POST /$bucket?bundle", body=BUNDLE)),
    Route("GetBundle that skips nothing", READS, "s3:GetObject", S3("POST /$bucket?bundle", {"x-tigris-bundle-on-error": "fail"}, BUNDLE)),
    Route("ListObjects", READS, "s3:ListBucket", S3("GET /$bucket")),
    Route("ListObjectsV2", READS, "s3:ListBucket", S3("GET /$bucket?list-type=2")),
    Route("ListObjectsV2 with metadata", READS, "s3:ListBucket", S3("GET /$plain?list-type=2&metadata=true"), shows="canarynote"),
    Route("ListObjectVersions", READS, "s3:ListBucketVersions", S3("GET /$bucket?versions")),
    Route("ListenBucketNotification", READS, "s3:ListBucket", Listening("GET /$bucket?events=s3:ObjectRemoved:*"), "s3:ListenBucketNotification"),
    Route("PutObject", GROWS, "s3:PutObject", S3("PUT /$bucket/doc", body="sent")),
    Route("PutObject with tags", GROWS, "s3:PutObjectTagging", S3("PUT /$bucket/doc", {"x-amz-tagging": "a=b"}, "sent")),
    Route("PostObject", GROWS, "s3:PutObject", BrowserForm()),
    Route("PutArchive", GROWS, "s3:PutObject", S3("PUT /$bucket/tar", {"x-amz-meta-snowball-auto-extract": "true"}, tar_of_one_file())),
    Route("CopyObject", GROWS, "s3:GetObject s3:PutObject", S3("PUT /$bucket/copy", COPY)),
    Route("CreateMultipartUpload", ALTERS, "s3:PutObject", S3("POST /$bucket/big?uploads")),
    Route("UploadPart", GROWS, "s3:PutObject", S3("PUT /$bucket/big?uploadId=$upload&partNumber=2", body="sent")),
    Route("UploadPartCopy", GROWS, "s3:GetObject s3:PutObject", S3("PUT /$bucket/big?uploadId=$upload&partNumber=2", COPY)),
    Route("CompleteMultipartUpload", ALTERS, "s3:PutObject", S3("POST /$bucket/big?uploadId=$upload", body=PARTS)),
    Route("AbortMultipartUpload", ALTERS, "s3:AbortMultipartUpload", S3("DELETE /$bucket/big?uploadId=$upload")),
    Route("ListParts", READS, "s3:ListMultipartUploadParts", S3("GET /$bucket/big?uploadId=$upload"), shows=CONTENT_MD5),
    Route("ListMultipartUploads", READS, "s3:ListBucketMultipartUploads", S3("GET /$bucket?uploads"), shows="$upload"),
    Route("DeleteObject", ALTERS, "s3:DeleteObject", S3("DELETE /$bucket/doc")),
    Route("DeleteObject of a version", ALTERS, "s3:DeleteObjectVersion", S3("DELETE /$bucket/doc?versionId=$version")),
    Route("DeleteObject by force", ALTERS, "s3:DeleteObjectVersion", S3("DELETE /$bucket/dir", FORCED)),
    Route("DeleteObject by force, unversioned", ALTERS, "s3:DeleteObject", S3("DELETE /$plain/doc", FORCED), "s3:DeleteObjectVersion"),
    Route("DeleteObjects", ALTERS, "s3:DeleteObject", S3("POST /$bucket?delete", body="<Delete><Object><Key>doc</Key></Object></Delete>")),
    Route("DeleteBucket", ALTERS, "s3:DeleteBucket", S3("DELETE /$empty")),
    Route("DeleteBucket by force", ALTERS, "s3:DeleteBucket s3:DeleteObjectVersion", S3("DELETE /$bucket", FORCED)),
    Route("DeleteBucket by force, unversioned", ALTERS, "s3:DeleteObject", S3("DELETE /$plain", FORCED), "s3:DeleteBucket"),
    Route("GetObjectTagging", READS, "s3:GetObjectTagging", S3("GET /$bucket/doc?tagging")),
    Route("PutObjectTagging", ALTERS, "s3:PutObjectTagging", S3("PUT /$bucket/doc?tagging", body=TAGS)),
    Route("DeleteObjectTagging", ALTERS, "s3:DeleteObjectTagging", S3("DELETE /$bucket/doc?tagging")),
    Route("GetObjectAcl", READS, "s3:GetObjectAcl", S3("GET /$bucket/doc?acl"), shows="FULL_CONTROL"),
    Route("PutObjectAcl", ALTERS, "s3:PutObjectAcl", S3("PUT /$bucket/doc?acl", {"x-amz-grant-read": "uri=http://acs.amazonaws.com/groups/s3/LogDelivery"})),
    Route("GetObjectRetention", READS, "s3:GetObjectRetention", S3("GET /$locked/doc?retention"), shows="GOVERNANCE"),
    Route("PutObjectRetention", ALTERS, "s3:PutObjectRetention", S3("PUT /$locked/doc?retention", body=RETENTION)),
    Route("GetObjectLegalHold", READS, "s3:GetObjectLegalHold", S3("GET /$locked/doc?legal-hold"), shows=">OFF<"),
    Route("PutObjectLegalHold", ALTERS, "s3:PutObjectLegalHold", S3("PUT /$locked/doc?legal-hold", body="<LegalHold><Status>ON</Status></LegalHold>")),
    Route("RestoreObject", ALTERS, "s3:RestoreObject", S3("POST /$bucket/$archived?restore", body="<RestoreRequest><Days>1</Days></RestoreRequest>")),
]

WRITES_REPLICA = "s3:ReplicateObject"
RETAG = {
    "x-amz-copy-source": "$bucket/doc?versionId=$version",
    "x-amz-tagging": "tag=new",
    "x-amz-tagging-directive": "REPLACE",
    "x-minio-source-replication-tagging-timestamp": "2090-01-01T00:00:00Z",
}
HELD = {"x-amz-object-lock-legal-hold": "ON"}
RETAINED = {"x-amz-object-lock-mode": "GOVERNANCE", "x-amz-object-lock-retain-until-date": "2090-01-01T00:00:00Z"}

REPLICAS = [
    Route("PutObject of a replica", GROWS, "s3:PutObject", S3(f"PUT /$bucket/doc?{FOREIGN}", REPLICA, "sent"), WRITES_REPLICA),
    Route("PutObject of a replica in AWS's form", GROWS, "s3:PutObject", S3(f"PUT /$bucket/doc?{FOREIGN}", {"x-amz-replication-status": "REPLICA"}, "sent"), WRITES_REPLICA),
    Route("PutObject of a revived replica", GROWS, "s3:PutObject", S3(f"PUT /$bucket/doc?{FOREIGN}", REPLICA | {"x-undercroft-revive": "true"}, "sent"), WRITES_REPLICA),
    Route("PutObject of a held replica", GROWS, "s3:PutObjectLegalHold", S3(f"PUT /$locked/doc?{FOREIGN}", REPLICA | HELD, "sent"), WRITES_REPLICA),
    Route("PutObject of a retained replica", GROWS, "s3:PutObjectRetention", S3(f"PUT /$locked/doc?{FOREIGN}", REPLICA | RETAINED, "sent"), WRITES_REPLICA),
    Route("PutObject of a mirror", GROWS, "s3:PutObject", S3("PUT /$empty/doc", REPLICA | {"x-undercroft-import": "true"}, "sent"), WRITES_REPLICA),
    Route("CreateMultipartUpload of a replica", ALTERS, "s3:PutObject", S3(f"POST /$bucket/big?uploads&{FOREIGN}", REPLICA), WRITES_REPLICA),
    Route("UploadPart of a replica", GROWS, "s3:PutObject", S3("PUT /$bucket/big?uploadId=$replica_upload&partNumber=2", REPLICA, "sent"), WRITES_REPLICA),
    Route("CompleteMultipartUpload of a replica", ALTERS, "s3:PutObject", S3("POST /$bucket/big?uploadId=$replica_upload", REPLICA, PARTS), WRITES_REPLICA),
    Route("CopyObject that retags a replica", ALTERS, "s3:PutObjectTagging s3:PutObjectVersionTagging", S3("PUT /$bucket/doc?versionId=$version", REPLICA | RETAG), "s3:ReplicateTags"),
    Route("DeleteObject of a replica", ALTERS, "s3:DeleteObjectVersion", S3("DELETE /$bucket/doc?versionId=$version", REPLICA), "s3:ReplicateDelete"),
    Route("DeleteObject of a replica, with its time", ALTERS, "s3:DeleteObjectVersion", S3("DELETE /$bucket/doc?versionId=$version", REPLICA | {"x-undercroft-removed-at": "2026-01-01T00:00:00Z"}), "s3:ReplicateDelete"),
    Route("DeleteObject that adds a replica's marker", ALTERS, "s3:DeleteObject", S3(f"DELETE /$bucket/doc?{FOREIGN}", REPLICA | {"x-minio-source-deletemarker": "true"}), "s3:ReplicateDelete"),
]

SNAPSHOTS = [
    Route("CreateSnapshot", ALTERS, "s3:CreateBucketSnapshot", S3("PUT /$bucket", {"x-tigris-snapshot": "true"})),
    Route("ListSnapshots", READS, "s3:ListBucketSnapshots", S3("GET /", {"x-tigris-snapshot": "$bucket"}), shows="$snapshot"),
    Route("DeleteSnapshot", ALTERS, "s3:DeleteBucketSnapshot", S3("DELETE /$bucket", AT_SNAPSHOT)),
    Route("GetObject of a snapshot", READS, "s3:GetObjectVersion", S3("GET /$bucket/doc", AT_SNAPSHOT)),
    Route("HeadObject of a snapshot", READS, "s3:GetObjectVersion", S3("HEAD /$bucket/doc", AT_SNAPSHOT)),
    Route("GetObjectTagging of a snapshot", READS, "s3:GetObjectVersion s3:GetObjectVersionTagging", S3("GET /$bucket/doc?tagging", AT_SNAPSHOT)),
    Route("GetBundle of a snapshot", READS, "s3:GetObjectVersion", S3("POST /$bucket?bundle", AT_SNAPSHOT, BUNDLE)),
    Route("SelectObjectContent of a snapshot", READS, "s3:GetObjectVersion", S3("POST /$bucket/doc?select&select-type=2", AT_SNAPSHOT, SELECT)),
    Route("ListObjects of a snapshot", READS, "s3:ListBucketVersions", S3("GET /$bucket", AT_SNAPSHOT)),
    Route("ListObjectsV2 of a snapshot", READS, "s3:ListBucketVersions", S3("GET /$bucket?list-type=2", AT_SNAPSHOT)),
    Route("CreateBucket as a fork", GROWS, FORK_ACTIONS, S3("PUT /$new", FORK)),
    Route("CreateBucket as a snapshot's fork", GROWS, FORK_ACTIONS, S3("PUT /$new", FORK | {"x-tigris-fork-source-bucket-snapshot": "$snapshot"})),
]

KEY = {"id": {"S": "one"}}
NEW_ITEM = {"id": {"S": "two"}}
ONE = {"TableName": "$table", "Key": KEY}
PUT = {"TableName": "$table", "Item": NEW_ITEM}
UPDATE = ONE | {"UpdateExpression": "SET more = :more", "ExpressionAttributeValues": {":more": {"S": "sent"}}}
STATEMENTS = [
    ("Select", READS, "SELECT * FROM $table WHERE id = 'one'"),
    ("Insert", GROWS, "INSERT INTO $table VALUE {'id': 'two'}"),
    ("Update", GROWS, "UPDATE $table SET more = 'sent' WHERE id = 'one'"),
    ("Delete", ALTERS, "DELETE FROM $table WHERE id = 'one'"),
]
IMPORT = {"S3BucketSource": {"S3Bucket": "$bucket"}, "InputFormat": "CSV", "TableCreationParameters": SHAPE | {"TableName": "copy"}}
FROM_BACKUP = "dynamodb:RestoreTableFromBackup dynamodb:BatchWriteItem"
TO_TIME = "dynamodb:RestoreTableToPointInTime dynamodb:BatchWriteItem"

TABLES = [
    Route("GetItem", READS, "dynamodb:GetItem", DynamoDb(**ONE)),
    Route("Query", READS, "dynamodb:Query", DynamoDb(TableName="$table", KeyConditionExpression="id = :id", ExpressionAttributeValues={":id": KEY["id"]})),
    Route("Scan", READS, "dynamodb:Scan", DynamoDb(TableName="$table")),
    Route("PutItem", GROWS, "dynamodb:PutItem", DynamoDb(**PUT)),
    Route("UpdateItem", GROWS, "dynamodb:UpdateItem", DynamoDb(**UPDATE)),
    Route("DeleteItem", ALTERS, "dynamodb:DeleteItem", DynamoDb(**ONE)),
    Route("DeleteItem with recovery", ALTERS, "dynamodb:DeleteItem", DynamoDb(TableName="$logged", Key=KEY)),
    Route("BatchGetItem", READS, "dynamodb:BatchGetItem", DynamoDb(RequestItems={"$table": {"Keys": [KEY]}})),
    Route("BatchWriteItem that puts", GROWS, "dynamodb:BatchWriteItem", DynamoDb(RequestItems={"$table": [{"PutRequest": {"Item": NEW_ITEM}}]})),
    Route("BatchWriteItem that deletes", ALTERS, "dynamodb:BatchWriteItem", DynamoDb(RequestItems={"$table": [{"DeleteRequest": {"Key": KEY}}]})),
    Route("TransactGetItems", READS, "dynamodb:GetItem", DynamoDb(TransactItems=[{"Get": ONE}])),
    Route("TransactWriteItems that puts", GROWS, "dynamodb:PutItem", DynamoDb(TransactItems=[{"Put": PUT}])),
    Route("TransactWriteItems that updates", GROWS, "dynamodb:UpdateItem", DynamoDb(TransactItems=[{"Update": UPDATE}])),
    Route("TransactWriteItems that deletes", ALTERS, "dynamodb:DeleteItem", DynamoDb(TransactItems=[{"Delete": ONE}])),
    *(
        Route(f"{operation} of {verb}", effect, f"dynamodb:PartiQL{verb}", way)
        for verb, effect, text in STATEMENTS
        for operation, way in [
            ("ExecuteStatement", DynamoDb(Statement=text)),
            ("BatchExecuteStatement", DynamoDb(Statements=[{"Statement": text}])),
            ("ExecuteTransaction", DynamoDb(TransactStatements=[{"Statement": text}])),
            ("RunStatement", Console("POST /tables/$table/partiql", statement=text)),
        ]
    ),
    Route("GetRecords", READS, "dynamodb:GetRecords", Streams(ShardIterator="$iterator")),
    Route("DeleteTable", ALTERS, "dynamodb:DeleteTable", DynamoDb(TableName="$table")),
    Route("DeleteTable with recovery", ALTERS, "dynamodb:DeleteTable", DynamoDb(TableName="$logged")),
    Route("CreateBackup", GROWS, "dynamodb:CreateBackup", DynamoDb(TableName="$table", BackupName="second")),
    Route("DeleteBackup", ALTERS, "dynamodb:DeleteBackup", DynamoDb(BackupArn="$backup")),
    Route("RestoreTableFromBackup", GROWS, f"{FROM_BACKUP} dynamodb:PutItem", DynamoDb(BackupArn="$backup", TargetTableName="copy"), audited=FROM_BACKUP),
    Route("RestoreTableToPointInTime", GROWS, f"{TO_TIME} dynamodb:PutItem", DynamoDb(SourceTableName="$logged", TargetTableName="copy", UseLatestRestorableTime=True), audited=TO_TIME),
    Route("ExportTableToPointInTime", GROWS, "dynamodb:ExportTableToPointInTime s3:PutObject", DynamoDb(TableArn="arn:aws:dynamodb:us-east-1:$account:table/$logged", S3Bucket="$empty")),
    Route("ImportTable", GROWS, "dynamodb:ImportTable s3:GetObject s3:ListBucket", DynamoDb(**IMPORT)),
]

DOCUMENTS = [
    Route("GetEntry", READS, "dynamodb:GetItem", Documents("GET", "/id/one")),
    Route("ListEntries", READS, "dynamodb:Scan", Documents("GET", "/id")),
    Route("PutEntry", GROWS, "dynamodb:PutItem", Documents("PUT", "/id/two", "{}")),
    Route("MergeEntry", GROWS, "dynamodb:GetItem dynamodb:PutItem", Documents("POST", "/id/one", '{"more": 1}')),
    Route("DeleteEntry", ALTERS, "dynamodb:DeleteItem", Documents("DELETE", "/id/one")),
    Route("DeleteEntry without waiting", ALTERS, "dynamodb:DeleteItem", Documents("DELETE", "/id/one?durability=async")),
    Route("DeleteTable", ALTERS, "dynamodb:DeleteTable", Documents("DELETE", "")),
]

RECEIPT = {"ReceiptHandle": "$receipt"}
RETURNED = RECEIPT | {"VisibilityTimeout": 0}
MOVE_ACTIONS = "sqs:StartMessageMoveTask sqs:ReceiveMessage sqs:DeleteMessage sqs:GetQueueAttributes sqs:SendMessage"

QUEUES = [
    Route("SendMessage", GROWS, "sqs:SendMessage", Sqs(QueueUrl="$queue", MessageBody="sent")),
    Route("SendMessageBatch", GROWS, "sqs:SendMessage", Sqs(QueueUrl="$queue", Entries=[{"Id": "a", "MessageBody": "sent"}])),
    Route("PurgeQueue", ALTERS, "sqs:PurgeQueue", Sqs(QueueUrl="$queue")),
    Route("ReceiveMessage", READS, "sqs:ReceiveMessage", Sqs(QueueUrl="$queue", MaxNumberOfMessages=10, VisibilityTimeout=0)),
    Route("PeekMessages", READS, "sqs:ReceiveMessage", Sqs(QueueUrl="$queue")),
    Route("SendMessage by link", GROWS, "sqs:SendMessage", PresignedSqs(QueueUrl="$queue", MessageBody="sent")),
    Route("ReceiveMessage by link", READS, "sqs:ReceiveMessage", PresignedSqs(QueueUrl="$queue", VisibilityTimeout="0")),
    Route("StartMessageMoveTask", ALTERS, MOVE_ACTIONS, Sqs(SourceArn="$dead_arn", DestinationArn="$dead_arn-source")),
    Route("DeleteMessage", ALTERS, "sqs:DeleteMessage", Sqs(QueueUrl="$queue", **RECEIPT)),
    Route("DeleteMessageBatch", ALTERS, "sqs:DeleteMessage", Sqs(QueueUrl="$queue", Entries=[RECEIPT | {"Id": "a"}])),
    Route("ChangeMessageVisibility", ALTERS, "sqs:ChangeMessageVisibility", Sqs(QueueUrl="$queue", **RETURNED)),
    Route("ChangeMessageVisibilityBatch", ALTERS, "sqs:ChangeMessageVisibility", Sqs(QueueUrl="$queue", Entries=[RETURNED | {"Id": "a"}])),
    Route("DeleteQueue", ALTERS, "sqs:DeleteQueue", Sqs(QueueUrl="$queue")),
]

IN_FOLDER = "POST /buckets/$bucket"
IN_SNAPSHOT = "snapshot=$snapshot"
TO_COPY = {"from": "doc", "to": "copy"}
ON_OBJECT = "POST /buckets/$bucket/object?key=doc"
ON_LOCKED = "POST /buckets/$locked/object?key=doc"
ON_BUCKET = "POST /buckets/$bucket/settings"
ON_TABLE = "POST /tables/$table/settings"
ON_BACKUPS = "POST /tables/-/backups"
ON_QUEUE = "POST /queues/queue?name=$queue_name"
ITEM = '/tables/$table/item?key={"id":{"S":"one"}}'
UPLOAD = "PUT /buckets/$bucket/upload?key=big&crc32=" + quote(base64.b64encode(zlib.crc32(b"sent").to_bytes(4)).decode())

CONSOLE = [
    Route("Objects", READS, "s3:ListBucket", Console("GET /buckets/$bucket?prefix=dir/")),
    Route("Object", READS, "s3:GetObject", Console("GET /buckets/$bucket/object?key=doc"), shows="canarynote"),
    Route("Download", READS, "s3:GetObject", Console("GET /buckets/$bucket/download?key=doc")),
    Route("Preview", READS, "s3:GetObject", Console("GET /buckets/$bucket/preview?key=doc")),
    Route("DownloadFolder", READS, "s3:GetObject s3:ListBucket", Console("GET /buckets/$bucket/zip?prefix=dir/"), shows="canarybody"),
    Route("DownloadSelection", READS, "s3:GetObject", Console(IN_FOLDER, object="doc")),
    Route("MeasureFolders", READS, "s3:ListBucket", Console(IN_FOLDER, folder="dir/"), shows='"objects":1'),
    Route("ShareObject", READS, "s3:GetObject", SharedLink()),
    Route("ScanObjects", READS, "s3:ListBucket", Console(IN_FOLDER + "?find=key")),
    Route("ListTargetFolders", READS, "s3:ListBucket", Console(IN_FOLDER), shows="dir/"),
    Route("PlanCopies", READS, "s3:ListBucket", Console(IN_FOLDER, folder="dir/", name="other")),
    Route("CopyOneObject", GROWS, "s3:GetObject s3:PutObject", Console(IN_FOLDER, **TO_COPY)),
    Route("CopyOneObject of a snapshot", GROWS, "s3:GetObjectVersion s3:PutObject", Console(f"{IN_FOLDER}?{IN_SNAPSHOT}", **TO_COPY)),
    # A Deny of the delete leaves the copy, which test_object_copies.py of the console checks.
    Route("MoveOneObject", GROWS, "s3:GetObject s3:PutObject", Console(IN_FOLDER, **TO_COPY), "s3:GetObject s3:PutObject s3:DeleteObject"),
    Route("Objects of a snapshot", READS, "s3:ListBucketVersions", Console(f"GET /buckets/$bucket?prefix=dir/&{IN_SNAPSHOT}"), shows="canarykey"),
    Route("Download of a snapshot", READS, "s3:GetObjectVersion", Console(f"GET /buckets/$bucket/download?key=doc&{IN_SNAPSHOT}")),
    Route("CreateFolder", ALTERS, "s3:PutObject", Console(IN_FOLDER, name="made")),
    Route("Upload", GROWS, "s3:PutObject", Console(UPLOAD)),
    Route("Upload of a part", GROWS, "s3:PutObject", Console(UPLOAD + "&upload=$upload&part=2")),
    Route("BeginUpload", ALTERS, "s3:PutObject", Console(IN_FOLDER, key="big")),
    Route("FinishUpload", ALTERS, "s3:PutObject", Console(IN_FOLDER, key="big", upload="$upload", etags=CONTENT_MD5)),
    Route("CancelUpload", ALTERS, "s3:AbortMultipartUpload", Console(IN_FOLDER, key="big", upload="$upload")),
    Route("DeleteObjects", ALTERS, "s3:DeleteObject", Console(IN_FOLDER, object="doc", folder="dir/")),
    Route("DeleteObjects with versions", ALTERS, "s3:DeleteObjectVersion", Console(IN_FOLDER, object="doc", versions="on")),
    Route("UndeleteObjects", ALTERS, "s3:DeleteObjectVersion", Console(IN_FOLDER, object="$deleted")),
    Route("DeleteObject", ALTERS, "s3:DeleteObject", Console(ON_OBJECT)),
    Route("UndeleteObject", ALTERS, "s3:DeleteObjectVersion", Console(ON_OBJECT, object="$deleted")),
    Route("DeleteVersion", ALTERS, "s3:DeleteObjectVersion", Console(ON_OBJECT, version="$version")),
    Route("RestoreVersion", GROWS, "s3:GetObjectVersion s3:PutObject", Console(ON_OBJECT, version="$version")),
    Route("SetObjectTag", ALTERS, "s3:PutObjectTagging", Console(ON_OBJECT, key="more", value="sent")),
    Route("DeleteObjectTag", ALTERS, "s3:PutObjectTagging", Console(ON_OBJECT, key="tag")),
    Route("SetRetention", ALTERS, "s3:PutObjectRetention", Console(ON_LOCKED, mode="GOVERNANCE", until="2091-01-01")),
    Route("SetLegalHold", ALTERS, "s3:PutObjectLegalHold", Console(ON_LOCKED, status="ON")),
    Route("TakeSnapshot", ALTERS, "s3:CreateBucketSnapshot", Console(ON_BUCKET, name="second")),
    Route("ForkSnapshot", GROWS, FORK_ACTIONS, Console(ON_BUCKET, snapshot="$snapshot", fork="$new")),
    Route("DeleteSnapshot", ALTERS, "s3:DeleteBucketSnapshot", Console(ON_BUCKET, snapshot="$snapshot")),
    Route("DeleteBucket", ALTERS, "s3:DeleteBucket", Console("POST /buckets/$empty/settings", confirm="$empty")),
    Route("TableItems", READS, "dynamodb:Scan", Console("GET /tables/$table")),
    Route("TableItem", READS, "dynamodb:GetItem", Console(f"GET {ITEM}")),
    Route("CreateItem", GROWS, "dynamodb:PutItem", Console("POST /tables/$table/new", item='{"id": "two"}')),
    Route("SaveItem", GROWS, "dynamodb:UpdateItem+dynamodb:PutItem", ItemEditor(f"POST {ITEM}", item='{"id": "one", "note": "longer than it was before"}'), "dynamodb:UpdateItem"),
    Route("DeleteItem", ALTERS, "dynamodb:DeleteItem", ItemEditor(f"POST {ITEM}")),
    Route("CreateTableBackup", GROWS, "dynamodb:CreateBackup", Console(ON_TABLE, name="second")),
    Route("DeleteTableBackup", ALTERS, "dynamodb:DeleteBackup", Console(ON_BACKUPS, arn="$backup")),
    Route("RestoreTableBackup", GROWS, FROM_BACKUP, Console(ON_BACKUPS, arn="$backup", target="copy")),
    Route("BackUpChosenTable", GROWS, "dynamodb:CreateBackup", Console(ON_BACKUPS, table="$table", name="second")),
    Route("ExportTable", GROWS, "dynamodb:ExportTableToPointInTime s3:PutObject", Console("POST /tables/-/exports", table="$logged", bucket="$empty")),
    Route("ImportTable", GROWS, "dynamodb:ImportTable s3:GetObject s3:ListBucket", Console("POST /tables/-/import", bucket="$bucket", format="commas", name="copy", partition="id")),
    Route("RestoreTableToTime", GROWS, TO_TIME, Console("POST /tables/$logged/settings", target="copy")),
    Route("DeleteTable", ALTERS, "dynamodb:DeleteTable", Console(ON_TABLE, confirm="$table")),
    Route("SendQueueMessage", GROWS, "sqs:SendMessage", Console(ON_QUEUE, body="sent")),
    Route("QueueMessages", READS, "sqs:ReceiveMessage", Console("GET /queues/messages?name=$queue_name")),
    Route("StartMessageMove", ALTERS, MOVE_ACTIONS, Console("POST /queues/queue?name=$dead_name", destination="$dead_name-source")),
    Route("PurgeQueue", ALTERS, "sqs:PurgeQueue", Console(ON_QUEUE, confirm="$queue_name")),
    Route("DeleteQueue", ALTERS, "sqs:DeleteQueue", Console(ON_QUEUE, confirm="$queue_name")),
]

WITH_TOKEN = [dataclasses.replace(it, name=f"{it.name} with a bearer token", way=S3WithToken(it.way)) for it in OBJECTS if isinstance(it.way, S3)]

ROUTES = OBJECTS + WITH_TOKEN + REPLICAS + SNAPSHOTS + TABLES + DOCUMENTS + QUEUES + CONSOLE
