"""Returns freed memory to the system.

glibc shrinks its heap only from the top, so one live block keeps everything below it resident. Python's small objects
do not come from that heap, and so cannot reuse it. After large buffers have been freed, the process would stay as large
as it was with them, and grow further with each new connection.
"""

from contextlib import suppress
lazy import ctypes  # most agents never get here


def trim_heap() -> None:
    """Release the unused pages of the C heap. Other C libraries lack the function, and do this on their own."""
    with suppress(ImportError, AttributeError, OSError):
        ctypes.CDLL(None).malloc_trim(0)
