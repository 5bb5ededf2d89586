"""Dissemination of the statements about members. Read `broadcast_queue`, then `gossiper`, which sends from it."""
