"""Generates third-party licence notices and an SBOM.

cargo-about 0.9 cannot replace this. It omits the NOTICE files of Arrow and object_store, which the
Apache licence requires us to pass on, and it knows only crates.
"""

import hashlib
import json
import re
import uuid
from datetime import UTC, datetime
from pathlib import Path

import project
from toolchain import metadata, zig_folder

SHIPPED = {f"quorumlite-{name}" for name in ["cli", "extension", "node", "python", "uniffi"]}
LICENSE_FILE = re.compile(r"(?i)(un)?licen[cs]e|copying|copyright|notice")
STANDARD_TEXTS = Path(__file__).parent / "licenses"
# The console's build writes this file, and accepts only libraries under the MIT licence.
CONSOLE_LICENSES = project.ROOT / "core/http/console/dist/licenses.txt"

# Linked code other than crates, with the paths of its licences in zig.
RUNTIMES = {
    "musl, in the static tool": "lib/libc/musl/COPYRIGHT",
    "the runtime of zig, on Linux": "LICENSE",
    "LLVM's libunwind, on Linux": "lib/libunwind/LICENSE.TXT",
    "the runtime of mingw-w64, on Windows": "lib/libc/mingw/COPYING",
}

HEAD = """\
Quorumlite's packages are compiled from the following works of others, or from a part of them, and
from Rust's standard library (MIT OR Apache-2.0). SQLite, which is in libsqlite3-sys, and the time
zone database are in the public domain. The crates are used unchanged, and the source of each is
at https://crates.io/crates/NAME/VERSION.
"""


def dependencies(targets):
    """Each package that is compiled into ours for any of `targets`, with those that it uses."""
    packages, uses = {}, {}
    for target in targets:
        known = metadata(target.triple)
        by_id = {package["id"]: package for package in known["packages"]}
        nodes = {node["id"]: node for node in known["resolve"]["nodes"]}
        waiting = [id_ for id_, package in by_id.items() if package["name"] in SHIPPED]
        seen = set()
        while waiting:
            id_ = waiting.pop()
            if id_ in seen:
                continue
            seen.add(id_)
            linked = [
                dependency["pkg"]
                for dependency in nodes[id_]["deps"]
                if any(kind["kind"] is None for kind in dependency["dep_kinds"])
            ]
            packages[purl(by_id[id_])] = by_id[id_]
            uses.setdefault(purl(by_id[id_]), set()).update(purl(by_id[used]) for used in linked)
            waiting += linked
    return [(packages[name], sorted(uses[name])) for name in sorted(packages)]


def console_libraries():
    """The name, version and licence text of each npm package in the web console."""
    parts = re.split(r"(?m)^---- (\S+) (\S+)$", CONSOLE_LICENSES.read_text("utf-8"))
    return list(zip(parts[1::3], parts[2::3], parts[3::3], strict=True))


def purl(package):
    return f"pkg:cargo/{package['name']}@{package['version'].replace('+', '%2B')}"


def expression(package):
    """Its SPDX licence expression. Old crates use a slash for OR."""
    if not package["license"]:
        raise project.PackagingError(
            f"{package['name']} names no licence: read it before it is shipped"
        )
    return re.sub(r"\s*/\s*", " OR ", package["license"])


def own_texts(package):
    """Includes subfolders, which hold the licences of vendored code."""
    return [
        path.read_text(errors="replace")
        for path in sorted(Path(package["manifest_path"]).parent.rglob("*"))
        if LICENSE_FILE.match(path.name) and path.is_file() and path.suffix != ".rs"
    ]


def standard_text(package):
    """For a crate that names its licence and has no text of it."""
    choices = expression(package).split(" OR ")
    if "Apache-2.0" in choices:
        return (project.ROOT / "LICENSE-APACHE").read_text()
    if "MIT" in choices:
        ours = (project.ROOT / "LICENSE-MIT").read_text()
        terms = ours[ours.index("Permission is hereby granted") :]
        holders = ", ".join(package["authors"]) or f"the authors of {package['repository']}"
        return f"Copyright (c) {holders}\n\n{terms}"
    for choice in choices:
        if (path := STANDARD_TEXTS / f"{choice}.txt").exists():
            return path.read_text()
    raise project.PackagingError(
        f"{package['name']} has no text of its licence: put one as {path} if it may be shipped"
    )


def licenses(targets):
    """The notice for every package: each licence once, below the packages that use it."""
    names, texts = [], {}
    for package, _ in dependencies(targets):
        if package["source"] is None:
            continue
        name = f"{package['name']} {package['version']}"
        names.append(f"  {name}: {expression(package)}")
        for text in own_texts(package) or [standard_text(package)]:
            who = texts.setdefault(" ".join(text.split()), (text.strip(), []))[1]
            if name not in who:
                who.append(name)
    for library, version, text in console_libraries():
        name = f"{library} {version} (npm)"
        names.append(f"  {name}: MIT")
        texts.setdefault(" ".join(text.split()), (text.strip(), []))[1].append(name)
    for name, file in RUNTIMES.items():
        names.append(f"  {name}")
        texts[name] = ((zig_folder() / file).read_text().strip(), [name])
    parts = [f"{'=' * 100}\n{', '.join(who)}\n\n{text}\n" for text, who in texts.values()]
    return "\n".join([HEAD, *names, "", *parts])


def sbom(targets):
    """A software bill of materials in CycloneDX 1.5, as JSON."""
    lock = (project.ROOT / "Cargo.lock").read_text()
    entries = re.findall(r'name = "(.+)"\nversion = "(.+)"\nsource = .+\nchecksum = "(.+)"', lock)
    checksums = {(name, version): checksum for name, version, checksum in entries}
    components, edges = [], []
    for package, used in dependencies(targets):
        component = {
            "type": "library",
            "bom-ref": purl(package),
            "name": package["name"],
            "version": package["version"],
            "purl": purl(package),
            "licenses": [{"expression": expression(package)}],
        }
        if checksum := checksums.get((package["name"], package["version"])):
            component["hashes"] = [{"alg": "SHA-256", "content": checksum}]
        if package["name"] == "libsqlite3-sys":
            component["components"] = [sqlite(package)]
        components.append(component)
        edges.append({"ref": purl(package), "dependsOn": used})
    for name, version, _ in console_libraries():
        url = f"pkg:npm/{name.replace('@', '%40')}@{version}"
        component = {"type": "library", "bom-ref": url, "name": name, "version": version}
        components.append(component | {"purl": url, "licenses": [{"expression": "MIT"}]})
    content = hashlib.sha256(json.dumps(components).encode()).digest()
    time = datetime.fromtimestamp(project.epoch(), UTC)
    document = {
        "bomFormat": "CycloneDX",
        "specVersion": "1.5",
        "serialNumber": uuid.UUID(bytes=content[:16], version=4).urn,
        "version": 1,
        "metadata": {
            "timestamp": time.strftime("%Y-%m-%dT%H:%M:%SZ"),
            "component": {"type": "library", "name": "Quorumlite", "version": project.version()},
        },
        "components": components,
        "dependencies": edges,
    }
    return json.dumps(document, indent=1) + "\n"


def sqlite(package):
    """Lists SQLite itself, so that scanners find its advisories."""
    header = Path(package["manifest_path"]).parent / "sqlite3" / "sqlite3.h"
    version = re.search(r'#define SQLITE_VERSION +"(.+)"', header.read_text())[1]
    return {
        "type": "library",
        "name": "sqlite",
        "version": version,
        "cpe": f"cpe:2.3:a:sqlite:sqlite:{version}:*:*:*:*:*:*:*",
    }
