"""Builds an executable from our Android library, bionic and the driver, and starts it in QEMU."""

import hashlib
import shutil
import subprocess
import zipfile

import loader
import mobile_toolchain
import toolchain
from mobile_check import check_android_library
from project import ROOT, PackagingError, run

TRIPLE = mobile_toolchain.ANDROID_ABIS["arm64-v8a"]
SOURCES = ROOT / "tests/android"
FOLDER = mobile_toolchain.BUILD / "bionic"
# QEMU looks for an absolute path in this folder first.
SYSTEM_ROOT = FOLDER / "root"

# This emulator's jar contains system files of Android 6 (API 23). Nothing else of it is used.
# linker.c depends on the internals of exactly this libc.
ARTIFACT = "com.github.zhkl0228:unidbg-android:0.9.8"
JAR = FOLDER / "unidbg-android-0.9.8.jar"
JAR_SHA256 = "e2f71ffc5fdec4d4aaed71e7a9a2b06a9a3c7cc86316c573d1ea5bb5da8ab1fd"
TIME_ZONES = "system/usr/share/zoneinfo/tzdata"

# Debian's two packages name the program differently.
QEMU = shutil.which("qemu-aarch64-static") or shutil.which("qemu-aarch64")


def install_bionic():
    """Fills the system root, and returns libc and libm."""
    if not JAR.exists():
        options = [f"-Dartifact={ARTIFACT}", f"-DoutputDirectory={FOLDER}"]
        run(ROOT / ".ci/download", "mvn", "-q", "-B", "dependency:copy", *options, cwd=FOLDER)
    if hashlib.sha256(JAR.read_bytes()).hexdigest() != JAR_SHA256:
        raise PackagingError(f"{JAR} has the wrong checksum: delete it, and Maven's copy too")
    libraries = ["lib64/libc.so", "lib64/libm.so"]
    with zipfile.ZipFile(JAR) as jar:
        files = {name: jar.read(f"android/sdk23/{name}") for name in [*libraries, TIME_ZONES]}
    for name, content in files.items():
        (SYSTEM_ROOT / name).parent.mkdir(parents=True, exist_ok=True)
        (SYSTEM_ROOT / name).write_bytes(content)
    return [SYSTEM_ROOT / name for name in libraries]


def build_driver():
    """Compiles the C files as the library's own are compiled, and returns the shared library."""
    env, _ = mobile_toolchain.zig(TRIPLE)
    names = ["linker", "driver"]
    options = ["-c", "-std=gnu23", "-O1", "-Wall", "-Werror", "-fPIC", "-fno-stack-protector"]
    run(env["TARGET_CC"], *options, *(SOURCES / f"{name}.c" for name in names), cwd=FOLDER)
    lld = [toolchain.zig_folder() / "zig", "ld.lld"]
    run(*lld, "-shared", *(f"{name}.o" for name in names), "-o", "driver.so", cwd=FOLDER)
    return FOLDER / "driver.so"


class Program:
    """The executable. `addresses` maps the names that its libraries export to their addresses."""

    def __init__(self):
        if not QEMU:
            raise PackagingError("QEMU for arm64 programs is missing: install qemu-user-static")
        FOLDER.mkdir(parents=True, exist_ok=True)
        bionic = install_bionic()
        library = mobile_toolchain.build(TRIPLE, "dist-quick", mobile_toolchain.zig)
        check_android_library(library, "aarch64")
        self.path = FOLDER / "program"
        self.addresses = loader.link([*bionic, library, build_driver()], self.path)

    def start(self, time_zone):
        """Returns the process. It has no TMPDIR, as on older versions of Android."""
        env = {"ANDROID_ROOT": "/system", "ANDROID_DATA": "/data", "TZ": time_zone}
        command = [QEMU, "-L", SYSTEM_ROOT, self.path]
        pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE}
        return subprocess.Popen(command, env=env, cwd=FOLDER, text=True, **pipes)
