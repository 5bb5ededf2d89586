"""The product does not test for a file with a call that hides errors. See `node/process/presence.py`."""

import re
from collections import Counter

from tests.support import ROOT

HIDES_ERRORS = re.compile(r"\.(?:l?exists|is_?(?:file|dir)|is_symlink|islink|[ir]?glob)\(|\bF_OK\b")
ALLOWED = {
    "api/ui/bundle.py": 1,  # the package's own files
    "node/config/files.py": 1,  # `os.DirEntry.is_dir` raises
    "node/config/importer.py": 1,  # the path is read next
    "node/config/secret_text.py": 2,  # a path that cannot be examined is treated as a secret
    "node/storage/credential.py": 1,  # the path is read next
    "node/storage/file.py": 2,  # the wording of an error, and whether /proc is mounted
    "node/storage/lock.py": 1,  # the wording of an error
    "shoal/__init__.py": 1,  # the package's own files
    "shoal/cli/config.py": 2,  # the wording of a warning
    "shoal/cli/license.py": 1,  # the file is then created exclusively
    "shoal/embedding/temporary.py": 1,  # a directory that is not found is not removed
}


def test_no_new_call_takes_an_unreadable_file_for_a_missing_one():
    found = Counter(
        str(file.relative_to(ROOT))
        for package in ("node", "api", "shoal")
        for file in (ROOT / package).rglob("*.py")
        for _ in HIDES_ERRORS.finditer(file.read_text())
    )
    assert not found - Counter(ALLOWED), "use shoal.node.process.presence, or open the file"
