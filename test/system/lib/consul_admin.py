"""Administers a cluster that serves Consul's API: tokens, writes and snapshots."""
import json
import os
import subprocess

import cluster
import consul_cluster
import consul_programs
import production

VALUE, VALUES = os.urandom(500000), 64  # more than socket buffers hold


def put(member, path, body=None):
    reply = member.http.put(path, body)
    if reply.status != 200 or reply.text.strip() == "false":
        raise cluster.Failure(f"PUT {path}: {reply.status} {reply.text}")
    return reply


def consul(run, member, *arguments):
    done = subprocess.run([*consul_programs.consul(), *arguments], capture_output=True, text=True, timeout=120, check=False,
                          env=consul_programs.environment(run, CONSUL_HTTP_ADDR=member.consul_address))
    return done.returncode, done.stdout + done.stderr


class Admin:
    """Runs commands as root."""

    def __init__(self, run, member):
        self.run, self.member, self.profile = run, member, member.cluster.profile
        self.user = production.ROOT.login if self.profile else None

    def attempt(self, *arguments, given=b"", user=None):
        login = ["--user", user or self.user] if user or self.user else []
        login += ["--cacert", self.profile.ca] if self.profile else []
        done = subprocess.run([self.run.binary, *arguments, "--endpoints", self.member.endpoint, "--timeout", "30s", *login],
                              input=given, capture_output=True, env=self.run.environment(), timeout=120, check=False)
        return done.returncode, (done.stdout + done.stderr).decode()

    def __call__(self, *arguments, given=b""):
        status, text = self.attempt(*arguments, given=given)
        if status != 0:
            raise cluster.Failure(f"synod {' '.join(arguments)}: exit status {status}: {text}")
        return text

    def tokens(self, *user):
        return json.loads(self("user", "token", "list", *user, "--json"))["tokens"]

    def add_token(self, user):
        return json.loads(self("user", "token", "add", user, "--json"))

    def client(self, secret):
        return consul_cluster.Client(self.member.consul_port, secret, profile=self.profile)

    def add_user(self, name, *grants):
        self("user", "add", f"{name}:password")
        self("role", "add", name)
        self("user", "grant", name, name)
        for kind, prefix in grants:
            self("role", "grant", name, kind, prefix, "--prefix")
