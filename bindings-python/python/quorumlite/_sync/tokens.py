# @generated from _async/tokens.py by scripts/generate_sync.py.
"""The methods of a node that manage device tokens."""

from __future__ import annotations

from collections.abc import Sequence
from datetime import timedelta

from .. import _quorumlite
from .._generated import Rights, TokenInfo, make_token_info
from .._handle import Handle
from .._quorumlite import NativeNode


class TokenMethods(Handle[NativeNode]):
    """The methods of ``Node`` for device tokens. See docs/devices.md."""

    __slots__ = ()

    def issue_token(
        self,
        name: str,
        rights: Rights = "read",
        expires: float | timedelta | None = None,
        *,
        databases: Sequence[str] | None = None,
    ) -> str:
        """Return a ``token`` for ``open``, with which one device replicates some databases.

        The cluster keeps only its hash, so it cannot be shown again.

        Args:
            name: The device's name: 1 to 64 characters from ``a-z A-Z 0-9 . _ -``. If it exists,
                its token is replaced and the device keeps its outbox.
            rights: ``"write"`` also lets the device change rows in any table.
            expires: The lifetime from now, in seconds. By default there is no limit.
            databases: Names, or patterns such as ``teams/7/*``. The device learns nothing about
                others. The default is this handle's database.

        Raises:
            ConfigError: An argument is invalid, or the node has no secret or certificates
                (``CONFIG_INVALID``).
        """
        seconds = expires.total_seconds() if isinstance(expires, timedelta) else expires
        return _quorumlite.issue_token(self._native, name, rights, seconds, databases).wait()

    def revoke_token(self, name: str) -> None:
        """Revoke a token and disconnect its device, which keeps the data that it has.

        Raises:
            ConfigError: There is no such token (``CONFIG_INVALID``).
        """
        _quorumlite.revoke_token(self._native, name).wait()

    def tokens(self) -> list[TokenInfo]:
        """List the tokens by name, including expired ones, at the node's consistency level.

        Raises:
            UnavailableError: The node's consistency level cannot be met.
        """
        return [*map(make_token_info, _quorumlite.tokens(self._native).wait())]
