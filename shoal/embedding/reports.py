"""The cluster's status and the journal, in the format of the HTTP API. This module is imported on first use."""

from collections.abc import Mapping
from functools import partial

from shoal.api.facade import Facade
from shoal.api.facade.moments import format_moment
from shoal.api.native.answers import JournalAnswer, StatusAnswer
from shoal.api.native.reports import SCOPES, entry_answer, read_search
from shoal.node.arguments import as_texts, invalid
from shoal.node.runtime.scheduler import run_job


async def status(facade: Facade) -> StatusAnswer:
    """Survey the members, and assess the cluster."""
    await facade.status.survey.refresh()
    return await run_job(partial(facade.status.assess, has_acl=facade.config.acl), True)


async def search_journal(facade: Facade, kinds: object, parameters: Mapping[str, object]) -> JournalAnswer:
    """Return one page of the journal."""
    wanted = {kind.strip() for text in as_texts("kinds", kinds) if text for kind in text.split(",")} or {"all"}
    if wanted - {"all", *SCOPES}:
        raise invalid("kinds", f"any of {', '.join(SCOPES)}", kinds)
    texts = {key: str(value) for key, value in parameters.items() if value is not None}
    searched = [kind for kind in SCOPES if wanted & {kind, "all"}]
    page = await facade.journal.search(read_search(texts.get, searched))
    return {
        "entries": [entry_answer(entry) for entry in page.entries],
        "next": None if page.cursor is None else str(page.cursor),
        "kinds": searched,
        "whole_since": format_moment(page.whole_since),
        "failure": facade.journal.failure,
    }
