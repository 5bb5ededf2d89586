"""The commands that the manual gives, in this tree or in a release."""

import re
from dataclasses import dataclass

from tests.support import ROOT
from tests.support.programs import run

FENCED = r"^```(?P<language>\w+)\n(?P<fenced>(?s:.*?))^```$"
INDENTED = r"(?<=\n\n)(?P<indented>(?:    .*\n)+)"
HEADING = r"^#+ (?P<heading>.*)$"
ELEMENT = re.compile(f"{FENCED}|{INDENTED}|{HEADING}", re.MULTILINE)


@dataclass(frozen=True, slots=True)
class Manual:
    """The pages of a commit, or by default those of the working tree."""

    commit: str | None = None

    def read(self, page: str) -> str:
        if self.commit is None:
            return (ROOT / page).read_text()
        return run("git", "-C", ROOT, "show", f"{self.commit}:{page}", check=True).stdout

    def blocks(self, page: str, heading: str, language: str = "sh") -> list[str]:
        """Return the code blocks from a heading to the next. An indented block counts as `sh`, without its prompts."""
        found = []
        section = None
        for element in ELEMENT.finditer(self.read(page)):
            if element["heading"]:
                section = element["heading"]
            elif section != heading:
                continue
            elif element["language"] == language:
                found.append(element["fenced"])
            elif element["indented"] and language == "sh":
                found.append(re.sub(r"^    (\$ )?", "", element["indented"], flags=re.MULTILINE))
        assert found, f"{page} has no {language} block under {heading!r}"
        return found


def client_recipe(service: str = "shoal-http", scheme: str = "https") -> str:
    """Return the Kubernetes guide's script for a replica of `worker`, which sends its requests to the given Service."""
    (script,) = Manual().blocks("deploy/README.md", "Register a service")
    return script.replace("https://shoal-http:", f"{scheme}://{service}:")
