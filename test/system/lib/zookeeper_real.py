"""A real ZooKeeper 3.9, from Maven Central; or Synod in its place, from the same zoo.cfg."""
import contextlib
import functools
import os
import socket

import cluster
import foreign

AS_SHIPPED = ["-XX:+UseG1GC", "-Xmx1000m"]  # by zkServer.sh


@functools.cache
def classpath():
    folder = foreign.make("zookeeper", ["mvn", "java"], "cmp -s pom.xml lib/pom.xml || (rm -rf lib && mvn -q -B "
                          "dependency:copy-dependencies -DoutputDirectory=lib && cp pom.xml lib)")
    return f"{folder}:{folder}/lib/*"


def word(port, letters):
    """The answer to a four-letter word; empty if there is none."""
    try:
        with socket.create_connection(("127.0.0.1", port), timeout=30) as connection:
            connection.sendall(letters.encode())
            return connection.makefile().read()
    except OSError:
        return ""


class Server:
    """One server. `settings` are further lines of its zoo.cfg; `java` are flags of its virtual machine."""

    def __init__(self, run, name="zookeeper", settings=(), java=("-XX:TieredStopAtLevel=1",), synod=False):
        self.run, self.settings, self.java = run, list(settings), list(java)
        self.synod, self.flags = synod, []
        self.port, = run.take_ports(1)
        self.address = f"127.0.0.1:{self.port}"
        self.data = os.path.join(run.folder, name)
        self.socket = f"unix://{name}/synod/synod.sock"  # Synod's whole API, from the run's folder
        self.process = None
        os.makedirs(self.data)

    def open_api(self):
        """Makes Synod serve its whole API at `endpoint`."""
        self.flags += [f"listen-client-urls=http://{self.endpoint}", f"advertise-client-urls=http://{self.endpoint}"]

    def start(self, wait=True):
        with open(f"{self.data}.cfg", "w") as file:
            file.write("\n".join([f"dataDir={self.data}", f"clientPort={self.port}", "tickTime=2000",
                                  "admin.enableServer=false", "4lw.commands.whitelist=*", "maxClientCnxns=0",
                                  "extendedTypesEnabled=true", *self.settings, ""]))
        if self.synod:
            flags = [*self.flags, *self.run.settings, *([f"engine={self.run.engine}"] if self.run.engine else [])]
            command = [*self.run.server, *self.run.pinned, *(f"--{flag}" for flag in flags), "--zoo-cfg"]
        else:
            command = ["java", *self.java, "-cp", classpath(), "org.apache.zookeeper.server.quorum.QuorumPeerMain"]
        with open(f"{self.data}.log", "a") as log:
            self.process = self.run.spawn([*command, f"{self.data}.cfg"], stdout=log, stderr=log)
        return self.wait() if wait else self

    def wait(self):
        def serves():
            if self.process.poll() is not None:
                raise cluster.Failure(f"a server has ended: see {self.data}.log")
            return "Mode:" in word(self.port, "srvr")
        cluster.wait_until(f"{self.address} serves", serves, 180, 0.1)
        return self

    def kill(self):
        self.process.kill()
        self.process.wait()


class Ensemble:
    """Three servers, with the options of one."""

    def __init__(self, run, settings=(), **options):
        ports = [run.take_ports(2) for _ in range(3)]
        self.servers = [Server(run, f"server-{peer}", ["initLimit=10", "syncLimit=5", *settings], **options) for peer, _ in ports]
        self.addresses = ",".join(server.address for server in self.servers)
        for number, (server, (peer, election)) in enumerate(zip(self.servers, ports), 1):
            server.endpoint = f"127.0.0.1:{election}"  # of Synod's status
            with open(os.path.join(server.data, "myid"), "w") as file:
                print(number, file=file)
            for each in self.servers:
                each.settings.append(f"server.{number}=127.0.0.1:{peer}:{election};{server.port}")

    def start(self):
        for server in [server.start(wait=False) for server in self.servers]:
            server.wait()
        return self

    def kill(self):
        for server in self.servers:
            server.kill()

    def leader(self):
        return cluster.wait_until("a leader", lambda: [s for s in self.servers if "Mode: leader" in word(s.port, "srvr")])[0]

    @contextlib.contextmanager
    def without(self, server=None):
        """Kills it, or the leader, and starts it again afterwards."""
        server = server or self.leader()
        server.kill()
        yield
        server.start()
