"""The platforms that packages are built for, and what each registry calls them."""

from dataclasses import dataclass


@dataclass(frozen=True)
class Target:
    triple: str
    npm: str
    # The platform policy that maturin checks a wheel against.
    policy: str | None = None

    @property
    def processor(self):
        return self.triple.split("-")[0]

    @property
    def system(self):
        """The Node.js platform name: linux, darwin or win32."""
        return self.npm.split("-")[0]

    @property
    def is_glibc(self):
        return self.triple.endswith("linux-gnu")

    @property
    def is_musl(self):
        return self.triple.endswith("musl")

    @property
    def with_glibc(self):
        """The Linux target with glibc that has this processor."""
        return TARGETS[f"{self.processor}-unknown-linux-gnu"]

    def library(self, name):
        """The file of the shared library `name`."""
        return {"linux": f"lib{name}.so", "darwin": f"lib{name}.dylib", "win32": f"{name}.dll"}[
            self.system
        ]


# That of manylinux2014.
OLDEST_GLIBC = "2.17"

TARGETS = {
    target.triple: target
    for target in [
        Target("x86_64-unknown-linux-gnu", "linux-x64-gnu", "manylinux2014"),
        Target("x86_64-unknown-linux-musl", "linux-x64-musl", "musllinux_1_2"),
        Target("aarch64-unknown-linux-gnu", "linux-arm64-gnu", "manylinux2014"),
        Target("aarch64-unknown-linux-musl", "linux-arm64-musl", "musllinux_1_2"),
        Target("aarch64-apple-darwin", "darwin-arm64"),
        Target("x86_64-apple-darwin", "darwin-x64"),
        Target("x86_64-pc-windows-gnu", "win32-x64"),
    ]
}
