"""Clusters that were switched off for longer than their certificates last. Arguments: the story, `grpc` or `quic`, and a database's URL or none."""

import http.client
import json
import shutil
import ssl
import sys
import tempfile
import time
from pathlib import Path

from harness.clock import DAY_S, shifted_clock
from harness.sigv4 import Identity, Request, ask

from suites.operate.operator_model.machine import ADDRESS, Machine, NotYet, eventually, expect

ROOT = Identity("SWITCHEDOFF", "the-secret-of-this-test", "us-east-1")
BODY = bytes(range(256)) * 400
FIVE_YEARS = 5 * 365
EXPIRED = "the certificate that this node shows to its peers expired"


class Site:
    """Machines of one drive each, with a bucket that anybody may use: a signature would depend on the clock."""

    def __init__(self, home: Path, transport: str, database: str | None) -> None:
        self.home, self.transport, self.database = home, transport, database
        self.machines: list[Machine] = []
        self.keys: list[str] = []

    def form(self, count: int) -> list[Machine]:
        for _ in range(count):
            self.add()
        first = self.machines[0]
        policy = {"Version": "2012-10-17", "Statement": [{"Effect": "Allow", "Principal": "*", "Action": "s3:*", "Resource": "arn:aws:s3:::open/*"}]}
        self.as_root(first, "PUT", "/open")
        self.as_root(first, "DELETE", "/open", "publicAccessBlock")
        self.as_root(first, "PUT", "/open", "policy", json.dumps(policy).encode())
        eventually(lambda: expect(first.status()["machines_may_be_lost_now"] == 1, "the cluster tolerates no loss"))
        expect(first.status()["device_failure"] == "not_tolerated", "machines on one disk of one host count as separate")
        self.check(*self.machines)
        return self.machines

    def add(self) -> None:
        machine = Machine(self.home / f"m{len(self.machines)}", 1, {"url", "meta"}, "")
        machine.url = str(machine.url).replace("grpc", self.transport)
        machine.environment |= {"UNDERCROFT_ACCESS_KEY_ID": ROOT.key_id, "UNDERCROFT_SECRET_ACCESS_KEY": ROOT.secret}
        if self.database:
            machine.environment["UNDERCROFT_METADATA"] = self.database
        if self.machines:
            machine.attempt("join", "--token", self.machines[0].ask("token", "create")["token"], *machine.reach())
        self.machines.append(machine)
        machine.start()

    @staticmethod
    def as_root(machine: Machine, method: str, path: str, setting: str = "", body: bytes = b"") -> None:
        host = machine.endpoint("S3")
        answer = ask(host, Request(method, path, [(setting, "")] if setting else [], None, body, host=host).sign(ROOT), 60)
        assert answer.status < 300, answer

    def spawn(self, day: float, *machines: Machine) -> None:
        for machine in machines:
            machine.kill()
        for machine in machines:
            machine.environment |= shifted_clock(self.home, day)
            machine.spawn()

    def start(self, day: float, *machines: Machine) -> None:
        self.spawn(day, *machines)
        for machine in machines:
            machine.await_banner()

    def check(self, *machines: Machine) -> None:
        """The first machine takes an object, and each reads all objects."""
        self.keys.append(f"/open/{len(self.keys)}")
        eventually(lambda: anonymous(machines[0], "PUT", self.keys[-1], BODY))
        for machine in machines:
            for key in self.keys:
                assert eventually(lambda machine=machine, key=key: anonymous(machine, "GET", key)) == BODY

    def await_renewal(self, day: float, *machines: Machine) -> None:
        """Waits until each has a certificate of `day`, and remembers that of the others for its next start."""
        today_ms = (time.time() + day * DAY_S) * 1000
        for machine in machines:
            machine.ask("clock", "confirm")
        for machine in machines:
            for other in machines:
                eventually(lambda machine=machine, other=other: expect(known_end(machine, other) > today_ms + 80 * DAY_S * 1000, "no renewal"))


def anonymous(machine: Machine, method: str, path: str, body: bytes = b"") -> bytes:
    host = machine.endpoint("S3")
    answer = ask(host, Request(method, path, [], None, body, host=host), 60)
    expect(answer.status == 200, answer)
    return answer.body


def facts(machine: Machine) -> dict:
    return json.loads((machine.home / "meta/node.json").read_text())


def known_end(machine: Machine, other: Machine) -> int:
    if machine is other:
        return facts(machine)["certificate"]["ends_ms"]
    return facts(machine).get("peer_certificates_end_ms", {}).get(facts(other)["node"], 0)


def await_log(machine: Machine, words: str) -> None:
    eventually(lambda: expect(words in machine.log.read_text(), machine.log.read_text()[-1500:]))


def all_at_once(site: Site) -> None:
    a, b, c = site.form(3)
    for machine in (a, b, c):
        machine.kill()
    if not site.database:
        a.log.unlink()
        site.spawn(FIVE_YEARS, a)
        await_log(a, "waiting for other machines")
        waits = [line for line in a.log.read_text().splitlines() if "waiting for other machines" in line]
        assert all(EXPIRED in line and "force" not in line for line in waits), waits
        assert EXPIRED in a.run("status").stderr
        assert EXPIRED in a.run("doctor").stdout
    site.start(FIVE_YEARS, a, b, c)
    site.check(a, b, c)
    site.await_renewal(FIVE_YEARS, a, b, c)
    # The clocks' batteries die, which is no reason to replace a certificate.
    before = [facts(machine)["certificate"] for machine in (a, b, c)]
    site.start(1 - time.time() // DAY_S, a, b, c)
    site.check(b, c, a)
    assert [facts(machine)["certificate"] for machine in (a, b, c)] == before
    site.start(100 * 365, a, b, c)
    site.check(c, a, b)


def one_returns(site: Site) -> None:
    """One machine misses a new keyring, and the others' renewals. Later an old copy of its files turns up."""
    a, b, c = site.form(3)
    c.kill()
    old_copy = shutil.copytree(c.home, site.home / "copy", ignore=shutil.ignore_patterns("*.sock"))
    node = facts(c)["node"]
    a.ask("node", "disable", node)
    a.ask("key", "rotate", "--keyring")
    eventually(lambda: expect(any("nothing is sealed under the old keys" in it.log.read_text() for it in (a, b)), "the rotation runs"))
    site.start(400, a, b)
    site.await_renewal(400, a, b)
    site.start(400, c)
    a.ask("node", "enable", node)
    site.await_renewal(400, a, b, c)
    site.check(c, a, b)
    site.start(1 - time.time() // DAY_S, c)
    site.check(c, a, b)

    c.kill()
    shutil.rmtree(c.home)
    old_copy.rename(c.home)
    site.start(FIVE_YEARS, a, b)
    site.spawn(FIVE_YEARS, c)
    if not site.database:
        await_log(c, "this machine runs on an old copy of its files")
        assert not any(it["is_up"] for it in a.status()["nodes"] if it["id"] == node)


def banned_stays_out(site: Site) -> None:
    a, b, c = site.form(3)
    c.kill()
    node = facts(c)["node"]
    a.ask("node", "ban", node)
    for machine in (a, b):
        eventually(lambda machine=machine: expect(node not in facts(machine)["peers"], "the ban is not stored"))
    site.spawn(FIVE_YEARS, a, b, c)
    site.check(a, b)
    eventually(lambda: expect(c.process and c.process.poll() is not None, "the banned machine runs"))
    assert "banned" in c.log.read_text().splitlines()[-1], c.log.read_text()[-1500:]


def slow_backup(site: Site) -> None:
    """A hold lasts its week by the clocks of the majority, although the machine that made it is a month behind."""
    a, b, c = site.form(3)
    site.start(-30, c)
    site.check(c, a, b)
    made = c.ask("meta", "backup", str(site.home / "backup"))
    days_left = [it["left_s"] / DAY_S for it in a.ask("meta", "holds")["holds"] if it["id"] == made["hold"]]
    assert [round(days) for days in days_left] == [7], days_left


def slow_single_server(site: Site) -> None:
    """A server without peers dates its holds by the time of its last run, also while it is stopped."""
    machine = Machine(site.home / "alone", 1, {"meta"}, "")
    site.machines.append(machine)
    site.start(0, machine)
    eventually(lambda: expect((machine.home / "meta/clock.json").exists(), "the time is not recorded"))
    machine.stop()
    machine.environment |= shifted_clock(site.home, -30)
    made = machine.ask("meta", "backup", str(site.home / "backup"))
    site.start(0, machine)
    days_left = [it["left_s"] / DAY_S for it in machine.ask("meta", "holds")["holds"] if it["id"] == made["hold"]]
    assert [round(days) for days in days_left] == [7], days_left


def private_ca(site: Site) -> None:
    """The CA of `--tls-self-signed` lasts thirty years."""
    machine = Machine(site.home / "alone", 1, {"meta"}, "")
    machine.environment["UNDERCROFT_TLS_SELF_SIGNED"] = "true"
    site.machines.append(machine)
    for day in (0, 40 * 365):
        machine.log.unlink(missing_ok=True)
        site.spawn(day, machine)
        await_log(machine, "Admin endpoint")
        port = int(machine.log.read_text().split("Admin endpoint")[1].split()[1].rsplit(":", 1)[1])
        trust = ssl.create_default_context(cafile=machine.home / "meta/tls/ca.pem")
        # X509_V_FLAG_NO_CHECK_TIME: this client's clock is not shifted, so the dates are compared below.
        trust.verify_flags |= 0x200000
        connection = http.client.HTTPSConnection(ADDRESS, port, context=trust)
        connection.connect()
        for certificate in (connection.sock.getpeercert(), *trust.get_ca_certs()):
            begins, ends = (ssl.cert_time_to_seconds(certificate[date]) for date in ("notBefore", "notAfter"))
            assert begins < time.time() + day * DAY_S < ends, certificate
        connection.close()


def main() -> None:
    story, transport, *database = sys.argv[1:]
    stories = {it.__name__: it for it in (all_at_once, one_returns, banned_stays_out, slow_backup, slow_single_server, private_ca)}
    with tempfile.TemporaryDirectory() as home:
        site = Site(Path(home), transport, next(iter(database), None))
        try:
            stories[story](site)
        except (AssertionError, NotYet):
            for machine in site.machines:
                print(f"{machine.name}:\n{machine.log.read_text()[-3000:]}")
            raise
        finally:
            for machine in site.machines:
                machine.kill()


if __name__ == "__main__":
    main()
