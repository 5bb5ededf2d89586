"""A program that creates and revokes tokens until it is killed, and prints each change before and after it.

Run as `python -m tests.end_to_end.security.token_process DATA_DIR SEED`. Lines of JSON: `["make", name]`, then
`["made", name, secret, id]`; `["revoke", id]`, then `["revoked", id]`.
"""

import json
import os
import sys
from pathlib import Path
from random import Random

import trio

from shoal.node.process import parent_death
from shoal.node.storage.store import Store
from shoal.node.storage.tokens import ADMIN_TOKEN_NAME, LastAdminToken, TokenStore, open_tokens

HELD_MAX = 12


def print_line(*words: str) -> None:
    """Print a line at once."""
    sys.stdout.write(json.dumps(words) + "\n")
    sys.stdout.flush()


async def change(tokens: TokenStore, rng: Random, number: int) -> None:
    """Create a token, or revoke one: every other time the admin token, where that is possible."""
    held = tokens.list()
    admin = [one for one in held if one.stored.name == ADMIN_TOKEN_NAME]
    if len(held) < 2 or (len(held) < HELD_MAX and rng.random() < 0.6):
        name = f"{os.getpid()}-{number}"
        print_line("make", name)
        secret, made = await tokens.create(name, [rng.choice(["admin", "node:read"])], None)
        print_line("made", name, secret, made.id)
        return
    chosen = rng.choice(admin if admin and rng.random() < 0.5 else held)
    print_line("revoke", chosen.id)
    try:
        await tokens.revoke(chosen.id)
    except LastAdminToken:
        print_line("kept", chosen.id)
    else:
        print_line("revoked", chosen.id)


async def main(data_dir: Path, seed: int) -> None:
    """Change tokens until killed."""
    rng = Random(seed)
    with Store.open(data_dir) as store:
        tokens = await open_tokens(data_dir, store, os.urandom)
        print_line("began")
        for number in range(1_000_000):
            await change(tokens, rng, number)


if __name__ == "__main__":
    parent_death.die_with_parent()
    trio.run(main, Path(sys.argv[1]), int(sys.argv[2]))
