"""The journal: a bounded history on disk, which `shoal history` and the dashboard's timeline read.

Read in this order:

    entry         what is recorded and searched for, and how the size is shared out
    recorder      turns events into observations; evidence words the failure detector's part
    actions       who requested an administrative action
    journal       the queue, and the task that writes it
    tables        the SQL; baseline tells real changes from what a restarted node learns again
    last_states   the latest state of each service, which outlives its entries
    run_start     correcting the dates of a run that began with a wrong clock
    damage        telling a damaged file from a bug
    file          opening `journal.db`, and replacing it if it is damaged
    spool         a cheap copy of the queue on disk, between transactions

`older_entries` gives the entries of earlier releases the fields that they lack.

The node never depends on its journal. Only a search raises an error.
"""
