"""What the tests of external entries do to a simulated cluster."""

import trio

ADDRESS = "10.1.0.9"
FOUND, ABSENT = ("NOERROR", [ADDRESS]), ("NXDOMAIN", [])


async def register(host, node="db1", service="db", address=ADDRESS, **fields):
    body = {"Node": node, "Address": address, "Service": {"Service": service}, **fields}
    assert (await host.consul("/v1/catalog/register", "PUT", body)).status == 200


async def deregister(host, node="db1", **fields):
    assert (await host.consul("/v1/catalog/deregister", "PUT", {"Node": node, **fields})).status == 200


async def expect(hosts, reply, name="db.service.consul"):
    for host in hosts:
        await host.node.completeness.wait_readable()
    assert {host.name: await host.dig(name) for host in hosts} == {host.name: reply for host in hosts}


async def replace_all(cluster, **settings):
    for host in cluster.running:
        await cluster.add(**settings)
        await trio.sleep(3)
        await host.leave()
    await trio.sleep(3)


async def shut_down(*hosts):
    async with trio.open_nursery() as nursery:
        for host in hosts:
            nursery.start_soon(host.lose)


async def boot(*hosts):
    async with trio.open_nursery() as nursery:
        for host in hosts:
            nursery.start_soon(host.start)


def cut(cluster, ones, others):
    for one in ones:
        for other in others:
            cluster.links.cut(one.name, other.name)
