#!/usr/bin/python3
"""kubelet_node.py FOLDER PROGRAMS: a throw-away Kubernetes node with a real kubelet, containerd, runc and control plane.

kubelet.py starts it. It lives in new user, mount, pid, network, cgroup, ipc and uts namespaces, and no route leads out.
It imports the images FOLDER/*.tar, runs FOLDER/synod as its datastore, and logs to FOLDER/log. It writes FOLDER/ready
once pods can run, and ends on SIGTERM.

The namespaces' root is an unprivileged user of the machine. Never map it to the real root: the kubelet sets kernel.panic
and vm.overcommit_memory if it can. There is one node, no RBAC and no NetworkPolicy, and a stand-in replaces CoreDNS.
"""
import ctypes
import json
import os
import signal
import socket
import ssl
import struct
import subprocess
import sys
import threading
import time
import urllib.request
from pathlib import Path

NODE, PODS, PKI = "10.200.0.1", "10.201.0.0/16", "/etc/kubernetes/pki"
RUNTIME, KUBECONFIG = "/run/node/runtime.sock", "/etc/kubernetes/admin.conf"
# The kubelet exits unless it has a cgroup in each of these.
CONTROLLERS = ["cpu", "cpuacct", "cpuset", "memory", "devices", "freezer", "blkio", "pids", "name=systemd"]
FIRST_ID, VOLUMES, MEMORY = 2000000, 60, "2800M"
NEW_MOUNTS, NEW_NAMESPACES = 0x20000, 0x7E020000
SET_PDEATHSIG, SET_DUMPABLE = 1, 4
LIBC = ctypes.CDLL(None, use_errno=True)


def sh(script, *arguments, stdin=None):
    return subprocess.run(["sh", "-ec", script, "sh", *arguments], input=stdin, text=True, check=True, stdout=subprocess.PIPE).stdout


def write(path, content):
    Path(path).parent.mkdir(parents=True, exist_ok=True)
    Path(path).write_text(content if isinstance(content, str) else json.dumps(content))


def wait(script, seconds=240):
    end = time.monotonic() + seconds
    while subprocess.run(["sh", "-c", script], capture_output=True, check=False).returncode:
        if time.monotonic() > end:
            raise TimeoutError(script)
        time.sleep(0.5)


class Dns:
    """Serves the A records of Services and their pods, without a cache. It fails while FOLDER/dns-fails exists."""

    def __init__(self):
        self.tls = ssl.create_default_context(cafile=PKI + "/ca.crt")
        self.tls.load_cert_chain(PKI + "/apiserver-kubelet-client.crt", PKI + "/apiserver-kubelet-client.key")
        self.services, self.slices = {}, {}
        for what in ("api/v1/services", self.services), ("apis/discovery.k8s.io/v1/endpointslices", self.slices):
            threading.Thread(target=self.follow, args=what, daemon=True).start()
        threading.Thread(target=self.serve, daemon=True).start()

    def follow(self, path, known):
        while True:
            try:
                for line in urllib.request.urlopen(f"https://{NODE}:6443/{path}?watch=1", context=self.tls):
                    event = json.loads(line)
                    known[uid := event["object"]["metadata"]["uid"]] = event["object"]
                    if event["type"] == "DELETED":
                        del known[uid]
            except (OSError, ValueError, KeyError):
                time.sleep(1)

    def records(self):
        for service in list(self.services.values()):
            name, space = service["metadata"]["name"], service["metadata"]["namespace"]
            domain = f"{name}.{space}.svc.cluster.local"
            if service["spec"]["clusterIP"] != "None":
                yield domain, service["spec"]["clusterIP"]
                continue
            for one in list(self.slices.values()):
                if (one["metadata"]["labels"].get("kubernetes.io/service-name"), one["metadata"]["namespace"]) == (name, space):
                    for endpoint in one.get("endpoints") or []:
                        if endpoint["conditions"].get("ready"):
                            yield domain, endpoint["addresses"][0]
                            yield f"{endpoint.get('hostname')}.{domain}", endpoint["addresses"][0]

    def serve(self):
        server = socket.socket(type=socket.SOCK_DGRAM)
        server.bind((NODE, 53))
        while True:
            query, client = server.recvfrom(512)
            labels, at = [], 12
            while size := query[at]:
                labels.append(query[at + 1:at + 1 + size].decode().lower())
                at += size + 1
            found = [address for owner, address in self.records() if owner == ".".join(labels)]
            flags = 0x8182 if os.path.exists("dns-fails") else 0x8580 if found else 0x8583
            answers = found if flags == 0x8580 and query[at + 1:at + 3] == b"\0\1" else []
            server.sendto(query[:2] + struct.pack(">5H", flags, 1, len(answers), 0, 0) + query[12:at + 5]
                          + b"".join(struct.pack(">3HIH", 0xC00C, 1, 1, 5, 4) + socket.inet_aton(a) for a in answers), client)


def isolate():
    """/run must be private, because the kubelet always looks for CRI-O's socket."""
    sh(f"""mount --make-rprivate /; mount -t proc proc /proc; mount -t sysfs sysfs /sys; mount -t tmpfs tmpfs /sys/fs/cgroup
        for c in {' '.join(CONTROLLERS)}; do mount --mkdir -t cgroup -o $c cgroup /sys/fs/cgroup/${{c#name=}}; done
        mkdir etc lib log; cp -dR /etc/alternatives etc; cp /etc/passwd /etc/group /etc/os-release /etc/protocols etc
        mount -t tmpfs tmpfs /run; mount --bind etc /etc; mount --bind lib /var/lib; mount --bind log /var/log
        mount --make-rshared /
        hostname node; echo 127.0.0.1 localhost >/etc/hosts; echo nameserver {NODE} >/etc/resolv.conf
        echo {os.urandom(16).hex()} >/etc/machine-id
        ip link set lo up; ip link add eth0 type veth peer name nowhere; ip addr add {NODE}/24 dev eth0
        ip link set eth0 up; ip link set nowhere up; ip route add default dev eth0; echo 1 >/proc/sys/net/ipv4/ip_forward""")
    if os.access("/proc/sys/kernel/panic", os.W_OK):
        raise PermissionError("the kubelet could change the machine's settings")


def configure():
    # With the ptp plugin, Services work without bridge filtering.
    write("/etc/cni/net.d/pods.conflist", {"cniVersion": "0.4.0", "name": "pods", "plugins": [
        {"type": "ptp", "ipam": {"type": "host-local", "subnet": PODS, "routes": [{"dst": "0.0.0.0/0"}]}}]})
    write("/etc/containerd.toml", f"""version = 2
        disabled_plugins = ["io.containerd.internal.v1.opt", "io.containerd.snapshotter.v1.aufs"]
        [grpc]
        address = "{RUNTIME}"
        [plugins."io.containerd.grpc.v1.cri"]
        sandbox_image = "localhost/pause:1"
        disable_apparmor = true
        restrict_oom_score_adj = true
        [plugins."io.containerd.grpc.v1.cri".cni]
        bin_dir = "/mnt/programs/debian/usr/lib/cni"
        """)
    write("/etc/kubelet.json", {
        "apiVersion": "kubelet.config.k8s.io/v1beta1", "kind": "KubeletConfiguration",
        "featureGates": {"KubeletInUserNamespace": True}, "containerRuntimeEndpoint": "unix://" + RUNTIME,
        "cgroupDriver": "cgroupfs", "failCgroupV1": False, "failSwapOn": False, "oomScoreAdj": 0,
        "makeIPTablesUtilChains": False, "volumePluginDir": "/var/lib/volume-plugins", "staticPodPath": "/etc/kubernetes/manifests",
        "clusterDNS": [NODE], "clusterDomain": "cluster.local", "imageGCHighThresholdPercent": 100,
        "evictionHard": {"nodefs.available": "0%"}, "authentication": {"x509": {"clientCAFile": PKI + "/ca.crt"}}})
    # Unless it is given both, kubeadm looks for runtimes' sockets and asks the internet for a version.
    write("/etc/kubeadm.yaml", "".join(f"---\n{json.dumps({'apiVersion': 'kubeadm.k8s.io/v1beta4', **part})}\n" for part in (
        {"kind": "InitConfiguration", "localAPIEndpoint": {"advertiseAddress": NODE},
         "nodeRegistration": {"name": "node", "criSocket": "unix://" + RUNTIME}},
        {"kind": "ClusterConfiguration", "encryptionAlgorithm": "ECDSA-P256",
         "kubernetesVersion": sh("kubeadm version -o short").strip()})))
    sh("""mkdir -p /etc/kubernetes/manifests
        for phase in 'certs all' 'kubeconfig admin'; do kubeadm init phase $phase --config /etc/kubeadm.yaml; done""")


def start(name, flags):
    with open(f"/var/log/{name}.log", "wb") as log:
        subprocess.Popen([name, *flags.split()], stdout=log, stderr=log)


def create_volumes():
    """Like new file systems, they belong to root and have lost+found. They are `local`, because hostPath ignores fsGroup."""
    items = [{"apiVersion": "storage.k8s.io/v1", "kind": "StorageClass", "provisioner": "kubernetes.io/no-provisioner",
              "volumeBindingMode": "WaitForFirstConsumer", "allowVolumeExpansion": True,
              "metadata": {"name": "local", "annotations": {"storageclass.kubernetes.io/is-default-class": "true"}}}]
    for number in range(VOLUMES):
        os.makedirs(f"/var/lib/volumes/v{number}/lost+found", 0o700)
        items.append({"apiVersion": "v1", "kind": "PersistentVolume", "metadata": {"name": f"v{number}"}, "spec": {
            "capacity": {"storage": "4Gi"}, "accessModes": ["ReadWriteOnce"], "storageClassName": "local",
            "local": {"path": f"/var/lib/volumes/v{number}"}, "nodeAffinity": {"required": {"nodeSelectorTerms": [
                {"matchExpressions": [{"key": "kubernetes.io/hostname", "operator": "Exists"}]}]}}}})
    sh("kubectl create --validate=false -f -", stdin=json.dumps({"apiVersion": "v1", "kind": "List", "items": items}))


def process_one():
    LIBC.prctl(SET_PDEATHSIG, signal.SIGKILL)  # the whole node ends with this process
    isolate()
    configure()
    start("containerd", "--config /etc/containerd.toml")
    start("synod", "serve --data-dir /var/lib/control-plane --listen-client-urls http://127.0.0.1:12379 "
          "--advertise-client-urls http://127.0.0.1:12379 --listen-peer-urls http://127.0.0.1:12380")
    start("kube-apiserver", f"""--etcd-servers http://127.0.0.1:12379 --advertise-address {NODE} --client-ca-file {PKI}/ca.crt
        --tls-cert-file {PKI}/apiserver.crt --tls-private-key-file {PKI}/apiserver.key --service-cluster-ip-range 10.96.0.0/16
        --service-account-key-file {PKI}/sa.pub --service-account-signing-key-file {PKI}/sa.key
        --service-account-issuer https://kubernetes.default.svc --kubelet-preferred-address-types InternalIP
        --kubelet-client-certificate {PKI}/apiserver-kubelet-client.crt --kubelet-client-key {PKI}/apiserver-kubelet-client.key""")
    wait(f"test -S {RUNTIME}")
    sh(f"for image in *.tar; do ctr -a {RUNTIME} -n k8s.io images import $image; done")
    wait("kubectl get --raw /readyz")
    access = "--kubeconfig " + KUBECONFIG
    start("kube-controller-manager", f"{access} --leader-elect=false --secure-port 0 --root-ca-file {PKI}/ca.crt "
          "--flex-volume-plugin-dir /var/lib/volume-plugins")
    start("kube-scheduler", f"{access} --leader-elect=false --secure-port 0")
    start("kubelet", f"{access} --config /etc/kubelet.json --node-ip {NODE} --containerd {RUNTIME}")
    # kube-proxy changes the limits of conntrack unless they are 0.
    start("kube-proxy", f"{access} --proxy-mode nftables --cluster-cidr {PODS} --oom-score-adj 0 --conntrack-max-per-core 0 "
          "--conntrack-tcp-timeout-established 0 --conntrack-tcp-timeout-close-wait 0")
    Dns()
    create_volumes()
    wait("kubectl wait --for condition=Ready node/node && kubectl get serviceaccount default")
    write("ready", "")
    while True:  # process 1 inherits containerd's shims
        os.wait()


def fork(function):
    if pid := os.fork():
        return pid
    try:
        os._exit(function())
    except BaseException:  # noqa: BLE001 - the child must never return into its parent's code
        sys.excepthook(*sys.exc_info())
        os._exit(2)


def unshare(flags):
    if LIBC.unshare(flags):
        raise OSError(ctypes.get_errno(), "unshare")


def enter(folder, programs, groups):
    for group in groups:
        (group / "cgroup.procs").write_text("0")
    # The node's user may be unable to reach the two directories at their own paths.
    unshare(NEW_MOUNTS)
    sh("""mount --make-rprivate /; mount -t tmpfs tmpfs /run; mkdir -p -m 755 /run/node /run/node/folder /run/node/programs
        mount --bind "$1" /run/node/folder; mount --bind "$2" /run/node/programs; mount --rbind /run/node /mnt""", folder, programs)
    os.chdir("/mnt/folder")
    unshare(NEW_NAMESPACES)
    os.kill(os.getpid(), signal.SIGSTOP)  # until the parent has mapped the IDs
    os.setgroups([])
    os.setgid(0)
    os.setuid(0)
    LIBC.prctl(SET_DUMPABLE, 1)  # the change of user has reset both
    LIBC.prctl(SET_PDEATHSIG, signal.SIGKILL)
    os.environ.clear()
    os.environ.update(HOME="/mnt/folder", KUBECONFIG=KUBECONFIG, PATH="/mnt/folder:/mnt/programs/env/bin:"
                      "/mnt/programs/debian/usr/bin:/mnt/programs/debian/usr/sbin:/usr/sbin:/usr/bin")
    write("pid", str(pid := fork(process_one)))
    return os.waitstatus_to_exitcode(os.waitpid(pid, 0)[1])


def own_cgroups():
    return dict(line.split(":", 2)[1:] for line in Path("/proc/self/cgroup").read_text().splitlines())


def main(folder, programs):
    own = own_cgroups()
    groups = {name: Path(f"/sys/fs/cgroup/{name.removeprefix('name=')}{own[name]}/synod-node-{os.getpid()}") for name in CONTROLLERS}
    LIBC.prctl(SET_PDEATHSIG, signal.SIGTERM)  # SIGKILL would leave the cgroups behind
    os.umask(0o022)
    os.chown(folder, FIRST_ID, FIRST_ID)
    try:
        for group in groups.values():
            group.mkdir()
            for name in ".", "cgroup.procs", "tasks":
                os.chown(group / name, FIRST_ID, FIRST_ID)
        for name in "cpuset.cpus", "cpuset.mems":
            (groups["cpuset"] / name).write_text((groups["cpuset"].parent / name).read_text())
        (groups["memory"] / "memory.limit_in_bytes").write_text(MEMORY)
        child = fork(lambda: enter(folder, programs, groups.values()))
        for number in signal.SIGTERM, signal.SIGINT, signal.SIGHUP:
            signal.signal(number, lambda *_: os.kill(child, signal.SIGKILL))
        if not os.WIFSTOPPED(os.waitpid(child, os.WUNTRACED)[1]):
            return 1
        for name in "uid_map", "gid_map":
            Path(f"/proc/{child}/{name}").write_text(f"0 {FIRST_ID} 65536")
        os.kill(child, signal.SIGCONT)
        return os.waitstatus_to_exitcode(os.waitpid(child, 0)[1])
    finally:
        for group in filter(Path.exists, groups.values()):
            wait(f"find {group} -type d -delete", 30)


if __name__ == "__main__":
    sys.exit(main(*map(os.path.abspath, sys.argv[1:])))
