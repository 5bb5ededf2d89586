import pytest

from tests.end_to_end.addresses.rented_hosts import rented_hosts


@pytest.fixture
def hosts(tmp_path):
    with rented_hosts(tmp_path, 3) as three:
        yield three
