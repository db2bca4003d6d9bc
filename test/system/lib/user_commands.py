"""Creates users and roles with the `synod` command, and logs in as them."""
import subprocess

import cluster
import etcd_api as api

SECRETS = {"root": "rOOt-pa55", "app": "aPP-pa55", "new": "nEW-pa55"}
errors = []


class Shell:
    """`synod` as a command, at one member or at all."""

    def __init__(self, run, made):
        self.run, self.made = run, made

    def __call__(self, *arguments, user=None, at=None, stdin=""):
        endpoints = [self.made.members[at].endpoint] if at is not None else self.made.endpoints
        who = ["--user", f"{user}:{SECRETS.get(user, 'wrong')}"] if user else []
        done = subprocess.run([self.run.binary, *arguments, *who, "--endpoints", ",".join(endpoints)],
                              input=stdin, capture_output=True, text=True, timeout=60, check=False)
        errors.append(done.stderr)
        return done.returncode, done.stdout + done.stderr


def must(result):
    if result[0] != 0:
        raise cluster.Failure(f"exit code {result[0]}: {result[1]}")
    return result[1]


def make_users(shell):
    for text in ("\nsecret\n", "\ufeff \r\nsecret\r\n"):
        for verb in ("add", "passwd"):
            code, said = shell("user", verb, "root", stdin=text)
            if code != 2 or "blank" not in said:
                raise cluster.Failure(f"user {verb} accepts a blank first line: {said}")
    must(shell("user", "add", "root", stdin=SECRETS["root"] + "\n"))
    must(shell("user", "grant", "root", "root"))
    must(shell("user", "add", f"app:{SECRETS['app']}"))
    must(shell("role", "add", "app"))
    must(shell("role", "grant", "app", "readwrite", "app/", "--prefix"))
    must(shell("user", "grant", "app", "app"))
    must(shell("auth", "enable"))


def token_of(member, name):
    return member.api.Authenticate(api.AuthenticateRequest(name=name, password=SECRETS[name]),
                                   timeout=20).token
