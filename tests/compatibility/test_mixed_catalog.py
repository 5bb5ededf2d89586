"""Agents of the previous release and of this checkout keep one catalog."""

import pytest

from tests.support.mixed_catalog import check_every_kind_of_change

pytestmark = [pytest.mark.end_to_end, pytest.mark.long]


def test_each_version_sends_and_receives_every_kind_of_change(cluster, released):
    check_every_kind_of_change(cluster, released, tag_count=200)  # about 14 KB, which is several facts
