"""CORS and static websites. The server has the website domain `web.localhost`, and a website listener at `UC_WEBSITE`."""

import http.client
import json
import os
import urllib.parse
from typing import Any, NamedTuple

from harness.cases import Case, main
from harness.common import HOST, signed, unique

WEBSITE = urllib.parse.urlsplit(os.environ["UC_WEBSITE"]).netloc
APP = "https://app.example.com"
VARY = "Origin, Access-Control-Request-Headers, Access-Control-Request-Method"
RULES = [
    {
        "ID": "uploads",
        "AllowedOrigins": ["https://*.example.com"],
        "AllowedMethods": ["PUT", "GET"],
        "AllowedHeaders": ["Content-Type", "x-amz-*"],
        "ExposeHeaders": ["ETag", "x-amz-request-id"],
        "MaxAgeSeconds": 0,
    },
    {"AllowedOrigins": ["*"], "AllowedMethods": ["HEAD"]},
]
INDEX = {"IndexDocument": {"Suffix": "index.html"}}


class Answer(NamedTuple):
    status: int
    headers: http.client.HTTPMessage
    text: str

    def cors(self) -> dict[str, str]:
        return {name.removeprefix("access-control-"): value for name, value in self.headers.items() if name.startswith("access-control-")}


def send(address: str, method: str, path: str, **headers: str) -> Answer:
    connection = http.client.HTTPConnection(address, timeout=60)
    try:
        connection.request(method, path, headers={name.replace("_", "-"): value for name, value in headers.items()})
        reply = connection.getresponse()
        return Answer(reply.status, reply.headers, reply.read().decode())
    finally:
        connection.close()


def publish(s3: Any, bucket: str, may_list: bool = False) -> None:
    """Lets anyone read all keys but those under `private/`, and those under `linked/` only from a page of APP."""
    arn = f"arn:aws:s3:::{bucket}"
    rule = {"Principal": "*", "Action": "s3:GetObject"}
    statements = [
        rule | {"Effect": "Allow", "Resource": f"{arn}/*"},
        rule | {"Effect": "Deny", "Resource": f"{arn}/private/*"},
        rule | {"Effect": "Deny", "Resource": f"{arn}/linked/*", "Condition": {"StringNotLike": {"aws:Referer": f"{APP}/*"}}},
    ]
    if may_list:
        statements.append(rule | {"Effect": "Allow", "Action": "s3:ListBucket", "Resource": arn})
    s3.delete_public_access_block(Bucket=bucket)
    s3.put_bucket_policy(Bucket=bucket, Policy=json.dumps({"Version": "2012-10-17", "Statement": statements}))


class Cors(Case):
    def setUp(self) -> None:
        self.configure(RULES)

    def configure(self, rules: list[dict[str, Any]]) -> None:
        self.s3.put_bucket_cors(Bucket=self.bucket, CORSConfiguration={"CORSRules": rules})

    def preflight(self, path: str, origin: str = APP, method: str = "PUT", **more: str) -> Answer:
        return send(HOST, "OPTIONS", path, Origin=origin, Access_Control_Request_Method=method, **more)

    def test_rules_are_validated_stored_and_deleted(self) -> None:
        for change in [{"AllowedMethods": ["PATCH"]}, {"AllowedOrigins": ["*.*"]}, {"ExposeHeaders": ["*"]}]:
            with self.refused(400, "InvalidRequest"):
                self.configure([RULES[1] | change])
        for code, rules in [
            ("InvalidRequest", [RULES[1]] * 101),
            ("MalformedXML", []),
            ("MalformedXML", [RULES[1] | {"AllowedOrigins": []}]),
            ("MaxMessageLengthExceeded", [RULES[1] | {"AllowedOrigins": ["o" * 65536]}]),
        ]:
            with self.refused(400, code):
                self.configure(rules)
        self.assertEqual(self.s3.get_bucket_cors(Bucket=self.bucket)["CORSRules"], RULES)
        self.assertEqual(self.preflight(f"/{self.bucket}/k").status, 200)
        self.s3.delete_bucket_cors(Bucket=self.bucket)
        self.assertEqual(self.preflight(f"/{self.bucket}/k").status, 403)
        with self.refused(404, "NoSuchCORSConfiguration"):
            self.s3.get_bucket_cors(Bucket=self.bucket)

    def test_a_preflight_needs_no_key(self) -> None:
        granted = {
            "allow-origin": APP,
            "allow-credentials": "true",
            "allow-methods": "PUT, GET",
            "allow-headers": "content-type, x-amz-meta-a",
            "expose-headers": "ETag, x-amz-request-id",
            "max-age": "0",
        }
        path = f"/{self.bucket}/k"
        for target, host in [(f"{path}?X-Amz-Credential=unknown&X-Amz-Signature=0", HOST), ("/k", f"{self.bucket}.localhost")]:
            answer = self.preflight(target, Host=host, Access_Control_Request_Headers="Content-Type,x-amz-meta-a")
            self.assertEqual((answer.status, answer.cors(), answer.headers["vary"]), (200, granted, VARY))
        self.assertEqual(self.preflight(path, "null", "HEAD").cors(), {"allow-origin": "*", "allow-methods": "HEAD"})
        for status, answer in [
            (403, self.preflight(path, "https://example.org")),
            (403, self.preflight(path, method="DELETE")),
            (403, self.preflight(path, Access_Control_Request_Headers="content-type, range")),
            (403, self.preflight(f"/{unique()}/k")),
            (400, self.preflight(path, Access_Control_Request_Headers="x-amz-a," * 129)),
            (400, send(HOST, "OPTIONS", path)),
            (400, send(HOST, "OPTIONS", path, Origin=APP)),
        ]:
            self.assertEqual((answer.status, answer.cors()), (status, {}), answer.text)

    def test_errors_have_the_headers_and_rules_grant_no_access(self) -> None:
        path = f"/{self.bucket}/k"
        for status, answer in [
            (200, signed("PUT", path, headers={"origin": APP})),
            (404, signed("GET", path + "-absent", headers={"origin": APP})),
            (403, send(HOST, "GET", path, Origin=APP)),
            (400, send(HOST, "GET", path + "?X-Amz-Algorithm=AWS4-HMAC-SHA256&X-Amz-Signature=0", Origin=APP)),
        ]:
            self.assertEqual((answer.status, answer.headers.get("access-control-allow-origin")), (status, APP))
        for headers, vary in [({"Origin": "https://example.org"}, VARY), ({}, None)]:
            answer = send(HOST, "GET", path, **headers)
            self.assertEqual((answer.cors(), answer.headers["vary"]), ({}, vary))


class Websites(Case):
    def setUp(self) -> None:
        self.bucket = unique("www") + ".example.org"
        self.s3.create_bucket(Bucket=self.bucket)
        publish(self.s3, self.bucket, may_list=True)
        self.configure(**INDEX)
        for key in ["index.html", "a b/index.html", "/other.test/index.html", "private/index.html", "linked/x", "error.html"]:
            self.put(key, f"page {key}".encode(), ContentType="text/html")

    def configure(self, **website: Any) -> None:
        self.s3.put_bucket_website(Bucket=self.bucket, WebsiteConfiguration=website)
        stored = self.s3.get_bucket_website(Bucket=self.bucket)
        del stored["ResponseMetadata"]
        self.assertEqual(stored, website)

    def visit(self, path: str, method: str = "GET", **headers: str) -> Answer:
        return send(WEBSITE, method, path, Host=self.bucket, **headers)

    def assert_page(self, answer: Answer, status: int, text: str) -> None:
        self.assertEqual(answer.status, status, answer.text)
        self.assertIn(text, answer.text)
        self.assertTrue(answer.headers["content-type"].startswith("text/html"))

    def assert_redirect(self, answer: Answer, status: int, location: str) -> None:
        self.assertEqual((answer.status, answer.headers["location"], answer.text), (status, location, ""))

    def test_the_configuration_is_validated_and_deleted(self) -> None:
        for code, website in [
            ("InvalidArgument", {}),
            ("InvalidArgument", {"IndexDocument": {"Suffix": "a/b"}}),
            ("InvalidArgument", INDEX | {"RedirectAllRequestsTo": {"HostName": "a.test"}}),
            ("InvalidRequest", {"RedirectAllRequestsTo": {"HostName": "a.test\nSet-Cookie: a"}}),
            ("InvalidRequest", INDEX | {"RoutingRules": [{"Redirect": {"HttpRedirectCode": "200"}}]}),
            ("MalformedXML", INDEX | {"RoutingRules": []}),
        ]:
            with self.refused(400, code):
                self.configure(**website)
        self.assert_page(self.visit("/"), 200, "page index.html")
        self.s3.delete_bucket_website(Bucket=self.bucket)
        self.assert_page(self.visit("/"), 404, "NoSuchWebsiteConfiguration")
        self.assert_page(send(WEBSITE, "GET", "/", Host=unique()), 404, "NoSuchBucket")

    def test_a_website_host_has_pages_and_no_api(self) -> None:
        for address, domain in [(WEBSITE, ""), (WEBSITE, ".localhost:80"), (WEBSITE, ".web.localhost"), (HOST, ".web.localhost")]:
            host = self.bucket + domain
            self.assert_page(send(address, "GET", "/?list-type=2&response-content-type=a/b", Host=host), 200, "page index.html")
            for method in ["PUT", "DELETE", "POST"]:
                self.assert_page(send(address, method, "/?Action=GetCallerIdentity", Host=host), 405, "MethodNotAllowed")
        self.assertIn("<ListBucketResult", send(HOST, "GET", "/", Host=f"{self.bucket}.localhost").text)

    def test_folders_ranges_conditions_and_cors(self) -> None:
        self.assert_page(self.visit("/a%20b/"), 200, "page a b/index.html")
        self.assert_redirect(self.visit("/a%20b"), 302, "/a%20b/")
        self.assert_redirect(self.visit("/%2Fother.test"), 302, "/%2Fother.test/")
        head = self.visit("/", "HEAD")
        self.assertEqual((head.status, head.headers["content-length"], head.text), (200, "15", ""))
        self.assertEqual(self.visit("/", Range="bytes=5-9")[::2], (206, "index"))
        self.assertEqual(self.visit("/", If_None_Match=head.headers["etag"])[::2], (304, ""))
        self.assert_page(self.visit("/", If_Match='"other"'), 412, "PreconditionFailed")
        self.s3.put_bucket_cors(Bucket=self.bucket, CORSConfiguration={"CORSRules": RULES})
        for answer in [self.visit("/absent", Origin=APP), self.visit("/", "OPTIONS", Origin=APP, Access_Control_Request_Method="GET")]:
            self.assertEqual(answer.cors()["allow-origin"], APP)

    def test_errors_and_permissions(self) -> None:
        self.assert_page(self.visit("/%3Cscript%3E%0D%0A"), 404, "<li>Key: &lt;script&gt;&#xd;&#xa;</li>")
        for path, status in [("/private/", 403), ("/private", 404), ("/linked/x", 403)]:
            self.assertEqual(self.visit(path).status, status, path)
        self.assert_page(self.visit("/linked/x", Referer=f"{APP}/page"), 200, "page linked/x")
        self.configure(**INDEX, ErrorDocument={"Key": "private/index.html"})
        self.assert_page(self.visit("/absent"), 404, "Custom Error Document</h3>\n<ul>\n<li>Code: AccessDenied")
        self.configure(**INDEX, ErrorDocument={"Key": "error.html"})
        self.assert_page(self.visit("/absent", Range="bytes=0-0", If_None_Match="*"), 404, "page error.html")
        publish(self.s3, self.bucket)
        self.assert_page(self.visit("/absent"), 403, "page error.html")
        self.assert_redirect(self.visit("/a%20b"), 302, "/a%20b/")
        self.s3.delete_bucket_policy(Bucket=self.bucket)
        self.assert_page(self.visit("/"), 403, "AccessDenied")

    def test_redirects(self) -> None:
        self.put("moved", WebsiteRedirectLocation="https://new.test/page")
        for headers in [{}, {"Range": "bytes=5-"}, {"If_None_Match": "*"}]:
            self.assert_redirect(self.visit("/moved", **headers), 301, "https://new.test/page")
        away = {"Protocol": "https", "HostName": "new.test", "ReplaceKeyWith": "gone", "HttpRedirectCode": "307"}
        rules = [
            {"Condition": {"HttpErrorCodeReturnedEquals": "404"}, "Redirect": away},
            {"Condition": {"KeyPrefixEquals": "old/"}, "Redirect": {"ReplaceKeyPrefixWith": ""}},
        ]
        self.configure(**INDEX, RoutingRules=rules)
        self.assert_redirect(self.visit("/old//a.test%0D%0Ab?q=1"), 301, f"http://{self.bucket}//a.test%0D%0Ab?q=1")
        self.assert_redirect(self.visit("/absent"), 307, "https://new.test/gone")
        self.assert_page(self.visit("/"), 200, "page index.html")
        self.configure(RedirectAllRequestsTo={"HostName": "new.test", "Protocol": "https"})
        self.assert_redirect(self.visit("/a/b?c=d"), 301, "https://new.test/a/b?c=d")


if __name__ == "__main__":
    main()
