"""The data directory: a node's database, its secret files and the lock on both.

Read in this order:

    state        what a running node loads at startup and writes in the background
    store        the tables, as load and save methods; services, external and tokens add their own
    members      the stored form of the member list, and its clock
    database     transactions and the writer thread; schema has the tables and migrations
    secret_file  the identity and the admin token; data_files restores lost files
    lock         creating and locking the directory
    backup       `shoal backup` and `shoal restore`; preview is the dry run of `shoal config check`

Any function that touches the data directory can raise StoreError, with a message for the operator. A failed write
changes nothing.
"""
