"""The flags of IPv6 addresses, as Linux lists them."""

from ipaddress import ip_address

from shoal.node.runtime import stable_address

TEMPORARY, OPTIMISTIC, FAILED, DEPRECATED, TENTATIVE = 0x01, 0x04, 0x08, 0x20, 0x40


def fake_address_flags(monkeypatch, file, flags):
    """Replace /proc/net/if_inet6. `flags` maps each address to its flags."""
    rows = (f"{ip_address(host).packed.hex()} 02 40 00 {value:02x}     eth0\n" for host, value in flags.items())
    file.write_text("".join(rows))
    monkeypatch.setattr(stable_address, "ADDRESS_TABLE", file)
