"""Runs `synod status`, and returns its warnings."""
import json
import subprocess


def synod(run, members, *words):
    endpoints = ["--endpoints", ",".join(member.endpoint for member in members)] if members else []
    done = subprocess.run([run.binary, *words, *endpoints], stdin=subprocess.DEVNULL, capture_output=True, text=True,
                          timeout=60, check=False, env=run.environment())
    return done.returncode, done.stdout + done.stderr


def warnings(run, members):
    """The exit code of `synod status`, and its warnings by kind."""
    code, text = synod(run, members, "status", "--json")
    return code, {found["kind"]: found for found in json.loads(text).get("verdict", {}).get("findings", [])}
