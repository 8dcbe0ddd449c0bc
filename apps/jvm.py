"""Scenarios in Java and Kotlin, which select their driver by URL."""

import hashlib
import os
import re
import shutil
import subprocess
import urllib.parse

from installation import APPS, ROOT, WORK, Scenario

BINDINGS = ROOT / "bindings-uniffi"
POM = (BINDINGS / "kotlin/pom.xml").read_text()
VERSION = re.search("<version>(.+)<", POM)[1]
KOTLIN = re.search("<kotlin.version>(.+)<", POM)[1]
# These runs are too short to gain from the optimizing JIT compiler.
JAVA = ["java", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "--enable-native-access=ALL-UNNAMED"]
KSP = "com.google.devtools.ksp:symbol-processing-aa-embeddable:2.3.14"
KSP_MAIN = "com.google.devtools.ksp.cmdline.KSPJvmMain"
DEPENDENCY = "<groupId>{}</groupId><artifactId>{}</artifactId><version>{}</version>"


def resolve(coordinates):
    """The jars of `group:artifact:version` coordinates and of their dependencies."""
    folder = WORK / "maven" / hashlib.sha256(" ".join(coordinates).encode()).hexdigest()[:16]
    listing = folder / "class-path"
    jars = listing.read_text().split(os.pathsep) if listing.exists() else []
    if jars and all(map(os.path.exists, jars)):
        return jars
    folder.mkdir(parents=True, exist_ok=True)
    listed = (f"<dependency>{DEPENDENCY.format(*c.split(':'))}</dependency>" for c in coordinates)
    (folder / "pom.xml").write_text(
        f"<project><modelVersion>4.0.0</modelVersion>{DEPENDENCY.format('apps', 'scenario', 1)}"
        f"<dependencies>{''.join(listed)}</dependencies></project>"
    )
    goal = "org.apache.maven.plugins:maven-dependency-plugin:3.8.1:build-classpath"
    subprocess.check_call(["mvn", "-q", "-B", goal, f"-Dmdep.outputFile={listing}"], cwd=folder)
    return listing.read_text().split(os.pathsep)


def class_path(entries):
    return os.pathsep.join(map(str, entries))


def java_home():
    command = ["java", "-XshowSettings:properties", "-version"]
    settings = subprocess.check_output(command, stderr=subprocess.STDOUT, text=True)
    return re.search("java.home = (.+)", settings)[1]


class JvmScenario(Scenario):
    BIN = "bin"

    def __init__(self, source):
        super().__init__(source)
        self.program = self.home / f"Scenario{source.suffix}"
        self.classes = self.home / "classes"
        main = "ScenarioKt" if source.suffix == ".kt" else "Scenario"
        package = re.findall(r"^package ([\w.]+)", source.read_text(), re.M)
        self.command = [*JAVA, ".".join([*package, main])]

    def install_packages(self, options):
        resolve(self.packages)

    def install_quorumlite(self, libraries):
        self.env["PATH"] = f"{libraries}{os.pathsep}{self.env['PATH']}"

    def install(self, options):
        super().install(options)
        modules = self.header("quorumlite") or ["jdbc"]
        self.jars = [
            *resolve(self.packages),
            *(BINDINGS / module / "target/classes" for module in modules),
            *resolve([f"io.quorumlite:quorumlite:{VERSION}"]),
        ]
        self.env["CLASSPATH"] = class_path([self.classes, self.home / "_resources", *self.jars])
        stamp = self.classes / "compiled"
        inputs = [self.source, *self.source.parent.glob("_*/**/*")]
        if not stamp.exists() or stamp.stat().st_mtime < max(p.stat().st_mtime for p in inputs):
            shutil.rmtree(self.classes, ignore_errors=True)
            self.compile([self.program, *self.generate(), *self.home.glob("_support/*.java")])
            stamp.touch()

    def generate(self):
        """Runs the code generators that the header names, and returns their Kotlin sources."""
        output = self.home / "generated"
        shutil.rmtree(output, ignore_errors=True)
        if packages := self.header("sqldelight"):
            folder = self.home / "_sqldelight"
            java = [*JAVA, "-cp", class_path(resolve(packages))]
            subprocess.check_call([*java, folder / "Generate.java", folder, output])
        if processors := self.header("ksp"):
            folders = ["project-base", "output-base", "caches"]
            folders += [f"{kind}-output" for kind in ("class", "kotlin", "java", "resource")]
            options = {
                **{f"{name}-dir": output for name in folders},
                "module-name": "main",
                "source-roots": self.program,
                "libraries": class_path(self.jars),
                "jdk-home": java_home(),
                "jvm-target": "17",
                "language-version": "2.2",
                "api-version": "2.2",
            }
            ksp = [*JAVA, "-cp", class_path(resolve([KSP])), KSP_MAIN]
            flags = [f"-{name}={value}" for name, value in options.items()]
            subprocess.check_call([*ksp, *flags, class_path(resolve(processors))])
        return sorted(output.glob("**/*.kt"))

    def compile(self, sources):
        """Compiles the Java sources, and then the Kotlin sources, which may use them."""
        common = ["-cp", self.env["CLASSPATH"], "-d", self.classes]
        java = [source for source in sources if source.suffix == ".java"]
        subprocess.check_call(["javac", "-parameters", "-proc:none", *common, *java])
        if kotlin := [source for source in sources if source.suffix == ".kt"]:
            jars = resolve([f"org.jetbrains.kotlin:kotlin-compiler-embeddable:{KOTLIN}"])
            compiler = [
                *JAVA,
                "-cp",
                class_path(jars),
                "org.jetbrains.kotlin.cli.jvm.K2JVMCompiler",
            ]
            subprocess.check_call([*compiler, "-no-stdlib", "-jvm-target", "17", *common, *kotlin])

    def launch(self, database, node):
        url = f"jdbc:sqlite:{database}"
        if node is not None:
            url = f"jdbc:quorumlite:{database}.quorumlite"
        if node:
            options = {name.removeprefix("QUORUMLITE_").lower(): node[name] for name in node}
            url += f"?{urllib.parse.urlencode(options)}"
        return self.command, {"DATABASE_URL": url}


def scenarios():
    return [JvmScenario(path) for path in sorted(APPS.glob("jvm/[!_]*.*"))]
