"""Regenerate the generated pages in docs/. `make pictures` regenerates the pictures of a running cluster."""

from tools.pages import diagram, drawings, http_page, man_pages, metrics_page, reference

if __name__ == "__main__":
    for module in (reference, man_pages, http_page, metrics_page, drawings, diagram):
        module.main()
