"""`Record`: a frozen data class that is cheap to define.

Using `dataclasses` would more than double the time of ``import quorumlite``, so it is imported only
when a record is inspected as a data class, as ``dataclasses.asdict`` and FastAPI do.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, NoReturn, Self, dataclass_transform

if TYPE_CHECKING:

    @dataclass_transform(frozen_default=True)
    class Record:
        def __init__(self, *args: Any, **kwargs: Any) -> None: ...
        def __replace__(self, /, **changes: Any) -> Self: ...

else:

    class _OfDataclass:
        """Provides the attribute of an equivalent dataclass."""

        def __set_name__(self, owner: type, name: str) -> None:
            self._name = name

        def __get__(self, record: object, owner: type[Record]) -> Any:
            from dataclasses import make_dataclass

            if owner is Record:
                raise AttributeError(self._name)
            twin = make_dataclass(owner.__name__, owner._types.items(), frozen=True)
            setattr(owner, self._name, getattr(twin, self._name))
            return getattr(twin, self._name)

    class Record:
        __dataclass_fields__ = _OfDataclass()
        __dataclass_params__ = _OfDataclass()

        def __init_subclass__(cls) -> None:
            cls._types = getattr(cls, "_types", {}) | cls.__annotations__
            cls.__match_args__ = tuple(cls._types)

        def __init__(self, *args: Any, **kwargs: Any) -> None:
            names = self.__match_args__
            if len(args) > len(names) or kwargs.keys() != set(names[len(args) :]):
                raise TypeError(f"{type(self).__name__} takes {', '.join(names)}")
            values = (*args, *(kwargs[name] for name in names[len(args) :]))
            vars(self).update(zip(names, values, strict=True))

        def __replace__(self, /, **changes: Any) -> Self:
            return type(self)(**vars(self) | changes)

        def __setattr__(self, name: str, value: object) -> NoReturn:
            raise AttributeError(f"cannot change the field {name!r}")

        def __delattr__(self, name: str) -> NoReturn:
            raise AttributeError(f"cannot delete the field {name!r}")

        def __eq__(self, other: object) -> bool:
            return vars(self) == vars(other) if type(other) is type(self) else NotImplemented

        def __hash__(self) -> int:
            return hash(tuple(vars(self).values()))

        def __repr__(self) -> str:
            fields = ", ".join(f"{name}={value!r}" for name, value in vars(self).items())
            return f"{type(self).__name__}({fields})"
