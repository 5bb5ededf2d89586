import pytest

from tests.end_to_end.nat.internet import open_internet


@pytest.fixture
def internet(tmp_path):
    """Return an empty network with room for a handful of hosts."""
    with open_internet(tmp_path, 9) as empty:
        yield empty


@pytest.fixture
def fleet(internet):
    """Return three servers and two devices with one private address, not yet started."""
    for _ in range(3):
        internet.add_server()
    for _ in range(2):
        internet.add_device()
    return internet
