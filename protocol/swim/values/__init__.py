"""Values that effects carry: `evidence` for a status, the `delivery` of a message, and a user `event`."""
