"""The API key. Error reports show the local variables of every frame, so no variable or argument holds it as text."""


class ApiKey:
    """Its `repr` does not show the key."""

    __slots__ = ("_given", "_line")

    def __init__(self, given: str | None) -> None:
        """It never raises, because the key is an argument here. `prepare` does."""
        self._given = given
        self._line = ""

    def prepare(self) -> None:
        if self._given is None:
            return
        self._line = f"authorization: Bearer {self._given.strip()}"
        if not (self._line.isascii() and self._line.isprintable()) or self._line.endswith(" "):
            raise ValueError("api_key must be printable ASCII, and not empty")
        self._line += "\r\n"

    def complete_request(self, head: str, body: bytes) -> memoryview:
        """Adds the key to the other lines of a head. The `repr` of a view shows no content."""
        return memoryview(f"{head}{self._line}\r\n".encode() + body)
