"""Installs the packages from a git URL into new environments outside the checkout, and uses them."""

import os
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

HERE = Path(__file__).parent
ROOT = HERE.parents[2]
OWN_NETWORK = ["unshare", "-rn", "sh", "-c", 'ip link set lo up && exec "$@"', "sh"]

PUT_AND_READ_PY = """
import subprocess, shardstream
with shardstream.start("--stream", "orders") as node:
    subprocess.run(["venv/bin/shardstream", "put", "orders"], env=node.env, input=b"hello from git", check=True)
    subprocess.run(["venv/bin/shardstream", "search", "orders", "hello"], env=node.env, check=True)
"""
PUT_AND_READ_JS = """
import { execFileSync } from "node:child_process";
import { start } from "shardstream";
const { env, stop } = await start({ flags: ["--stream", "orders"] });
execFileSync("node_modules/.bin/shardstream", ["put", "orders"], { env, input: "hello from git" });
execFileSync("node_modules/.bin/shardstream", ["search", "orders", "hello"], { env, stdio: "inherit" });
await stop();
"""


def run(folder: Path, *command: str, fails: bool = False, **env: str) -> str:
    done = subprocess.run(command, cwd=folder, env={**os.environ, **env}, capture_output=True, text=True, timeout=1800)
    assert bool(done.returncode) == fails, done.stdout + done.stderr
    return done.stdout + done.stderr


def install(project: Path, tools: list[str], *command: str) -> None:
    """Run an install with only git, sh and the tools on the PATH: first without Go, and then with Go."""
    path = project / "path"
    path.mkdir()
    for tool in ["git", "sh", *tools]:
        (path / tool).symlink_to(str(shutil.which(tool)))
    refusal = run(project, *command, fails=True, PATH=str(path))
    assert refusal.count("Shardstream needs Go") == 1, refusal
    assert "Traceback" not in refusal
    (path / "go").symlink_to(str(shutil.which("go")))
    run(project, *command, PATH=str(path))


@pytest.fixture(scope="module")
def url(tmp_path_factory: pytest.TempPathFactory) -> str:
    """A repository with the files of the checkout, also those that are not committed."""
    repository = tmp_path_factory.mktemp("repository")
    run(repository, "git", "init")
    run(repository, "git", f"--work-tree={ROOT}", "add", "--all")
    run(repository, "git", "-c", "user.name=test", "-c", "user.email=", "commit", "--no-gpg-sign", "-qnm", "test")
    return f"git+{repository.as_uri()}"


@pytest.fixture(scope="module")
def python_project(tmp_path_factory: pytest.TempPathFactory, url: str) -> Path:
    project = tmp_path_factory.mktemp("python")
    run(project, sys.executable, "-m", "venv", "venv")
    install(project, [], "venv/bin/pip", "install", url)
    return project


def test_pip(python_project: Path) -> None:
    assert "hello from git" in run(python_project, "venv/bin/python", "-c", PUT_AND_READ_PY)


def test_npm(tmp_path: Path, url: str) -> None:
    (tmp_path / "package.json").write_text("{}")
    # npm clones with submodules, for which git runs a shell script.
    install(tmp_path, ["node", "npm", "basename", "sed", "uname"], "npm", "install", "--no-audit", url)
    assert "hello from git" in run(tmp_path, "node", "--input-type=module", "-e", PUT_AND_READ_JS)
    package = tmp_path / "node_modules/shardstream"
    assert {file.name for file in package.iterdir()} == {"LICENSE", "README.md", "bin", "lib", "package.json"}
    assert (package / "lib/index.d.ts").exists()


def test_global_npm_says_what_to_do(tmp_path: Path, url: str) -> None:
    assert "omit --global" in run(tmp_path, "npm", "install", "--global", f"--prefix={tmp_path}", url, fails=True)


def test_fixture_beside_moto(python_project: Path) -> None:
    if not shutil.which("unshare") or subprocess.call([*OWN_NETWORK, "true"]):
        pytest.skip("needs a network namespace, because a fault would send calls to AWS")
    pins = ["-r", f"{HERE}/requirements.txt", "-c", f"{ROOT}/deploy/python/requirements.txt"]
    run(python_project, "venv/bin/pip", "install", "--no-compile", *pins)
    suite = [*OWN_NETWORK, "venv/bin/pytest", "--tb=short", str(shutil.copy(HERE / "beside_moto.py", python_project))]
    run(python_project, *suite, "-k", "not settings")
    run(python_project, *suite, "-k", "settings", "-o", "shardstream_early=true", "-o", "shardstream_mocked=dynamodb")
