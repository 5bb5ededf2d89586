"""`shoal expect` says what it has set, and what that replaces."""

PATH = "/v1/cluster/expectations"


def expectation(*datacenters):
    return {"service": "web", "where": "datacenters", "datacenters": datacenters, "changed_at": "2027-01-01T00:00:00Z"}


def test_output_names_the_datacenters_that_were_dropped(run, agent):
    agent.answer(f"GET {PATH}", {"expectations": [expectation("dc1", "dc2")]})
    agent.answer(f"PUT {PATH}/web", expectation("dc2"))
    assert "web is expected in dc2, and no longer in dc1" in run("expect", "web").stdout


def test_options_exclude_each_other(run):
    assert "pass only one of" in run("expect", "web", "--never", "--anywhere").stderr
