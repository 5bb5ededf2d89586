"""MkDocs hooks that add the pages outside docs/ to the site.

Links in the source point to repository files, so that they work in an editor. The hooks rewrite them for the site.
"""

import re
from pathlib import Path
from posixpath import dirname, normpath, relpath
from typing import Any

from mkdocs.structure.files import File, Files

ROOT = Path(__file__).parents[2]
OUTSIDE = {
    "README.md": "index.md",
    "deploy/README.md": "deploy.md",
    "api/ui/files/icon.svg": "icon.svg",
    "tools/pages/worker.js": "worker.js",
    **{f"{name.upper()}.md": f"{name}.md" for name in ("architecture", "changelog", "contributing", "security")},
}
"""By path in the repository: where it is in the site."""
SOURCES = {page: source for source, page in OUTSIDE.items()}
LINK = re.compile(r"\]\((?!https?:|#)([^)\s#]+)")
WORKER = re.compile(r'"https://[^"]*iframe-worker[^"]*"')
"""The address of a script that the theme loads for pages that are opened from the disk; ours does the same."""
LINKED = "files"
"""The folder of files that pages link to, such as the examples."""


def on_files(files: Files, config: Any) -> Files:
    """Add the pages outside docs/, and each file that a page links to."""
    for source, page in OUTSIDE.items():
        if (ROOT / source).exists():
            files.append(File.generated(config, page, abs_src_path=str(ROOT / source)))
    for file in files.documentation_pages():
        for target in LINK.findall(file.content_string):
            path = _resolve(file.src_uri, target)
            is_linked = path not in OUTSIDE and not path.startswith("docs/") and (ROOT / path).is_file()
            if is_linked and files.get_file_from_path(f"{LINKED}/{path}") is None:
                files.append(File.generated(config, f"{LINKED}/{path}", abs_src_path=str(ROOT / path)))
    return files


def on_page_markdown(markdown: str, page: Any, config: Any, files: Files) -> str:
    """Turn the links of a page into links between pages of the site."""
    del config, files
    here: str = page.file.src_uri

    def turn(link: re.Match[str]) -> str:
        path = _resolve(here, link[1])
        inside = path.removeprefix("docs/") if path.startswith("docs/") else OUTSIDE.get(path, f"{LINKED}/{path}")
        return f"]({relpath(inside, dirname(here) or '.')}"

    return LINK.sub(turn, markdown)


def on_post_page(output: str, page: Any, config: Any) -> str:
    """Have the page load nothing from another host."""
    del config
    return WORKER.sub(f'"{relpath("worker.js", dirname(page.url) or ".")}"', output)


def on_post_template(output: str, template_name: str, config: Any) -> str:
    """Have the page for what is not found load nothing from another host."""
    del template_name, config
    return WORKER.sub('"worker.js"', output)


def _resolve(page: str, target: str) -> str:
    """Return the path in the repository that a link of a page of the site leads to."""
    return normpath(f"{dirname(SOURCES.get(page, f'docs/{page}'))}/{target}".lstrip("/"))
