"""The wire format: messages and signed statements, and their msgpack encoding. docs/protocol.md specifies it.

Read in this order:

    field         msgpack, and the validation of each field
    statement     records, accusations, evictions and revocations; fact and key_change have the other two
    message       the messages, as values; kinds has their numbers
    claim         a statement in transit
    layout        the table-driven codec of the simple messages
    packet        the codec for datagrams
    stream        the codec for stream messages; sync has those of a push-pull sync
    relay         the messages of the relay tree, which carries facts
    segment       the signed units of an event log, and their messages; user_event encodes the events inside
    transfer      reliable transfers between two members, with the bodies of queries and responses
    framing       length-prefixed frames on a stream

A new family of messages gets a module like `sync`, with an encoder and a table of readers that `packet` or `stream`
includes.
"""
