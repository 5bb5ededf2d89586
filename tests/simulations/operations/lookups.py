"""Looking up a machine's own service, once or for a while."""

import trio


async def rcode(machine, of):
    return (await machine.dig(f"svc-{of.name}.service.consul"))[0]


async def holds_for(seconds, condition, step_s=0.25):
    until = trio.current_time() + seconds
    while trio.current_time() < until:
        assert await condition(), f"{until - trio.current_time():.2f} s early"
        await trio.sleep(step_s)


async def stays(seconds, machine, of, *rcodes):
    async def condition():
        return await rcode(machine, of) in rcodes

    await holds_for(seconds, condition)
