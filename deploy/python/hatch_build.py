"""Puts the program into the wheel.

`make wheel` brings the program, and names its platform in WHEEL_PLATFORM, such as linux/amd64. Without that variable,
as under `pip install`, Go builds the program for this machine.
"""

import os
import subprocess
from typing import Any

from hatchling.builders.hooks.plugin.interface import BuildHookInterface
from packaging.tags import platform_tags

# The Linux program is static, so one wheel serves glibc and musl. Go's toolchain sets the oldest macOS.
TAGS = {
    "linux/amd64": "manylinux2014_x86_64.manylinux_2_17_x86_64.musllinux_1_1_x86_64",
    "linux/arm64": "manylinux2014_aarch64.manylinux_2_17_aarch64.musllinux_1_1_aarch64",
    "darwin/amd64": "macosx_13_0_x86_64",
    "darwin/arm64": "macosx_13_0_arm64",
}


class PlatformHook(BuildHookInterface[Any]):
    def initialize(self, version: str, build_data: dict[str, Any]) -> None:
        if os.name == "nt":
            raise SystemExit("Shardstream runs on Linux and macOS. On Windows, use WSL.")
        platform = os.environ.get("WHEEL_PLATFORM")
        if not platform and (status := subprocess.call(["sh", "deploy/build-program.sh"], cwd=self.root)):
            raise SystemExit(status)  # The script has said why, and a traceback would bury that.
        build_data["shared_scripts"]["bin/shardstream"] = "shardstream"
        build_data["tag"] = "py3-none-" + (TAGS[platform] if platform else next(platform_tags()))
        build_data["pure_python"] = False
