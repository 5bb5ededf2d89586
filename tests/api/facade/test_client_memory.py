"""Which connections the memory budget closes."""

from contextlib import ExitStack

import pytest

from shoal.api.facade.client_memory import RESPONSE_FACTOR, Account, ClientMemory, Shares


@pytest.fixture
def memory():
    return ClientMemory(without_token=Shares(100, 100), with_token=Shares(300, 500))


class Accounts(ExitStack):
    """Accounts whose cancel scopes are not entered, so that one task can watch them all."""

    def __init__(self, memory):
        super().__init__()
        self.memory, self.all = memory, []

    def open(self, size=1, *, has_token=False, is_idle=False):
        account = Account(self.memory, lambda: is_idle)
        self.all.append(account)
        self.callback(account.close)
        if has_token:
            account.record_token()
        account.claim_overhead(size)
        return account

    def closed(self):
        return [number for number, account in enumerate(self.all) if account.scope.cancel_called]


async def test_one_pool_may_use_what_the_others_leave(memory):
    with Accounts(memory) as accounts:
        for _ in range(9):
            accounts.open().claim_buffer(100)
        assert accounts.closed() == []
    assert memory.size == 0


async def test_oldest_buffer_goes_first_and_waiting_requests_stay(memory, caplog):
    with Accounts(memory) as accounts:
        accounts.open(50)
        for _ in range(5):
            accounts.open().claim_buffer(300)
        assert accounts.closed() == [1, 2]
        assert memory.size <= 1_000
    assert caplog.text.count("used up") == 1


async def test_callers_without_a_token_cannot_take_the_share_of_those_with_one(memory):
    with Accounts(memory) as accounts:
        accounts.open(500, has_token=True).claim_buffer(300)
        for _ in range(50):
            accounts.open(30).claim_buffer(40)
        assert 0 not in accounts.closed()
        assert 50 not in accounts.closed()
        assert memory.size <= 1_000


async def test_callers_with_a_token_leave_a_share_to_the_others(memory):
    with Accounts(memory) as accounts:
        accounts.open(100).claim_buffer(100)
        for _ in range(50):
            accounts.open(60, has_token=True).claim_buffer(100)
        assert 0 not in accounts.closed()
        assert memory.size <= 1_000


async def test_idle_connection_goes_before_an_older_busy_one(memory):
    with Accounts(memory) as accounts:
        for is_idle in (False, True, False, False, False):
            accounts.open(300, is_idle=is_idle)
        assert accounts.closed() == [0, 1]
    with Accounts(memory) as accounts:
        for is_idle in (False, True, False, False):
            accounts.open(300, is_idle=is_idle)
        assert accounts.closed() == [1]


async def test_shared_response_counts_once_and_any_one_response_fits(memory):
    response = bytes(5_000 // RESPONSE_FACTOR)
    with Accounts(memory) as accounts:
        claims = [accounts.open().claim_response(response) for _ in range(20)]
        assert (accounts.closed(), memory.size) == ([], 5_020)
        for claim in claims[1:]:
            claim.resize(0)
        assert memory.size == 5_020
        accounts.open().claim_response(bytes(10 // RESPONSE_FACTOR))
        assert (accounts.closed(), memory.size) == ([0], 30)
    assert memory.size == 0


async def test_claim_that_was_empty_when_the_token_came_counts_as_with_a_token(memory):
    with Accounts(memory) as accounts:
        account = accounts.open()
        claim = account.claim_buffer()
        account.record_token()
        claim.resize(10)
        for _ in range(20):
            accounts.open().claim_buffer(100)
        assert 0 not in accounts.closed()
