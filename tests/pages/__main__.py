"""Write all pages of docs/ again that are made from the code.

    .venv/bin/python -m tests.pages

Each of these modules writes its own pages, too, as `python -m MODULE`. Pictures of a running cluster: `make pictures`.
"""

from tests import drawings
from tests.api.openapi import http_page
from tests.pages import diagram, reference
from tests.shoal.agent import metrics_page
from tests.shoal.cli import man_pages

if __name__ == "__main__":
    for module in (reference, man_pages, http_page, metrics_page, drawings, diagram):
        module.main()
