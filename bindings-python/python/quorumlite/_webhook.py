"""``Webhook``. The package imports it lazily, because a ``NamedTuple`` loads ``annotationlib``."""

from typing import Literal, NamedTuple


class Webhook(NamedTuple):
    """An HTTP endpoint that receives the changes of a feed. See docs/guides/changes.md#webhooks."""

    url: str
    """An ``http`` or ``https`` URL."""
    credential: str | None = None
    """The name of the signing secret in each node's ``credentials`` option."""
    format: Literal["rqlite", "debezium"] = "rqlite"
    """The JSON format of the request body."""
