"""The data directory: a node's database, its secret files and the lock on both.

Read in this order:

    state        what a running node loads at startup and writes in the background
    store        the tables, as load and put methods; services, external, records and tokens add their own
    members      the stored form of the member list, and its clock; left_contacts marks those that left
    write_queue  the unsaved rows and their numbers; rows has the tables as maps
    writer       decides when to commit the queue, and gives each waiting caller the result
    stall        decides that a write hangs; disk_worker applies that to other files
    database     the connection and its transactions; schema has the tables and migrations
    erase        removes deleted secrets from the files
    full_disk    opens the database when not even an empty file fits
    secret_file  the identity and the admin token; data_files restores lost files
    backlog      keeps what waits in a queue on disk; backlog_file has the layout
    lock         creating and locking the directory
    reader_lock  keeps other programs out of an open database; lock_watch notices them where it cannot
    snapshot     reads a database that an agent has locked
    backup       `shoal backup` and `shoal restore`; preview is the dry run of `shoal config check`
    file_set     writes the files of `shoal init` all or not at all

Any function that touches the data directory can raise StoreError, with a message for the operator. The rules for
writes are in docs/design/storage.md.
"""
