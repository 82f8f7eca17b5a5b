"""The context and the condition of a write. Each may be given as the result of a read.

A read that found nothing has an empty ETag, and a context that is empty or marked. Either stands for that read.
"""

from collections.abc import Mapping

from ._results import ABSENT_MARK, CONTEXT, GetResult

# A context or an ETag, or the read that has it.
Seen = str | GetResult


def context_of(context: Seen | None) -> str | None:
    """The token to send."""
    text = context.context if isinstance(context, GetResult) else context
    return (text.removeprefix(ABSENT_MARK) or None) if isinstance(text, str) else text


def condition_headers(context: Seen | None, if_match: Seen | None, if_absent: bool = False) -> dict[str, str | None]:
    if found_nothing(if_match):
        return {CONTEXT: context_of(context), "if-none-match": "*"}
    return {CONTEXT: context_of(context), "if-match": _entity_tag(if_match), "if-none-match": "*" if if_absent else None}


def found_nothing(seen: Seen | None) -> bool:
    if isinstance(seen, str):
        return seen == "" or seen.startswith(ABSENT_MARK)
    return isinstance(seen, GetResult) and not seen


def require_value(call: str, *seen: Seen | None) -> None:
    """For deletes and touches. A tombstone's context does not help: in a `lww` bucket, a delete also removes what its context does not cover."""
    if any(map(found_nothing, seen)):
        raise ValueError(f"the read found nothing to {call}: test its result first")


def context_for_change(change: object, context: Seen | None, if_match: Seen | None = None) -> str | None:
    """The context to send. Without one, `remove` and `drop` would take whatever the key has by now."""
    if found_nothing(if_match if context is None else context) and _removes(change):
        raise ValueError("the read found nothing to remove or drop: test its result first")
    return context_of(context)


def needs_absent_key(change: object, context: Seen | None) -> bool:
    """Without a condition, `set` would overwrite what was written since the read."""
    return found_nothing(context) and _assigns(change)


def _assigns(change: object) -> bool:
    if not isinstance(change, Mapping):
        return False
    if "set" in change:
        return True
    fields = change.get("update")
    return isinstance(fields, Mapping) and any(map(_assigns, fields.values()))


def _removes(change: object) -> bool:
    if not isinstance(change, Mapping):
        return False
    if change.get("remove") or change.get("drop"):
        return True
    fields = change.get("update")
    return isinstance(fields, Mapping) and any(map(_removes, fields.values()))


def _entity_tag(if_match: Seen | None) -> str | None:
    if isinstance(if_match, GetResult):
        if not if_match.etag:
            raise ValueError("the read has no ETag for if_match: batches, listings and feeds give none for siblings, so read the key with `get`")
        return f'"{if_match.etag}"'
    if if_match is not None and not isinstance(if_match, str):
        raise TypeError(f"if_match must be an ETag or the result of a read, not {type(if_match).__name__}")
    return if_match if if_match in (None, "*") else f'"{if_match}"'
