#!/usr/bin/python3
"""The Helm chart under a real kubelet, at the `restricted` pod security level, with the commands of doc/operations/kubernetes.md.

A client writes all the time. After each operation, all acknowledged writes must exist, no pod may have served a client
without a login, and all answers must have come from one cluster. This needs root and cgroup v1 (see kubelet.py).
"""
import base64
import contextlib
import json
import os
import re
import shutil
import ssl
import subprocess
import sys
import time
import urllib.error
import urllib.request
from pathlib import Path

sys.path.insert(0, os.path.join(os.path.dirname(__file__), "../lib"))

import cluster
import kubelet
import kubelet_node
import releases
import s3_mock
import yaml
from helm_clients import Client, Witness, encoded
from kazoo.client import KazooClient
from kazoo.exceptions import KazooException

CHART = Path(cluster.ROOT, "packaging/helm")
PAGE = Path(cluster.ROOT, "doc/operations/kubernetes.md")
SMALL = {"requests": {"cpu": "10m", "memory": "50Mi"}}
ONE_NODE = {"antiAffinity": "preferred", "resources": SMALL, "archive": {"resources": SMALL}, "preStopSeconds": 2,
            "extraEnvVars": [{"name": "ETCD_FRONT_THREADS", "value": "2"}]}
UPGRADE = "helm upgrade synod packaging/helm --reuse-values"
IMAGE, OLD_IMAGE = "localhost/synod:" + yaml.safe_load((CHART / "Chart.yaml").read_text())["appVersion"], "localhost/synod:previous"
MEMBERS = "-l app.kubernetes.io/component=member"


def documented(heading):
    """The commands under a heading of the manual."""
    section = re.split(r"(?m)^#+ ", PAGE.read_text().split(f"# {heading}\n")[1])[0]
    return "".join(section.split("```\n")[1::2]).replace("REGISTRY", "localhost")


INSTALL, TEST = documented("Install").splitlines()[-2:]
STOP, RECOVER, RESTORE, GROW = "1. Stop all pods", "2a. Recover one member", "2b. Or restore one member", "3. Grow again"


class Release:
    """A namespace with a release named synod, and a directory in which its commands run."""

    def __init__(self, run, check, variables, namespace):
        self.run, self.check, self.namespace, self.witness = run, check, namespace, None
        self.folder, self.began = Path(run.folder, namespace), time.monotonic()
        self.folder.mkdir()
        (self.folder / "packaging").symlink_to(CHART.parent)
        (self.folder / "one-node.json").write_text(json.dumps(ONE_NODE))
        kept = {name: value for name, value in run.environment().items() if not name.startswith(("HELM_", "XDG_", "SYNOD_"))}
        self.variables = {**kept, "HOME": run.folder, "KUBECONFIG": shutil.copy(variables["KUBECONFIG"], self.folder),
                          "PATH": f"{os.path.dirname(run.arguments.helm)}:{run.folder}/node:{variables['PATH']}"}
        self.helm_3 = self.sh("helm version --short").startswith("v3")
        pki = f"{run.folder}/node{kubelet_node.PKI}"
        tls = ssl.create_default_context(cafile=pki + "/ca.crt")
        tls.load_cert_chain(pki + "/apiserver-kubelet-client.crt", pki + "/apiserver-kubelet-client.key")
        self.api = urllib.request.build_opener(urllib.request.ProxyHandler({}), urllib.request.HTTPSHandler(context=tls))
        self.sh(f"""kubectl create namespace {namespace}; kubectl config set-context --current --namespace {namespace}
            kubectl label namespace {namespace} pod-security.kubernetes.io/enforce=restricted""")

    def attempt(self, script):
        done = subprocess.run(["bash", "-eo", "pipefail", "-c", script], cwd=self.folder, env=self.variables, text=True, timeout=600,
                              stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, check=False)
        with open(self.folder / "commands.log", "a", encoding="utf-8") as log:
            log.write(f"{time.strftime('%T')} $ {script}\n{done.stdout}")
        return done

    def sh(self, script):
        done = self.attempt(script)
        if done.returncode != 0:
            raise cluster.Failure(f"`{script}` failed: {done.stdout[-2000:]}")
        return done.stdout

    def pasted(self, heading):
        """As in an operator's shell, which goes on after an error."""
        script = "set +e +o pipefail\n" + documented("Recover or restore") + documented(heading)
        return script.replace(" --force-conflicts", "") if self.helm_3 else script

    def follow(self, heading):
        return self.sh(self.pasted(heading))

    def refuses(self, what, script, *words):
        """The hook fails with these words, and no pod is replaced."""
        before, code = self.uids(), self.attempt(script).returncode
        said = self.sh("kubectl logs job/synod-resize")
        self.check(what, code != 0 and all(word in said for word in words) and self.uids() == before, said)

    def wait_for_advice(self, words):
        cluster.wait_until(f"the Job says {words}", lambda: words in self.attempt(
            "kubectl logs -l app.kubernetes.io/component=apply --tail 50 --ignore-errors").stdout, 180, 2)

    def volume(self, pod):
        return Path(self.run.folder, "node/lib/volumes", self.get("persistentvolumeclaims/data-" + pod)["spec"]["volumeName"])

    def create(self, manifest):
        (self.folder / "object.json").write_text(json.dumps(manifest))
        self.sh("kubectl create -f object.json")

    def create_claim(self, name):
        self.create({"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": {"name": name},
                     "spec": {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}}})

    def get(self, path):
        """Asks the API server directly, which is much cheaper than kubectl."""
        try:
            with self.api.open(f"https://{kubelet_node.NODE}:6443/api/v1/namespaces/{self.namespace}/{path}", timeout=120) as reply:
                return json.load(reply)
        except urllib.error.HTTPError:
            return None

    def pods(self, component="member"):
        return self.get(f"pods?labelSelector=app.kubernetes.io/component={component}")["items"]

    def uids(self):
        return {pod["metadata"]["name"]: pod["metadata"]["uid"] for pod in self.pods()}

    def service(self):
        return (self.get("services/synod") or {}).get("spec", {}).get("clusterIP")

    def secret(self, name, key):
        return base64.b64decode(cluster.wait_until(name, lambda: self.get("secrets/" + name), 120, 0.1)["data"][key]).decode()

    def watch(self):
        """From the moment at which the Secrets exist."""
        login = {"name": "app", "password": self.secret("synod-user-app", "password")}
        self.witness = self.witness or Witness(self, self.secret("synod-client-tls", "ca.crt"), login)

    def install(self, flags="", chart="packaging/helm"):
        command = INSTALL.replace("packaging/helm", chart)
        return cluster.side_by_side([lambda: self.sh(f"{command} -f one-node.json {flags}"), self.watch], 600)[0]

    def logs_in(self, password, ca=None):
        ca = ca or self.secret("synod-client-tls", "ca.crt")
        client = Client(f"synod.{self.namespace}.svc", ca, {"name": "app", "password": password})
        return client.call(self.service(), "kv/range", key=encoded("app/")) is not None

    def as_root(self, command):
        return self.sh("kubectl get secret synod-user-root -o jsonpath='{.data.password}' | base64 -d | "
                       f"kubectl exec -i synod-0 -- synod {command} --user root")

    def is_ready(self, count):
        pods = self.pods()
        return len(pods) == count and all("deletionTimestamp" not in pod["metadata"] and pod["status"].get(
            "containerStatuses", [{}])[0].get("ready") for pod in pods)

    def wait_for_jobs(self):
        cluster.wait_until("the Jobs have ended", lambda: all(
            pod["status"]["phase"] in ("Succeeded", "Failed") for pod in self.pods("apply")), 300, 0.3)
        self.sh("""for job in $(kubectl get job -l app.kubernetes.io/instance=synod -o name); do
            [[ $job != *-apply-* ]] || kubectl wait --for condition=complete $job --timeout 5m; done""")

    def holds(self, what, count=3):
        """Waits for the end of an operation, and checks the promises."""
        witness, names = self.witness, [f"synod-{number}" for number in range(count)]
        cluster.wait_until(f"{what}: {count} ready pods", lambda: self.is_ready(count), 300, 0.3)
        self.wait_for_jobs()
        witness.wait_for_writes()
        with contextlib.suppress(cluster.Failure):
            cluster.wait_until("the voters", lambda: witness.voters() == names, 30, 0.3)
        found = {"voters": witness.voters(), "lost": witness.lost(), "clusters": len(witness.clusters), "problems": witness.problems[:3],
                 "refuses anonymous clients": witness.refusals > 0}
        self.check.equal(f"{what} ({time.monotonic() - self.began:.0f} s; {len(witness.written)} writes, longest gap {witness.gap:.1f} s)",
                         found, {"voters": names, "lost": 0, "clusters": 1, "problems": [], "refuses anonymous clients": witness.secured})
        self.began, witness.gap = time.monotonic(), 0

    def end(self):
        if self.witness:
            self.witness.stop()
        self.attempt("""kubectl get pods,jobs,pvc,events -o wide
            for pod in $(kubectl get pods -o name); do kubectl logs --all-containers --prefix --tail 200 $pod || true; done""")
        self.sh(f"kubectl delete namespace {self.namespace} --wait=false --ignore-not-found")


def resize(release, check):
    release.install()
    release.holds("install")
    shown = release.sh(TEST)
    check("helm test shows the status", "Healthy: one more failure is safe" in shown, shown)
    first = release.uids()["synod-0"]
    release.follow("Resize")
    release.holds("grow to 5", 5)
    job = next(one for one in yaml.safe_load_all(release.sh("helm get manifest synod")) if one["kind"] == "Job")
    release.sh(f"{UPGRADE} --set replicas=1")
    cluster.wait_until("the removed members' pods are gone", lambda: release.is_ready(1), 120, 0.3)
    release.create(job)
    release.holds("shrink to 1, while the Job of the larger revision runs late", 1)
    release.sh(f"{UPGRADE} --set replicas=3")
    release.holds("grow to 3, on the volumes of removed members")
    release.sh(f"{UPGRADE} --set replicas=5; {UPGRADE} --set replicas=1")
    release.holds("5 and then 1, without waiting", 1)
    release.sh(f"{UPGRADE} --set replicas=3; {UPGRADE} --set replicas=1; {UPGRADE} --set replicas=3")
    release.holds("3, 1 and 3, without waiting")
    check.equal("resizing has not restarted the first pod", release.uids()["synod-0"], first)


def everyday(release, check):
    notes = release.install()
    release.holds("install")
    listed = release.sh(re.search(r"(?m)^    kubectl .*\|\n.*", notes)[0])
    check("the command in the notes lists the users", {"app", "root"} <= set(listed.split()), listed)
    refused = release.attempt("kubectl run unrestricted --image localhost/pause:1 --dry-run=server")
    check("the namespace enforces the restricted level", "violates PodSecurity" in refused.stdout, refused.stdout)
    release.sh("kubectl delete pvc/data-synod-1 pod/synod-1")
    release.holds("delete a pod with its volume")
    before, certificate = release.uids(), release.secret("synod-peer-tls", "tls.crt")
    release.sh("kubectl delete secret synod-client-tls synod-peer-tls")
    release.sh(f"{UPGRADE} --set settings.quota-backend-bytes=123456789 --set 'users.late.read={{app/}}' --wait")
    release.holds("change a setting, add a user, and renew the certificates")
    check("the peers have a new certificate", release.secret("synod-peer-tls", "tls.crt") != certificate)
    check("each pod has restarted with the setting", not set(before.values()) & set(release.uids().values()) and all(
        "--quota-backend-bytes=123456789" in pod["spec"]["containers"][0]["args"] for pod in release.pods()))
    release.sh("helm rollback synod --wait")
    release.holds("roll back to the install")
    check("the rollback has removed the setting", "quota-backend-bytes" not in json.dumps(release.pods()))
    read = release.attempt(f"kubectl exec synod-0 -- synod get app/ --prefix --user late:{release.secret('synod-user-late', 'password')}")
    check("the later user keeps its password in the rollback, but not its access", "permission denied" in read.stdout, read.stdout)
    refused = release.attempt(f"{UPGRADE} --set tls.enabled=false")
    check("an upgrade cannot turn TLS off", refused.returncode != 0 and "tls.enabled=true" in refused.stdout, refused.stdout)
    release.sh(f"helm uninstall synod; kubectl wait --for delete pod {MEMBERS} --timeout 5m")
    release.install()
    release.holds("uninstall and install again")


def other_protocols(release, check):
    service, client = release.service(), release.witness.anonymous
    token = re.search(r"secret: (\S+)", release.as_root("user token add root"))[1]
    check.equal("Consul's API needs a token", [client.request(service, 8500, "PUT", "/v1/kv/a", "1", headers)[0]
                                               for headers in ({}, {"X-Consul-Token": token})], [403, 200])
    (release.folder / "ca.crt").write_text(release.secret("synod-client-tls", "ca.crt"))
    created = []
    for login in [], [("synod", "root:" + release.secret("synod-user-root", "password"))]:
        zookeeper = KazooClient(f"{service}:2181", auth_data=login, use_ssl=True, ca=str(release.folder / "ca.crt"))
        zookeeper.start(60)
        try:
            created.append(zookeeper.create("/a"))
        except KazooException as error:
            created.append(type(error).__name__)
        zookeeper.stop()
    check.equal("ZooKeeper's port needs a login", created, ["NoAuthError", "/a"])


def wait_for_archive(release):
    now = time.time()

    def covered():
        metrics = cluster.http_get(f"http://{release.pods('archiver')[0]['status'].get('podIP', release.service())}:23792/metrics")[1]
        return float((re.findall(r"(?m)^synod_archive_covered_timestamp_seconds (\S+)", metrics) or [0])[0]) > now
    cluster.wait_until("the archive covers all writes", covered, 180, 0.5)


def start_s3(release):
    """Returns the URL of a mock with TLS, and creates the Secret for it."""
    release.sh(f"""openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=s3 -keyout s3.key -out s3-ca.crt \\
            -addext subjectAltName=IP:{kubelet_node.NODE}
        printf '[default]\\naws_access_key_id=id\\naws_secret_access_key=secret\\n' >credentials; synod archive keygen archive.key
        kubectl create secret generic archive --from-file archive.key,credentials,s3-ca.crt""")
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain(release.folder / "s3-ca.crt", release.folder / "s3.key")
    server = s3_mock.Server(tls, (kubelet_node.NODE, 0))
    server.users["id"], server.region, server.page_size = ("secret", None), "eu-central-1", 1000
    return server.url.replace("http:", "https:")


def archive_flags(release):
    return (f"--set archive.url=s3://{s3_mock.BUCKET}/prod,archive.s3Endpoint={start_s3(release)},archive.s3Region=eu-central-1 "
            "--set archive.existingSecret=archive,archive.settings.flush-interval=1s")


def disaster(release, check):
    release.install(f"--set zookeeper.enabled=true,consul.enabled=true,networkPolicy.enabled=true {archive_flags(release)}")
    release.holds("install with an archiver and the ports of ZooKeeper and Consul")
    other_protocols(release, check)
    witness = release.witness
    for step in RECOVER, RESTORE:
        with witness.writing:  # the procedure keeps only what has reached the survivor or the archive
            wait_for_archive(release)
            release.follow(STOP)
            if "restore" in step:
                witness.clusters.clear()  # a restored cluster has a new ID
        release.follow(step)
        release.follow(GROW)
        release.holds(step)
    release.sh(f"{UPGRADE} --set replicas=1")
    release.holds("Helm can still resize after kubectl has scaled", 1)
    wait_for_archive(release)


def create_secret(release):
    """Takes the files from the chart's own generator, under the keys that values.yaml documents."""
    rendered = release.sh(f"helm template synod packaging/helm -n {release.namespace} --set 'users.app.readwrite={{app/}}'")
    made = {one["metadata"]["name"]: one["data"] for one in yaml.safe_load_all(rendered) if one["kind"] == "Secret"}
    client, peer, root = made["synod-client-tls"], made["synod-peer-tls"], made["synod-user-root"]
    data = {"client-ca.crt": client["ca.crt"], "server.crt": client["tls.crt"], "server.key": client["tls.key"],
            "peer-ca.crt": peer["ca.crt"], "peer.crt": peer["tls.crt"], "peer.key": peer["tls.key"],
            "root.password": root["password"], "root.hash": root["hash"], "app.password": made["synod-user-app"]["password"]}
    release.create({"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "own"}, "data": data})


def save_snapshot(release, render):
    """Into the claim that the manual names, by a variant of the chart's test pod."""
    pod = next(yaml.safe_load_all(release.sh(render + " --show-only templates/test.yaml")))
    container = pod["spec"]["containers"].pop()
    pod["spec"]["containers"] = [{**container, "args": ["snapshot", "save", "/backup/restore.db"],
                                  "volumeMounts": [*container["volumeMounts"], {"name": "backup", "mountPath": "/backup"}]}]
    pod["spec"]["volumes"].append({"name": "backup", "persistentVolumeClaim": {"claimName": "synod-backup"}})
    release.create_claim("synod-backup")
    release.create(pod)
    release.sh("kubectl wait --for jsonpath='{.status.phase}'=Succeeded pod/synod-test-health --timeout 3m")


def lose_all_data(release, check, render):
    witness = release.witness
    with witness.writing:
        save_snapshot(release, render)
        release.sh("kubectl delete jobs --all --cascade=foreground; kubectl delete pvc/data-synod-0 pod/synod-0")
    release.sh(f"{render} --no-hooks | kubectl apply -f -")
    cluster.wait_until("the Job refuses", lambda: "all listed hosts are empty" in json.dumps(release.pods("apply")), 180, 0.3)
    check.equal("with bootstrap=false, the loss of all data creates no empty cluster", (release.is_ready(1), witness.problems), (False, []))
    release.follow(STOP)
    witness.clusters.clear()  # a restored cluster has a new ID
    release.sh(re.sub(r"helm upgrade .*", f"{render} --no-hooks | kubectl apply -f -", release.pasted(RESTORE)))
    release.holds("restore a snapshot file", 1)


def template(release, check):
    render = (f"helm template synod packaging/helm -n {release.namespace} -f one-node.json --set 'users.app.readwrite={{app/}}' "
              "--set tls.existingSecret=own,authentication.existingSecret=own")
    hook = """--show-only templates/resize.yaml | kubectl create -f -
        kubectl wait --for condition=complete job/synod-resize --timeout 3m
        kubectl logs job/synod-resize; kubectl delete job synod-resize"""
    said = release.sh(f"{render} {hook}")
    check("the hook passes with a warning before anything exists, as in Argo CD's first sync", "warning" in said.lower(), said)
    create_secret(release)
    login = {"name": "app", "password": release.secret("own", "app.password")}
    release.witness = Witness(release, release.secret("own", "client-ca.crt"), login)
    release.sh(f"{render} --no-hooks | kubectl apply -f -")
    release.holds("install from helm template, with an existing Secret")
    render += " --set bootstrap=false,replicas=1"
    release.sh(f"{render} {hook}; {render} --no-hooks | kubectl apply -f -")
    release.holds("shrink to 1 without Helm's hooks", 1)
    for password in "second", login["password"]:
        release.sh(f"""kubectl patch secret own -p '{{"stringData": {{"app.password": "{password}"}}}}'
            {render} --set authentication.setPasswords=true --no-hooks | kubectl apply -f -""")
        release.wait_for_jobs()
        check("the same sync sets another password", release.logs_in(password, release.secret("own", "client-ca.crt")))
    lose_all_data(release, check, render)


def outage(release, check):
    release.create_claim("archive")
    release.witness = Witness(release, None, None)
    release.sh(f"""synod archive keygen archive.key; kubectl create secret generic archive --from-file archive.key
        helm install synod packaging/helm -f one-node.json --set tls.enabled=false,authentication.enabled=false \\
            --set archive.existingClaim=archive,archive.existingSecret=archive,image.tag=missing,image.pullPolicy=Never
        {UPGRADE} --set image.tag=,bootstrap=true; kubectl delete pod {MEMBERS}""")
    release.holds("retry an install that named a missing image, without TLS and authentication")
    release.sh(f"{UPGRADE} --set settings.log-level=wrong; kubectl delete pod synod-1")
    refused = release.attempt(f"{UPGRADE} --set replicas=1")
    check("without a quorum, the hook refuses to shrink the cluster", refused.returncode != 0 and len(release.pods()) == 3, refused.stdout)
    check("and helm test fails", release.attempt("helm test synod").returncode != 0)
    release.sh("helm rollback synod 2")
    release.holds("a rollback repairs the outage")
    wait_for_archive(release)


def guards(release, check):
    release.install()
    release.holds("install")
    fails = Path(release.run.folder, "node/dns-fails")
    fails.touch()
    try:
        release.refuses("a shrink is refused while DNS fails", f"{UPGRADE} --set replicas=1", "lookup of synod-1.")
    finally:
        fails.unlink()
    release.sh(f"{UPGRADE} --set settings.log-level=wrong")
    cluster.wait_until("synod-2 fails", lambda: "--log-level=wrong" in json.dumps(release.pods()), 120, 0.3)
    release.sh("helm rollback synod 1")
    release.holds("the rollback of a bad setting passes the hook")
    data = release.volume("synod-0") / "data"
    data.rename(data.with_name("away"))
    data.touch()
    release.sh("kubectl delete pod synod-0; kubectl wait --for create pod/synod-0")
    change = f"{UPGRADE} --set settings.log-level=debug"
    release.refuses("with synod-0 down, a restart is refused", change, "would restart synod-2", "allowQuorumLoss=true")
    release.witness.wait_for_writes()
    release.sh(f"{UPGRADE} --set 'users.late.read={{app/}}'")
    check("a change that restarts nothing passes", release.secret("synod-user-late", "password"))
    first = release.uids()["synod-2"]
    release.sh(change + ",allowQuorumLoss=true")
    cluster.wait_until("synod-2 is replaced", lambda: release.uids().get("synod-2") != first, 120, 0.3)
    data.unlink()
    data.with_name("away").rename(data)
    release.sh("kubectl rollout status statefulset/synod --timeout 5m")
    release.holds("the value overrides the refusal")


def first_install(release, check):
    """Two of three pods find no node. The retry begins with an upgrade, as for a subchart that is turned on."""
    release.sh(INSTALL.split(" --wait")[0] + " -f one-node.json --set antiAffinity=required")
    release.watch()
    release.wait_for_advice("antiAffinity=preferred")
    release.sh(f"{UPGRADE} --set replicas=1")
    release.wait_for_advice("upgrade once with bootstrap=true")
    release.sh(f"{UPGRADE} --set bootstrap=true")
    release.wait_for_advice("delete the members' pods")
    release.sh(f"kubectl delete pod {MEMBERS}")
    release.holds("the Job's advice leads to a cluster", 1)


def lost_namespace(release, check):
    """The archiver has its credentials from a further volume, and a sidecar."""
    sidecar = {"name": "idle", "image": "localhost/pause:1",
               "securityContext": {"allowPrivilegeEscalation": False, "capabilities": {"drop": ["ALL"]}}}
    Path(release.run.folder, "sidecar.json").write_text(json.dumps({"replicas": 1, "archive": {
        "credentialsFile": "/aws/credentials", "extraVolumes": [{"name": "aws", "secret": {"secretName": "archive"}}],
        "extraVolumeMounts": [{"name": "aws", "mountPath": "/aws"}], "sidecars": [sidecar]}}))
    flags = "-f ../sidecar.json " + archive_flags(release)
    release.install(flags)
    release.holds("install", 1)
    written, moment = release.witness.written[:], time.time()
    wait_for_archive(release)
    release.witness.stop()
    new = Release(release.run, check, release.variables, "rebuilt")
    try:
        new.sh(f"""kubectl delete namespace {release.namespace} --wait=false; cp {release.folder}/{{credentials,s3-ca.crt}} .
            synod archive keygen archive.key; kubectl create secret generic archive --from-file archive.key,credentials,s3-ca.crt
            {INSTALL.split(" --wait")[0]} -f one-node.json {flags} --set bootstrap=false""")
        cluster.wait_until("a volume", lambda: (new.get("persistentvolumeclaims/data-synod-0") or {}).get("spec", {}).get("volumeName"))
        new.follow(STOP)
        volume, failed = new.volume("synod-0"), new.attempt(new.pasted(RESTORE))
        check("with a wrong key, the restore ends, says why, and deletes no volume",
              failed.returncode != 0 and "synod archive" in failed.stdout and new.volume("synod-0") == volume, failed.stdout)
        new.sh(f"""kubectl delete secret archive; cp {release.folder}/archive.key .
            kubectl create secret generic archive --from-file archive.key,credentials,s3-ca.crt""")
        for step in STOP, RESTORE, GROW:
            new.follow(step)
        new.watch()
        new.witness.written[:0] = written
        new.holds("restore into a new namespace, with new passwords", 1)
        wait_for_archive(new)
        check("root logs in with its new Secret", "app" in new.as_root("user list").split())
        new.witness.stop()
        before = new.witness.revision()
        new.follow(STOP)
        new.sh(new.pasted(RESTORE).replace(">job.yaml", f"| sed s/--as-of=latest/--as-of=@{moment:.3f}/ >job.yaml"))
        new.follow(GROW)
        check("a second restore, to a time before the first, raises the revision", new.witness.revision() > before)
    finally:
        new.end()


def secrets(release, check):
    sync = (f"helm template synced packaging/helm -n {release.namespace} -s templates/passwords.yaml -s templates/certificates.yaml "
            "| kubectl apply -f -")
    contents = "kubectl get secret,configmap -l app.kubernetes.io/instance=synced -o jsonpath='{.items[*].data}'"
    release.sh(sync)
    before, second = release.sh(contents), release.attempt(sync)
    check("a second sync fails, and keeps all secrets", "immutable" in second.stdout and release.sh(contents) == before, second.stdout)
    release.install("--set replicas=1")
    release.holds("install", 1)
    release.witness.stop()
    check.equal("the ConfigMap has only the CA", release.get("configmaps/synod-ca")["data"],
                {"ca.crt": release.secret("synod-client-tls", "ca.crt")})
    old = release.secret("synod-user-app", "password")
    release.sh(f"""kubectl patch secret synod-user-app -p '{{"stringData": {{"password": "second"}}}}'; {UPGRADE}""")
    release.wait_for_advice("authentication.setPasswords=true")
    release.follow("Change a password")
    check.equal("the new password replaces the old one", [release.logs_in(old), release.logs_in("second")], [False, True])
    release.sh(f"""kubectl exec -i synod-0 -- synod user passwd root --user root:{release.secret('synod-user-root', 'password')} <<<third
        kubectl patch secret synod-user-root -p '{{"stringData": {{"password": "third"}}}}'; {UPGRADE}""")
    release.wait_for_advice("root's hash in its Secret belongs to another password")
    release.sh(f"""kubectl patch secret synod-user-root -p '{{"data": {{"hash": null}}}}'; {UPGRADE} --wait --wait-for-jobs""")
    said = release.sh("kubectl logs $(kubectl get job -o name | grep apply)")
    check("root's password changes as the manual says", "Nothing to do" in said, said)


def removed_users(release, check):
    def readers():
        release.wait_for_jobs()
        return [user for user, password in passwords.items() if release.attempt(
            f"kubectl exec synod-0 -- synod get payroll/ceo --user {user}:{password}").returncode == 0]
    release.install("--set 'replicas=1,users.contractor.read={payroll/},users.intern.roles={root}'")
    passwords = {user: release.secret(f"synod-user-{user}", "password") for user in ("contractor", "intern")} | {"manual": "secret"}
    for command in "put payroll/ceo 1", "user add manual:secret", "user grant manual contractor":
        release.as_root(command)
    check.equal("all three users can read", readers(), list(passwords))
    release.sh(INSTALL.replace("helm install", "helm upgrade") + " -f one-node.json --set 'replicas=1,users.intern.read={app/}'")
    check.equal("the hook revokes what the chart has granted, and nothing else", readers(), ["manual"])
    release.wait_for_advice("synod user delete contractor")
    release.sh("helm rollback synod --wait --wait-for-jobs")
    check.equal("a rollback restores their access, with the same passwords", readers(), list(passwords))


def company(release, check):
    """Turns on, in a running release, what a quota and an API server need."""
    release.install("--set global.storageClass=local")
    release.holds("install")
    check.equal("the volumes have the parent's class", release.sh(
        "kubectl get statefulset synod -o jsonpath='{.spec.volumeClaimTemplates[0].spec.storageClassName}'"), "local")
    release.sh(f"""{UPGRADE} --set serviceAccount.create=true,commonLabels.team=a,global.storageClass=other,service.type=NodePort \
        --set resources.limits.cpu=2,jobs.resources.limits.cpu=1,'users.api.roles={{root}}' --wait --wait-for-jobs
        kubectl create quota all --hard limits.cpu=99,limits.memory=99Gi,requests.cpu=99,requests.memory=99Gi""")
    release.holds("add a service account, labels and limits")
    before = release.uids()
    release.follow("Grow the volumes")
    release.holds("grow the volumes")
    check.equal("that has restarted no pod", release.uids(), before)
    release.witness.stop()
    release.sh(f"{UPGRADE} --set tls.clientCertAuth=true --wait --wait-for-jobs; {TEST}")
    pods = release.get("pods")["items"]
    check.equal("all pods have the labels and an account of the release", {
        (pod["metadata"]["labels"].get("team"), pod["spec"]["serviceAccountName"][:5]) for pod in pods}, {("a", "synod")})

    def call(user, words):
        for key in "tls.crt", "tls.key":
            (release.folder / key).write_text(release.secret(f"synod-login-{user}-tls", key))
        return release.attempt(f"synod {words} --endpoints https://{release.service()}:2379 --insecure-skip-tls-verify "
                               "--cert tls.crt --key tls.key")
    check.equal("a certificate logs its user in", [call("app", "put app/a 1").returncode, call("api", "compact now").returncode], [0, 0])
    check("with that user's permissions", "permission denied" in call("app", "put b 1").stdout)
    check("a password alone is refused", not release.logs_in(release.secret("synod-user-app", "password")))
    release.sh("kubectl exec synod-0 -- synod user list")
    release.sh(f"{UPGRADE} --set tls.clientCertAuth=false --wait --wait-for-jobs")
    said = release.sh("kubectl logs job/synod-resize")
    check("the hook checks the members when certificates are turned off", "not checked" not in said.split("Not checked")[0], said)
    check("passwords work again", release.logs_in(release.secret("synod-user-app", "password")))


def quota(release, check):
    """The quota has just the room that the manual asks for, with one member and an archiver of 1 GiB each."""
    release.sh("kubectl create quota memory --hard limits.memory=2304Mi,requests.memory=2304Mi")
    cluster.wait_until("the quota counts", lambda: release.get("resourcequotas/memory").get("status"), 120, 0.3)
    pod = {"spec": {"securityContext": {"runAsNonRoot": True, "seccompProfile": {"type": "RuntimeDefault"}}, "containers": [
        {"name": "a", "image": IMAGE, "securityContext": {"allowPrivilegeEscalation": False, "capabilities": {"drop": ["ALL"]}}}]}}
    refused = release.attempt(f"kubectl run unlimited --image {IMAGE} --dry-run=server --overrides '{json.dumps(pod)}'")
    check("the quota refuses a container without a limit", "must specify limits.memory" in refused.stdout, refused.stdout)
    release.install(f"--set replicas=1 {archive_flags(release)}")
    release.holds("install under a memory quota", 1)
    wait_for_archive(release)
    check.equal("the archiver has its own account", [release.pods(one)[0]["spec"]["serviceAccountName"] for one in ("member", "archiver")],
                ["default", "synod-archiver"])
    release.sh(f"{UPGRADE} --set 'users.late.read={{app/}}' --wait --wait-for-jobs; {TEST}")
    with release.witness.writing:
        wait_for_archive(release)
        release.follow(STOP)
        release.witness.clusters.clear()  # a restored cluster has a new ID
    release.follow(RESTORE)
    release.follow(GROW)
    release.holds("upgrade, test and restore under the quota", 1)


def upgrade(release, check):
    """To the packaged chart."""
    def versions():
        release.sh("kubectl rollout status statefulset/synod --timeout 5m")
        return {pod["spec"]["containers"][0]["image"] for pod in release.pods()}
    release.sh(f"mkdir old; git -C {cluster.ROOT} archive {releases.RELEASE}:packaging/helm | tar -x -C old")
    release.sh("sed -i 's/^appVersion:.*/appVersion: previous/' old/Chart.yaml")  # this build may still have the same version
    release.install(chart="./old")
    release.holds("install the last release")
    check.equal("it runs its own image", versions(), {OLD_IMAGE})
    release.sh("helm upgrade synod ../package/synod-*.tgz --reuse-values --wait --wait-for-jobs")
    check.equal("the upgrade replaces the image", versions(), {IMAGE})
    release.holds("upgrade with --reuse-values")
    release.sh(f"{TEST}; helm rollback synod --wait --wait-for-jobs")
    check.equal("the rollback brings the old one back", versions(), {OLD_IMAGE})
    release.holds("roll back")
    notes = release.sh("helm upgrade synod ../package/synod-*.tgz --reuse-values --wait --wait-for-jobs")
    versions()
    finished = release.sh(re.search(r"(?m)^    kubectl .*\|\n.*upgrade finish.*", notes)[0])
    check("the command in the notes finishes the upgrade", "is finished" in finished, finished)


PARTS = {part.__name__: part for part in (resize, everyday, disaster, template, outage, guards, first_install, lost_namespace, secrets,
                                          removed_users, company, quota, upgrade)}
# The release gate runs those that script/release_evidence.txt cites. All parts together take half an hour.
GATE_PARTS = "resize", "everyday", "disaster", "upgrade"


def test(run):
    check = cluster.Checks()
    kubelet.check_machine()
    run.arguments.helm = os.path.abspath(run.arguments.helm or kubelet.helm())
    parts = run.arguments.part or (GATE_PARTS if "SYNOD_TEST_ONCE" in os.environ else PARTS)
    with kubelet.node(run, IMAGE, {OLD_IMAGE: releases.release()} if "upgrade" in parts else {}) as variables:
        for name in parts:
            cluster.say(name)
            release = Release(run, check, variables, name.replace("_", "-"))
            try:
                PARTS[name](release, check)
            except cluster.Failure as failure:
                check(name, False, f"{failure}; see {release.folder}/commands.log")
            finally:
                release.end()
    check.finish()


if __name__ == "__main__":
    parser = cluster.parser(__doc__)
    parser.add_argument("--part", action="append", choices=PARTS, help="run only this part; may be repeated")
    parser.add_argument("--helm", help="a program named helm (default: from conda-forge)")
    cluster.main(test, parser.parse_args())
