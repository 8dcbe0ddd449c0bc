"""Runs the data layer of examples/android on the JVM (make example-test-android)."""

import os
import shutil
from pathlib import Path

import project
from android_package import (
    JAVA,
    class_path,
    compile_kotlin,
    jar_setting,
    java_home,
    resolve,
    room_driver,
)
from mobile_toolchain import BUILD
from project import ROOT, run, say

SOURCES = ROOT / "examples/android/src"
SCHEMA = SOURCES / "main/kotlin/TodoDatabase.kt"
NEXT_SCHEMA = SOURCES / "androidTest/kotlin/NextDatabase.kt"
# The sources that use no Android API.
DATA_LAYER = [SCHEMA, SOURCES / "main/kotlin/TodoStore.kt", SOURCES / "androidTest"]
RESOURCES = ROOT / "examples/python/todo_migrations"
TEST = "io.quorumlite.todo.TodoStoreTest"

JUNIT = "junit:junit:4.13.2"
KSP = "com.google.devtools.ksp:symbol-processing-aa:2.3.12"
ROOM_VERSION = "3.0.3"
ROOM_COMPILER = f"androidx.room3:room3-compiler:{ROOM_VERSION}"
ROOM_JVM = f"androidx.room3:room3-runtime-jvm:{ROOM_VERSION}"
ROOM_ANDROID = f"androidx.room3:room3-runtime-android:{ROOM_VERSION}:aar"


def generate() -> Path:
    """Runs Room's compiler, as Gradle would, and returns the folder with its Kotlin."""
    say("running Room's compiler")
    folder = BUILD / "ksp"
    shutil.rmtree(folder, ignore_errors=True)
    settings = {
        "module-name": "todo",
        "jvm-target": jar_setting("android.release"),
        "language-version": "2.3",
        "api-version": "2.3",
        "jdk-home": java_home(),
        "source-roots": f"{SCHEMA}{os.pathsep}{NEXT_SCHEMA}",
        "libraries": class_path(resolve(ROOM_JVM)),
        "project-base-dir": SOURCES,
        "output-base-dir": folder,
        "caches-dir": folder / "caches",
    }
    for kind in ("class", "java", "kotlin", "resource"):
        settings[f"{kind}-output-dir"] = folder / kind
    options = [f"-{name}={value}" for name, value in settings.items()]
    ksp = ["--sun-misc-unsafe-memory-access=allow", "-cp", class_path(resolve(KSP))]
    ksp += ["com.google.devtools.ksp.cmdline.KSPJvmMain"]
    run(*JAVA, *ksp, *options, class_path(resolve(ROOM_COMPILER)))
    return folder / "kotlin"


def main() -> None:
    quorumlite = f"io.quorumlite:quorumlite:{project.version()}"
    libraries = [room_driver(), *resolve(quorumlite, ROOM_JVM, JUNIT)]
    example = compile_kotlin("example", [*DATA_LAYER, generate()], libraries)
    say("the example's data layer, against three nodes")
    classes = class_path([example, RESOURCES, *libraries])
    run(*JAVA, "-cp", classes, "org.junit.runner.JUnitCore", TEST)


if __name__ == "__main__":
    project.main(main)
