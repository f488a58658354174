"""Tags the wheel for the platform in WHEEL_PLATFORM, such as linux/amd64."""

import os
from typing import Any

from hatchling.builders.hooks.plugin.interface import BuildHookInterface

# The Linux program is static, so one wheel serves glibc and musl. Go's toolchain sets the oldest macOS.
TAGS = {
    "linux/amd64": "manylinux2014_x86_64.manylinux_2_17_x86_64.musllinux_1_1_x86_64",
    "linux/arm64": "manylinux2014_aarch64.manylinux_2_17_aarch64.musllinux_1_1_aarch64",
    "darwin/amd64": "macosx_13_0_x86_64",
    "darwin/arm64": "macosx_13_0_arm64",
}


class PlatformHook(BuildHookInterface[Any]):
    def initialize(self, version: str, build_data: dict[str, Any]) -> None:
        build_data["tag"] = "py3-none-" + TAGS[os.environ["WHEEL_PLATFORM"]]
        build_data["pure_python"] = False
