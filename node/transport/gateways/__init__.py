"""A path to the members that can only dial out, such as a device behind NAT.

Such a member keeps a *link*, a stream with purpose 7, to two reachable members, its *gateways*, and names them in its
record. It sends its own datagrams and dials its own streams as any member does. Only traffic toward it takes a detour:

    datagram    sender --UDP, in an envelope--> both gateways --link--> member
    stream      dialer --TCP--> one gateway --call on the link--> member, which dials back; the gateway copies bytes

Both gateways get every datagram, so there is no failover to get wrong. Datagrams and handshakes are end to end, so a
gateway can neither read nor forge. The engine sees only an address that is not dialable (`PrivateAddress`).

    link        one end of a link
    uplinks     a dial-only member keeps its links
    candidates  it chooses its gateways
    gateway     a reachable member holds links, forwards datagrams and splices streams
    routes      any member reaches a dial-only one
"""
