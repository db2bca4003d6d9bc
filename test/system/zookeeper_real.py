"""A real ZooKeeper 3.9, from Maven Central."""
import functools
import os
import socket

import cluster
import foreign


@functools.cache
def classpath():
    folder = foreign.make("zookeeper", ["mvn", "java"], "cmp -s pom.xml lib/pom.xml || (mvn -q -B "
                          "dependency:copy-dependencies -DoutputDirectory=lib && cp pom.xml lib)")
    return f"{folder}:{folder}/lib/*"


def word(port, letters):
    """The answer to a four-letter word; empty if there is none."""
    try:
        with socket.create_connection(("127.0.0.1", port), timeout=5) as connection:
            connection.sendall(letters.encode())
            return connection.makefile().read()
    except OSError:
        return ""


class Server:
    """One server. `settings` are further lines of its zoo.cfg; `java` are flags of its virtual machine."""

    def __init__(self, run, name="zookeeper", settings=(), java=("-XX:TieredStopAtLevel=1",)):
        self.run, self.settings, self.java = run, list(settings), list(java)
        self.port, = run.take_ports(1)
        self.address = f"127.0.0.1:{self.port}"
        self.data = os.path.join(run.folder, name)
        self.process = None
        os.makedirs(self.data)

    def start(self, wait=True):
        with open(f"{self.data}.cfg", "w") as file:
            file.write("\n".join([f"dataDir={self.data}", f"clientPort={self.port}", "tickTime=2000",
                                  "admin.enableServer=false", "4lw.commands.whitelist=*", "maxClientCnxns=0",
                                  "extendedTypesEnabled=true", *self.settings, ""]))
        with open(f"{self.data}.log", "a") as log:
            self.process = self.run.spawn(["java", *self.java, "-cp", classpath(),
                                           "org.apache.zookeeper.server.quorum.QuorumPeerMain", f"{self.data}.cfg"],
                                          stdout=log, stderr=log)
        if wait:
            cluster.wait_until("ZooKeeper serves", lambda: "Mode:" in word(self.port, "srvr"), 180, 0.2)
        return self

    def kill(self):
        self.process.kill()
        self.process.wait()
