"""The client of Atoll, an always-writeable key-value store. Begin with `Client` or `AsyncClient`."""

from ._async import AsyncBucket, AsyncClient
from ._batch import Change, Delete, Get, Operation, Put, Touch
from ._changes import AnyChange, CounterChange, MapChange, RegisterChange, SetChange
from ._errors import AtollError, BatchError, NotFoundError, SiblingsError
from ._results import Entry, FeedPage, GetResult, KeyDetails, Version, WriteResult
from ._sync import Bucket, Client
from ._update import Update

__all__ = [
    "AnyChange",
    "AsyncBucket",
    "AsyncClient",
    "AtollError",
    "BatchError",
    "Bucket",
    "Change",
    "Client",
    "CounterChange",
    "Delete",
    "Entry",
    "FeedPage",
    "Get",
    "GetResult",
    "KeyDetails",
    "MapChange",
    "NotFoundError",
    "Operation",
    "Put",
    "RegisterChange",
    "SetChange",
    "SiblingsError",
    "Touch",
    "Update",
    "Version",
    "WriteResult",
]
