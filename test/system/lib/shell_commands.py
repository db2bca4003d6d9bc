"""Runs a shell command with a time limit, and reserves consecutive ports for it."""
import subprocess


def shell(run, command, seconds=60):
    """(exit status, all that was printed); 124: it was still running."""
    done = subprocess.run(["timeout", str(seconds), "bash", "-c", command], cwd=run.folder,
                          env=run.environment(), text=True, stdout=subprocess.PIPE,
                          stderr=subprocess.STDOUT)
    return done.returncode, done.stdout


def ports_in_a_row(run, count):
    ports = run.take_ports(count)
    while ports[-1] - ports[0] != count - 1:
        ports = run.take_ports(count)
    return str(ports[0])
