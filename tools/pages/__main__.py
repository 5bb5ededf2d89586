"""Write all pages of docs/ again that are made from the code.

    .venv/bin/python -m tools.pages

Each of these modules writes its own pages, too, as `python -m MODULE`. Pictures of a running cluster: `make pictures`.
"""

from tools.pages import diagram, drawings, http_page, man_pages, metrics_page, reference

if __name__ == "__main__":
    for module in (reference, man_pages, http_page, metrics_page, drawings, diagram):
        module.main()
